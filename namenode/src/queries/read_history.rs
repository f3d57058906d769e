use namespace::QueryError;
use namespace::audit::AuditedOperation;
use namespace::query::{self, HistorySelection};
use proto::v1::read_history::Selection;
use proto::{WireError, v1};
use types::{InodeId, SnapshotId, VersionId};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::{inode, key};
use crate::wire::{snapshots, transfers};

/// Returns a page of the noncurrent versions and delete markers that a bucket had in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadHistory {
    snapshot: (InodeId, SnapshotId),
    bucket: InodeId,
    selection: HistorySelection,
    after: Vec<u8>,
}

impl TryFrom<v1::ReadHistory> for ReadHistory {
    type Error = WireError;

    fn try_from(message: v1::ReadHistory) -> Result<Self, WireError> {
        let selection = match message.selection {
            None => HistorySelection::All,
            Some(Selection::ChangedSince(since)) => HistorySelection::ChangedSince(SnapshotId::new(since)),
            Some(Selection::Missing(version)) => {
                HistorySelection::Missing(key(version.key, "ReadHistory.missing")?, VersionId::new(version.id))
            }
        };
        Ok(Self {
            snapshot: snapshots::reference(message.snapshot)?,
            bucket: inode(message.bucket, "ReadHistory.bucket")?,
            selection,
            after: key(message.after, "ReadHistory.after")?,
        })
    }
}

impl QueryHandler for ReadHistory {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("ReadHistory").on(self.bucket).and(self.snapshot.1.to_string())
    }

    /// Directories in a bucket with versioning are not delegated, so this recalls nothing.
    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let page = query::history(ctx.committed, ctx.caller, self.snapshot, self.bucket, &self.selection, &self.after)?;
        Ok(ReplyResult::HistoryPage(transfers::history(page, ctx.catalog)))
    }
}
