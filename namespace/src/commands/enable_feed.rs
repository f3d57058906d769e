use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{ByteSize, InodeId};

use crate::commands::operation::Operation;
use crate::model::feed::FeedRow;
use crate::model::limits::MAX_FEEDS_OF_USER;
use crate::model::{AuditedOperation, FeedError, Outcome, PathRef, Reply, key};
use crate::rules::transaction::Transaction;
use crate::rules::{feeds, snapshots};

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

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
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

/// Returns the row of a newly enabled feed. It continues the private feed of a bucket.
fn start(txn: &mut Transaction<'_>, directory: InodeId) -> Outcome<FeedRow> {
    let creator = txn.caller.unprivileged_principal().map(|principal| principal.uid);
    if let Some(uid) = creator
        && feeds::all(&txn.rows)?.iter().filter(|(_, feed)| feed.creator == creator).count()
            >= MAX_FEEDS_OF_USER as usize
    {
        return Err(FeedError::TooManyOfUser { uid, limit: MAX_FEEDS_OF_USER }.into());
    }
    Ok(FeedRow { creator, is_private: None, ..feeds::find_or_start(txn, directory)? })
}
