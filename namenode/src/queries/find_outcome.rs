use namespace::audit::AuditedOperation;
use namespace::command::{CommandOrigin, PathRef, Reply};
use namespace::{QueryError, outcomes, query};
use proto::{WireError, v1};
use types::{BlockId, Code, Sequence, SessionId};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

/// Returns the outcome of a write whose reply was lost. It holds attributes of the file, so it needs the rights of `Stat`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindOutcome {
    file: PathRef,
    write: WriteIdentity,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteIdentity {
    Commit(CommandOrigin),
    Journal(BlockId),
}

impl TryFrom<v1::FindOutcome> for FindOutcome {
    type Error = WireError;

    fn try_from(v1::FindOutcome { file, session, sequence, journal }: v1::FindOutcome) -> Result<Self, WireError> {
        let write = match journal {
            Some(_) => WriteIdentity::Journal(proto::block_id(journal, "FindOutcome.journal")?),
            None => WriteIdentity::Commit(CommandOrigin {
                session: SessionId::new(session),
                sequence: Sequence::new(sequence),
            }),
        };
        Ok(Self { file: wire::fields::place(file, "FindOutcome.file")?, write })
    }
}

impl QueryHandler for FindOutcome {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("FindOutcome")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        // This also waits for the recovery of a journal.
        let inode = query::stat(ctx.state, ctx.caller, &self.file)?.inode;
        let outcome = match self.write {
            WriteIdentity::Commit(origin) => outcomes::of_commit(ctx.state, origin)?,
            WriteIdentity::Journal(block) => outcomes::of_replay(ctx.state, block)?,
        };
        let is_of_other_file =
            |reply: &Reply| matches!(reply, Reply::Written { attributes, .. } if attributes.inode != inode);
        Ok(match outcome.filter(|reply| !is_of_other_file(reply)) {
            Some(reply) => wire::reply(Ok(reply), ctx.datanodes),
            None => ReplyResult::Error(proto::error(Code::NotFound, "the outcome of the write is unknown")),
        })
    }
}
