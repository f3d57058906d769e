use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::place;
use crate::wire::snapshots;

/// Returns the snapshots of one directory, or a page of all directories that allow snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FindSnapshots {
    Directory { place: PathRef, name: Option<String> },
    After(InodeId),
}

impl TryFrom<v1::FindSnapshots> for FindSnapshots {
    type Error = WireError;

    fn try_from(message: v1::FindSnapshots) -> Result<Self, WireError> {
        Ok(match message.place {
            None => Self::After(InodeId::new(message.after)),
            path => {
                Self::Directory { place: place(path, "FindSnapshots.place")?, name: message.name.map(snapshots::name) }
            }
        })
    }
}

impl QueryHandler for FindSnapshots {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::read("FindSnapshots");
        match self {
            Self::Directory { place, .. } => operation.on(place),
            Self::After(_) => operation,
        }
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let (found, resume) = match self {
            Self::Directory { place, name } => {
                (query::snapshot_directory(ctx.state, ctx.caller, place, name.as_deref())?.into_iter().collect(), None)
            }
            // Read the committed state, because monitoring polls this and must not recall delegations.
            Self::After(after) => query::snapshot_directories(ctx.committed, ctx.caller, *after)?,
        };
        let totals = query::snapshot_totals(ctx.state)?;
        Ok(ReplyResult::SnapshotDirectories(v1::SnapshotDirectories {
            directories: found.into_iter().map(|found| snapshots::directory(found, ctx.catalog)).collect(),
            resume: resume.map(InodeId::get),
            count: totals.count,
            raw_bytes: totals.raw_bytes,
            now: ctx.datanodes.wall_clock.now().nanos(),
        }))
    }
}
