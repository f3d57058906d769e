//! Subscriptions: the stored cursors from which gateways deliver the notifications of a bucket to a target.
//!
//! 1. The cursor is within the stored events of the bucket's feed, and never moves back.
//! 2. It passes an event only after an acknowledgement, at the request of an operator, or with an incident.
//! 3. At most one session has the claim. Only that session records deliveries.
//! 4. A subscription and its feed outlive their bucket until all events are delivered.
//! 5. From level 5, the subscriptions of one bucket name and target are served one after another, the oldest first.

use std::time::Duration;

use types::notification::{DeliveryPosition, TargetPolicy};
use types::{InodeId, SessionId, SubscriptionId, Timestamp};

use crate::model::feed::FeedRow;
use crate::model::incident::IncidentKind;
use crate::model::notification::{SubscriptionRow, TargetRow};
use crate::model::{Error, InodeRow, NotificationError, Outcome, Rows, View, ViewError, codec, key};
use crate::rules::access::AccessContext;
use crate::rules::transaction::Transaction;
use crate::rules::{feeds, incidents};

/// The time after its last renewal at which a claim lapses. A gateway renews it while it waits for a target.
const CLAIM_LIFETIME: Duration = Duration::from_secs(30);

/// Fails unless the caller may manage targets and subscriptions.
pub fn check_operator(caller: AccessContext<'_>) -> Result<(), Error> {
    caller.check_superuser(|| "notification targets".to_owned())
}

pub(crate) fn require_target(view: &dyn View, name: &str) -> Outcome<TargetRow> {
    Ok(view.row(&key::target(name))?.ok_or_else(|| NotificationError::UnknownTarget { name: name.to_owned() })?)
}

pub(crate) fn policy_of(view: &dyn View, target: &str) -> Result<TargetPolicy, ViewError> {
    Ok(view.require::<TargetRow>(&key::target(target))?.policy.unwrap_or_default())
}

/// Returns the directory of the bucket, unless it was removed.
pub(crate) fn directory_of(view: &dyn View, row: &SubscriptionRow) -> Result<Option<InodeRow>, ViewError> {
    let Some(directory) = view.directory(row.directory)? else { return Ok(None) };
    Ok(view.entry(directory.parent, &directory.name)?.filter(|entry| entry.inode == row.directory))
}

/// Returns the present owner of the bucket.
pub(crate) fn owner_of(view: &dyn View, row: &SubscriptionRow) -> Result<u32, ViewError> {
    Ok(directory_of(view, row)?.map_or(row.owner, |directory| directory.uid))
}

/// Fails unless the owner of the bucket may use a target with this policy.
pub(crate) fn check_owner(view: &dyn View, row: &SubscriptionRow, policy: &TargetPolicy) -> Outcome<()> {
    let uid = owner_of(view, row)?;
    if policy.admits(uid) {
        return Ok(());
    }
    Err(NotificationError::ExcludedOwner { target: row.target.clone(), bucket: row.bucket.clone(), uid }.into())
}

/// Returns whether another subscription goes first (invariant 5).
pub(crate) fn is_queued(row: &SubscriptionRow, all: &[SubscriptionRow]) -> bool {
    // Only a deleted bucket can have the name of another.
    all.iter().any(|other| {
        other.end.is_some() && other.id < row.id && other.bucket == row.bucket && other.target == row.target
    })
}

/// Returns all subscriptions, the oldest first.
pub(crate) fn all(view: &dyn View) -> Result<Vec<SubscriptionRow>, ViewError> {
    view.page(&key::subscriptions(), usize::MAX)?.iter().map(|(key, value)| codec::decode(key, value)).collect()
}

/// Returns the subscriptions that hold the rules of a bucket.
pub(crate) fn of_bucket(view: &dyn View, name: &str) -> Result<Vec<SubscriptionRow>, ViewError> {
    Ok(all(view)?.into_iter().filter(|row| row.bucket == name && row.end.is_none()).collect())
}

/// Returns a subscription and its feed to the superuser.
pub(crate) fn open(
    view: &dyn View,
    caller: AccessContext<'_>,
    id: SubscriptionId,
) -> Outcome<(SubscriptionRow, FeedRow)> {
    check_operator(caller)?;
    let row: SubscriptionRow =
        view.row(&key::subscription(id))?.ok_or_else(|| Error::NotFound { place: id.to_string() })?;
    let feed = view.require(&key::feed(row.directory))?;
    Ok((row, feed))
}

/// Returns the session whose claim excludes others.
pub(crate) fn holder(view: &dyn View, row: &SubscriptionRow, now: Timestamp) -> Result<Option<SessionId>, ViewError> {
    let Some((session, _)) = row.claim.filter(|(_, renewed)| now.since(*renewed) < CLAIM_LIFETIME) else {
        return Ok(None);
    };
    Ok(view.session(session)?.filter(|row| !row.ending).map(|_| session))
}

/// Moves a cursor forward, unless it has passed the position.
pub(crate) fn advance(
    row: &mut SubscriptionRow,
    feed: &FeedRow,
    to: DeliveryPosition,
) -> Result<(), NotificationError> {
    if to > DeliveryPosition::before(row.end_in(feed)) {
        return Err(NotificationError::BeyondEnd { next: to.sequence });
    }
    if to > row.position() {
        row.move_to(to);
    }
    Ok(())
}

/// Stores a subscription, or removes it if it has reached its end.
pub(crate) fn store(txn: &mut Transaction<'_>, row: &SubscriptionRow) -> Result<(), ViewError> {
    if row.end.is_some_and(|end| end <= row.next) {
        return remove(txn, row);
    }
    txn.put(key::subscription(row.id), row);
    Ok(())
}

pub(crate) fn remove(txn: &mut Transaction<'_>, row: &SubscriptionRow) -> Result<(), ViewError> {
    txn.remove(key::subscription(row.id));
    txn.remove(key::selection(row.id));
    feeds::end_if_unused(txn, row.directory)
}

/// Limits the selected subscriptions to the events that exist.
pub(crate) fn close(
    txn: &mut Transaction<'_>,
    is_selected: impl Fn(&SubscriptionRow) -> bool,
) -> Result<(), ViewError> {
    if txn.system.feeds.is_none() {
        return Ok(());
    }
    for row in all(&txn.rows)?.into_iter().filter(|row| row.end.is_none() && is_selected(row)) {
        let feed: FeedRow = txn.rows.require(&key::feed(row.directory))?;
        store(txn, &SubscriptionRow { end: Some(row.end_in(&feed)), ..row })?;
    }
    Ok(())
}

/// Moves the cursors of a feed to its oldest event after older ones were deleted, and records the loss.
///
/// `previous` is the feed before the deletion.
pub(crate) fn pass_deleted(txn: &mut Transaction<'_>, directory: InodeId, previous: &FeedRow) -> Result<(), ViewError> {
    let feed: FeedRow = txn.rows.require(&key::feed(directory))?;
    for mut row in all(&txn.rows)?.into_iter().filter(|row| row.directory == directory && row.next < feed.first) {
        let lost = row.end_in(previous).min(feed.first) - row.next;
        if lost > 0 {
            let subject = format!("bucket {} to target {}", row.bucket, row.target);
            incidents::record(txn, IncidentKind::LostNotifications, (subject, String::new()), lost)?;
        }
        let failures = if feed.first < feed.next { row.failures } else { 0 };
        row.move_to(DeliveryPosition::before(feed.first));
        store(txn, &SubscriptionRow { failures, ..row })?;
    }
    Ok(())
}
