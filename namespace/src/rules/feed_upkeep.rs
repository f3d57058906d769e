//! The work of the leader on feeds: it reports ended transfers, starts copied rules after a failover, and applies the retention.

use types::notification::DeliveryPosition;
use types::{ByteSize, Timestamp};

use crate::model::feed::FeedRow;
use crate::model::notification::SubscriptionRow;
use crate::model::{Outcome, Rows, View, ViewError, key};
use crate::rules::events::{replay, transfers};
use crate::rules::feeds::{retention, subscriptions};
use crate::rules::transaction::Transaction;
use crate::rules::{resolve, standby};

/// Returns whether there is any work. `space` limits the bytes of all feeds together.
pub fn needs_upkeep(view: &dyn View, space: ByteSize, now: Timestamp) -> Result<bool, ViewError> {
    Ok(transfers::next_ended(view)?.is_some()
        || !moved_sleepers(view)?.is_empty()
        || retention::needs_trimming(view, space, now)?)
}

/// Does one step of the work, in which it deletes at most `budget` events. Returns whether more may be due.
pub(crate) fn step(txn: &mut Transaction<'_>, space: ByteSize, budget: u32) -> Outcome<bool> {
    let transfer = transfers::next_ended(&txn.rows)?;
    if let Some((directory, row)) = &transfer {
        transfers::report(txn, *directory, row)?;
    }
    for (row, wakes) in moved_sleepers(&txn.rows)? {
        if wakes {
            replay::append(txn, SubscriptionRow { is_dormant: None, ..row }, Vec::new(), false)?;
        } else {
            subscriptions::store(txn, &row)?;
        }
    }
    Ok(retention::trim(txn, space, budget)? || transfer.is_some())
}

/// Returns the dormant subscriptions that must change, with their cursors at the end of their feeds, so that they keep no events.
/// Each comes with whether its bucket has ceased to be a standby.
fn moved_sleepers(view: &dyn View) -> Result<Vec<(SubscriptionRow, bool)>, ViewError> {
    let mut moved = Vec::new();
    for mut row in subscriptions::all(view)?.into_iter().filter(|row| row.is_dormant.is_some()) {
        let feed: FeedRow = view.require(&key::feed(row.directory))?;
        let wakes = resolve::is_attached(view, row.directory)? && !standby::contains(view, row.directory)?;
        if wakes || row.next < feed.next {
            row.move_to(DeliveryPosition::before(feed.next));
            moved.push((row, wakes));
        }
    }
    Ok(moved)
}
