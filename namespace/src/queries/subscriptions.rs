//! Lists notification targets, the rules of a bucket, and the progress of subscriptions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use types::notification::{DeliveryHold, NotificationRule, TargetPolicy};
use types::{SessionId, Timestamp};

use crate::model::feed::{EventRow, FeedRow};
use crate::model::notification::{SelectionRow, SubscriptionRow, TargetRow};
use crate::model::{Principal, QueryError, Rows, View, ViewError, codec, key};
use crate::rules::access::AccessContext;
use crate::rules::events::transfers;
use crate::rules::feeds::subscriptions;
use crate::rules::{bucket, versions};

/// The pause after the first failure. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// A subscription and its backlog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionSummary {
    pub row: SubscriptionRow,
    /// The number of events after the cursor, including those that no rule selects. A transfer whose result is not reported yet counts
    /// as one.
    pub pending: u64,
    /// The age of the oldest of them.
    pub lag: Duration,
    /// The share of the feed's retention that they use, by age or by size.
    pub retention_percent: u32,
    pub holder: Option<SessionId>,
    pub hold: Option<DeliveryHold>,
    /// The number of its records in the target's directory for refused records.
    pub refused: u64,
    /// Whether it has events to send, and is not pausing after a failure.
    is_ready: bool,
}

impl SubscriptionSummary {
    /// Returns whether a session should claim the subscription now.
    pub fn is_due_for(&self, session: Option<SessionId>) -> bool {
        self.is_ready && self.hold.is_none() && (self.holder.is_none() || self.holder == session)
    }
}

/// Returns one target, or all of them. Requires the superuser.
pub fn targets(view: &dyn View, caller: AccessContext<'_>, name: Option<&str>) -> Result<Vec<TargetRow>, QueryError> {
    subscriptions::check_operator(caller)?;
    match name {
        Some(name) => Ok(vec![subscriptions::require_target(view, name)?]),
        None => {
            view.page(&key::targets(), usize::MAX)?.iter().map(|(key, value)| Ok(codec::decode(key, value)?)).collect()
        }
    }
}

/// Returns the rules of a bucket in their original order, and to the superuser also their author. If there are any, it requires
/// the owner.
pub fn rules(
    view: &dyn View,
    caller: AccessContext<'_>,
    name: &str,
) -> Result<(Vec<NotificationRule>, Option<Principal>), QueryError> {
    let directory = bucket::open(view, caller, name)?.inode;
    let (mut rules, mut author) = (Vec::new(), None);
    for row in subscriptions::of_bucket(view, name)? {
        let selection: SelectionRow = view.require(&key::selection(row.id))?;
        rules.extend(selection.rules);
        author = selection.author.filter(|_| caller.is_superuser());
    }
    if !rules.is_empty() {
        versions::check_bucket_owner(view, caller, directory, name)?;
    }
    rules.sort_by_key(|(position, _)| *position);
    Ok((rules.into_iter().map(|(_, rule)| rule).collect(), author))
}

/// Returns all subscriptions, the oldest first. The caller must restrict them to the superuser.
pub fn summaries(view: &dyn View, now: Timestamp) -> Result<Vec<SubscriptionSummary>, ViewError> {
    let all = subscriptions::all(view)?;
    let targets: BTreeSet<&str> = all.iter().map(|row| row.target.as_str()).collect();
    let policies = targets.into_iter().map(|target| Ok((target, subscriptions::policy_of(view, target)?)));
    let policies: BTreeMap<_, _> = policies.collect::<Result<_, ViewError>>()?;
    let transfers = transfers::all(view)?;
    let changing: BTreeSet<_> =
        transfers.iter().flat_map(|(_, row)| &row.buckets).map(|bucket| bucket.directory).collect();
    let mut summaries = Vec::new();
    for row in &all {
        let policy = &policies[row.target.as_str()];
        let mut summary = summarize(view, row.clone(), now)?;
        summary.hold = hold_of(view, row, &all, policy)?;
        summary.refused = count_refused(view, row, policy)?;
        summary.pending += u64::from(row.is_dormant.is_none() && changing.contains(&row.directory));
        summaries.push(summary);
    }
    Ok(summaries)
}

fn hold_of(
    view: &dyn View,
    row: &SubscriptionRow,
    all: &[SubscriptionRow],
    policy: &TargetPolicy,
) -> Result<Option<DeliveryHold>, ViewError> {
    Ok(if row.is_dormant.is_some() {
        Some(DeliveryHold::Standby)
    } else if !policy.owners.is_empty() && !policy.admits(subscriptions::owner_of(view, row)?) {
        Some(DeliveryHold::Owner)
    } else {
        subscriptions::is_queued(row, all).then_some(DeliveryHold::Queued)
    })
}

fn count_refused(view: &dyn View, row: &SubscriptionRow, policy: &TargetPolicy) -> Result<u64, ViewError> {
    let Some(mut directory) = policy.refused_to else { return Ok(0) };
    for name in [&row.target, &row.bucket] {
        let Some(entry) = view.entry(directory, name.as_bytes())? else { return Ok(0) };
        directory = entry.inode;
    }
    Ok(view.directory(directory)?.map_or(0, |directory| directory.usage.files))
}

/// Describes the backlog of a subscription.
fn summarize(view: &dyn View, row: SubscriptionRow, now: Timestamp) -> Result<SubscriptionSummary, ViewError> {
    let feed: FeedRow = view.require(&key::feed(row.directory))?;
    let pending = row.end_in(&feed) - row.next;
    let oldest: Option<EventRow> = (pending > 0).then(|| view.require(&key::event(feed.id, row.next))).transpose()?;
    let lag = oldest.map_or(Duration::ZERO, |event| now.since(event.time));
    let pending_bytes = feed.bytes / (feed.next - feed.first).max(1) * pending;
    let percent = |part: u128, whole: u64| (100 * part / u128::from(whole.max(1))).min(100) as u32;
    let retention_percent =
        percent(lag.as_nanos(), feed.max_age_nanos).max(percent(pending_bytes.into(), feed.max_bytes.get()));
    let backoff = (FIRST_BACKOFF / 2 * 2_u32.saturating_pow(row.failures)).min(MAX_BACKOFF);
    // A time in the future comes from a wrong clock, and must not stop the delivery.
    let is_recent = |time: Timestamp| now.since(time).max(time.since(now)) < backoff;
    let is_backing_off = row.failures > 0 && row.last_error.as_ref().is_some_and(|(time, _)| is_recent(*time));
    let holder = subscriptions::holder(view, &row, now)?;
    let is_ready = pending > 0 && !is_backing_off;
    Ok(SubscriptionSummary { row, pending, lag, retention_percent, holder, hold: None, refused: 0, is_ready })
}
