use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{ByteSize, FeedId, InodeId};

use crate::commands::operation::Operation;
use crate::model::feed::FeedRow;
use crate::model::limits::{MAX_FEEDS, MAX_FEEDS_OF_USER};
use crate::model::{AuditedOperation, DirectoryRow, FeedError, Outcome, PathRef, Reply, Rows, View, key};
use crate::rules::transaction::Transaction;
use crate::rules::{feeds, snapshots};

const DEFAULT_AGE: Duration = Duration::from_secs(24 * 3600);
const DEFAULT_BYTES: ByteSize = ByteSize::gib(1);
const MIN_AGE: Duration = Duration::from_secs(1);
const MIN_BYTES: ByteSize = ByteSize::kib(4);

/// Starts the change feed of a directory, or changes its retention. An absent limit keeps its value. Requires the owner.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EnableFeed {
    #[n(0)]
    pub place: PathRef,
    #[n(1)]
    pub max_age_nanos: Option<u64>,
    #[n(2)]
    pub max_bytes: Option<ByteSize>,
}

impl Operation for EnableFeed {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("EnableFeed").on(&self.place)
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let directory = snapshots::find_directory(&txn.rows, txn.caller, &self.place)?;
        let mut feed = match feeds::changeable(txn, &directory, &self.place)? {
            Some(feed) => feed,
            None => start(txn, directory.inode)?,
        };
        feed.max_age_nanos = self.max_age_nanos.unwrap_or(feed.max_age_nanos);
        feed.max_bytes = self.max_bytes.unwrap_or(feed.max_bytes);
        if feed.max_age() < MIN_AGE || feed.max_bytes < MIN_BYTES {
            return Err(FeedError::InvalidRetention { min_bytes: MIN_BYTES }.into());
        }
        txn.put(key::feed(directory.inode), &feed);
        Ok(Reply::Done)
    }
}

/// Marks a directory as having a feed, and returns the row for it.
fn start<V: View>(txn: &mut Transaction<'_, V>, directory: InodeId) -> Outcome<FeedRow> {
    let count = txn.system.feeds.unwrap_or(0);
    if count >= MAX_FEEDS {
        return Err(FeedError::TooMany { limit: MAX_FEEDS }.into());
    }
    let creator = txn.caller.unprivileged_principal().map(|principal| principal.uid);
    if let Some(uid) = creator
        && feeds::all(&txn.rows)?.iter().filter(|(_, feed)| feed.creator == creator).count()
            >= MAX_FEEDS_OF_USER as usize
    {
        return Err(FeedError::TooManyOfUser { uid, limit: MAX_FEEDS_OF_USER }.into());
    }
    txn.system.feeds = Some(count + 1);
    let row: DirectoryRow = txn.rows.require(&key::directory(directory))?;
    txn.put_directory(directory, &DirectoryRow { has_feed: Some(true), ..row });
    // Clients of HDFS keep only the number. Starting at the time in microseconds puts it above all numbers of earlier feeds.
    let first = txn.now.nanos() / 1000;
    Ok(FeedRow {
        id: FeedId::new(txn.next_inode().get()),
        first,
        next: first,
        bytes: 0,
        max_age_nanos: DEFAULT_AGE.as_nanos() as u64,
        max_bytes: DEFAULT_BYTES,
        creator,
    })
}
