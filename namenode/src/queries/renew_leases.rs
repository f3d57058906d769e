use namespace::audit::AuditedOperation;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

/// Renews the leases of a named writer, and checks its lease on one file if that is given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RenewLeases {
    pub(crate) writer: String,
    inode: Option<InodeId>,
    for_block: bool,
    with_grant: bool,
}

impl TryFrom<v1::RenewLeases> for RenewLeases {
    type Error = WireError;

    fn try_from(v1::RenewLeases { writer, inode, for_block, with_grant }: v1::RenewLeases) -> Result<Self, WireError> {
        Ok(Self { writer: wire::relay::writer_name(writer)?, inode: inode.map(InodeId::new), for_block, with_grant })
    }
}

impl QueryHandler for RenewLeases {
    fn requires_leader(&self) -> bool {
        true
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("RenewLeases")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let Some(inode) = self.inode else { return Ok(wire::empty_reply()) };
        let file = query::written_file(ctx.state, ctx.caller, (&self.writer, inode), self.for_block)?;
        Ok(match file.grant.filter(|_| self.with_grant) {
            Some(grant) => wire::relay::granted_file(&file, grant, ctx.catalog),
            None => wire::stat_reply(&file.attributes, ctx.catalog),
        })
    }
}
