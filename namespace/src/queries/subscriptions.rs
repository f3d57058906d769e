//! Lists notification targets, the rules of a bucket, and the progress of subscriptions.

use std::time::Duration;

use types::notification::NotificationRule;
use types::{SessionId, Timestamp};

use crate::model::feed::{EventRow, FeedRow};
use crate::model::notification::{SelectionRow, SubscriptionRow, TargetRow};
use crate::model::{QueryError, Rows, View, ViewError, codec, key};
use crate::rules::access::AccessContext;
use crate::rules::feeds::subscriptions;
use crate::rules::{bucket, versions};

/// The pause after the first failure. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// A subscription and its backlog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionSummary {
    pub row: SubscriptionRow,
    /// The number of events after the cursor, including those that no rule selects.
    pub pending: u64,
    /// The age of the oldest of them.
    pub lag: Duration,
    /// The share of the feed's retention that they use, by age or by size.
    pub retention_percent: u32,
    pub holder: Option<SessionId>,
    is_backing_off: bool,
}

impl SubscriptionSummary {
    /// Returns whether a session should claim the subscription now.
    pub fn is_due_for(&self, session: Option<SessionId>) -> bool {
        self.pending > 0 && !self.is_backing_off && (self.holder.is_none() || self.holder == session)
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

/// Returns the rules of a bucket in their original order. If there are any, it requires the owner.
pub fn rules(view: &dyn View, caller: AccessContext<'_>, name: &str) -> Result<Vec<NotificationRule>, QueryError> {
    let directory = bucket::open(view, caller, name)?.inode;
    let mut rules = Vec::new();
    for row in subscriptions::of_bucket(view, name)? {
        rules.extend(view.require::<SelectionRow>(&key::selection(row.id))?.rules);
    }
    if !rules.is_empty() {
        versions::check_bucket_owner(view, caller, directory, name)?;
    }
    rules.sort_by_key(|(position, _)| *position);
    Ok(rules.into_iter().map(|(_, rule)| rule).collect())
}

/// Returns all subscriptions, the oldest first. The caller must restrict them to the superuser.
pub fn summaries(view: &dyn View, now: Timestamp) -> Result<Vec<SubscriptionSummary>, ViewError> {
    subscriptions::all(view)?.into_iter().map(|row| summarize(view, row, now)).collect()
}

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
    Ok(SubscriptionSummary { row, pending, lag, retention_percent, holder, is_backing_off })
}
