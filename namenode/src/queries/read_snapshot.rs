use namespace::audit::AuditedOperation;
use namespace::snapshot::SnapshotView;
use namespace::{QueryError, query};
use proto::v1::op::Kind;
use proto::v1::read_snapshot::Query as Message;
use proto::{WireError, v1};
use types::{InodeId, SnapshotId};

use super::ClientQuery;
use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::{inode, invalid_field, key};
use crate::wire::snapshots;

/// Runs a query against a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadSnapshot {
    directory: InodeId,
    snapshot: SnapshotId,
    query: SnapshotQuery,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum SnapshotQuery {
    Ordinary(Box<ClientQuery>),
    PathOf(InodeId),
    NamesOf(InodeId, u32),
    SpaceAfter(Vec<u8>),
}

impl TryFrom<v1::ReadSnapshot> for ReadSnapshot {
    type Error = WireError;

    fn try_from(message: v1::ReadSnapshot) -> Result<Self, WireError> {
        let (directory, snapshot) = snapshots::reference(message.snapshot)?;
        let ordinary = |kind| ClientQuery::read(kind).map(|query| SnapshotQuery::Ordinary(Box::new(query)));
        let query = match message.query.ok_or(invalid_field("ReadSnapshot.query", "is missing"))? {
            Message::Access(message) => ordinary(Kind::Access(message))?,
            Message::Extents(message) => ordinary(Kind::Extents(message))?,
            Message::GetXattr(message) => ordinary(Kind::GetXattr(message))?,
            Message::List(message) => ordinary(Kind::List(message))?,
            Message::ListKeys(message) => ordinary(Kind::ListKeys(message))?,
            Message::ListXattrs(message) => ordinary(Kind::ListXattrs(message))?,
            Message::Open(message) => ordinary(Kind::Open(message))?,
            Message::OpenKey(message) => ordinary(Kind::OpenKey(message))?,
            Message::Stat(message) => ordinary(Kind::Stat(message))?,
            Message::PathOf(number) => SnapshotQuery::PathOf(inode(number, "ReadSnapshot.path_of")?),
            Message::NamesOf(find) => SnapshotQuery::NamesOf(inode(find.inode, "FindNames.inode")?, find.skip),
            Message::SpaceAfter(after) => SnapshotQuery::SpaceAfter(key(after, "ReadSnapshot.space_after")?),
        };
        Ok(Self { directory, snapshot, query })
    }
}

impl QueryHandler for ReadSnapshot {
    fn audit(&self) -> AuditedOperation {
        let operation = match &self.query {
            SnapshotQuery::Ordinary(query) => query.audit(),
            SnapshotQuery::PathOf(inode) | SnapshotQuery::NamesOf(inode, _) => {
                AuditedOperation::read("FindPath").on(*inode)
            }
            SnapshotQuery::SpaceAfter(_) => AuditedOperation::read("FindSnapshotSpace").on(self.directory),
        };
        operation.and(self.snapshot.to_string())
    }

    /// No deferred change can affect a snapshot, so this recalls no delegation.
    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let QueryInputs { committed, caller, session, datanodes, catalog, .. } = *ctx;
        let view = SnapshotView::open(committed, caller, self.directory, self.snapshot)?;
        match &self.query {
            SnapshotQuery::Ordinary(query) => {
                query.execute(&QueryInputs { state: &view, committed: &view, caller, session, datanodes, catalog })
            }
            SnapshotQuery::PathOf(inode) => {
                Ok(ReplyResult::Path(v1::Where { base: 0, path: query::path_in_snapshot(&view, caller, *inode)? }))
            }
            SnapshotQuery::NamesOf(inode, skip) => {
                let found = query::names_in_snapshot(&view, caller, *inode, *skip)?;
                let entry =
                    |(directory, name): (InodeId, _)| v1::inode_names::Entry { directory: directory.get(), name };
                Ok(ReplyResult::InodeNames(v1::InodeNames {
                    names: found.names.into_iter().map(entry).collect(),
                    total: found.total,
                }))
            }
            SnapshotQuery::SpaceAfter(after) => {
                let space = query::snapshot_space(committed, caller, (self.directory, self.snapshot), after)?;
                Ok(ReplyResult::SnapshotSpace(v1::SnapshotSpace {
                    held: space.held,
                    exclusive: space.exclusive,
                    resume: space.resume,
                }))
            }
        }
    }
}
