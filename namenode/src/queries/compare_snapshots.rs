use namespace::audit::AuditedOperation;
use namespace::view::View;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::{InodeId, SnapshotId};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::key;
use crate::wire::snapshots;

/// Returns a page of the changes between two snapshots, or between a snapshot and the live tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CompareSnapshots {
    directory: InodeId,
    from: SnapshotId,
    to: Option<SnapshotId>,
    after: Vec<u8>,
    with_versions: bool,
}

impl TryFrom<v1::CompareSnapshots> for CompareSnapshots {
    type Error = WireError;

    fn try_from(message: v1::CompareSnapshots) -> Result<Self, WireError> {
        let (directory, from) = snapshots::reference(message.from)?;
        Ok(Self {
            directory,
            from,
            to: message.to.map(SnapshotId::new),
            after: key(message.after, "CompareSnapshots.after")?,
            with_versions: message.with_versions,
        })
    }
}

impl QueryHandler for CompareSnapshots {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("CompareSnapshots").on(self.directory)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let state: &dyn View = if self.to.is_some() { ctx.committed } else { ctx.state };
        let compare = if self.with_versions { query::difference_with_versions } else { query::difference };
        let page = compare(state, ctx.caller, self.directory, (self.from, self.to), &self.after)?;
        Ok(ReplyResult::Difference(snapshots::difference(page, ctx.catalog)))
    }
}
