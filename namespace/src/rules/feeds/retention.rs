//! Deletes the events that exceed the retention of their feed, or the space for all feeds, and the delivered events of private feeds.

use std::collections::BTreeMap;

use types::{ByteSize, Timestamp};

use crate::model::feed::{EventRow, FeedRow};
use crate::model::{Rows, View, ViewError, codec, key};
use crate::rules::feeds::{self, subscriptions};
use crate::rules::transaction::Transaction;

/// The maximum number of retired feeds that one step visits.
const RETIRED_PER_STEP: usize = 64;

/// A feed whose oldest event is due for deletion.
struct OversizedFeed {
    key: Vec<u8>,
    row: FeedRow,
    /// The bytes that it may keep, or `None` if it is retired.
    allowance: Option<u64>,
    /// The lowest cursor of its subscriptions.
    undelivered: Option<u64>,
}

impl OversizedFeed {
    fn is_due(&self, oldest: &EventRow, now: Timestamp) -> bool {
        let is_delivered = self.undelivered.is_some_and(|undelivered| self.row.first < undelivered);
        self.row.is_private.is_some() && is_delivered
            || self.allowance.is_none_or(|bytes| self.row.bytes > bytes)
            || now.since(oldest.time) > self.row.max_age()
    }

    /// Deletes due events, and subtracts their number from `budget`.
    fn trim(mut self, txn: &mut Transaction<'_>, budget: &mut u32) -> Result<(), ViewError> {
        'feed: while self.row.first < self.row.next {
            for (key, value) in feeds::scan(&txn.rows, &self.row, self.row.first)? {
                if *budget == 0 || !self.is_due(&codec::decode(&key, &value)?, txn.now) {
                    break 'feed;
                }
                *budget -= 1;
                self.row.first += 1;
                self.row.bytes -= (key.len() + value.len()) as u64;
                txn.remove(key);
            }
        }
        if self.allowance.is_none() && self.row.first == self.row.next {
            txn.remove(self.key);
            return Ok(());
        }
        txn.put(self.key.clone(), &self.row);
        if self.undelivered.is_some_and(|undelivered| undelivered < self.row.first) {
            subscriptions::pass_deleted(txn, key::feed_inode_of(&self.key)?, &self.row)?;
        }
        Ok(())
    }
}

/// Returns whether any event is due for deletion. `space` limits the bytes of all feeds together.
pub(crate) fn needs_trimming(view: &dyn View, space: ByteSize, now: Timestamp) -> Result<bool, ViewError> {
    Ok(!oversized_feeds(view, space, now)?.is_empty())
}

/// Deletes at most `budget` events. Returns whether more may be due.
pub(crate) fn trim(txn: &mut Transaction<'_>, space: ByteSize, mut budget: u32) -> Result<bool, ViewError> {
    let oversized = oversized_feeds(&txn.rows, space, txn.now)?;
    let has_retired = oversized.iter().any(|feed| feed.allowance.is_none());
    for feed in oversized {
        feed.trim(txn, &mut budget)?;
        if budget == 0 {
            return Ok(true);
        }
    }
    Ok(has_retired)
}

fn oversized_feeds(view: &dyn View, space: ByteSize, now: Timestamp) -> Result<Vec<OversizedFeed>, ViewError> {
    let live = feeds::all(view)?;
    let share = fair_share(live.iter().map(|(_, row)| row.bytes.min(row.max_bytes.get())).collect(), space.get());
    let mut cursors = BTreeMap::new();
    for subscription in subscriptions::all(view)? {
        let lowest = cursors.entry(subscription.directory).or_insert(subscription.next);
        *lowest = subscription.next.min(*lowest);
    }
    let mut oversized = Vec::new();
    for (directory, row) in live {
        let undelivered = cursors.get(&directory).copied();
        let feed = OversizedFeed {
            key: key::feed(directory),
            allowance: Some(share.min(row.max_bytes.get())),
            row,
            undelivered,
        };
        if feeds::oldest_event(view, &feed.row)?.is_some_and(|oldest| feed.is_due(&oldest, now)) {
            oversized.push(feed);
        }
    }
    for (key, value) in view.page(&key::retired_feeds(), RETIRED_PER_STEP)? {
        oversized.push(OversizedFeed { row: codec::decode(&key, &value)?, key, allowance: None, undelivered: None });
    }
    Ok(oversized)
}

/// Returns the greatest limit for each size at which their sum fits into `space`. A busy feed thus never displaces a smaller one.
fn fair_share(mut sizes: Vec<u64>, mut space: u64) -> u64 {
    sizes.sort_unstable();
    for (index, size) in sizes.iter().enumerate() {
        let share = space / (sizes.len() - index) as u64;
        if *size > share {
            return share;
        }
        space -= size;
    }
    u64::MAX
}
