use namespace::audit::AuditedOperation;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fit_page;

const PAGE: usize = 500;

/// Lists the files that are open for writing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListLeases {
    after: InodeId,
}

impl TryFrom<v1::ListLeases> for ListLeases {
    type Error = WireError;

    fn try_from(message: v1::ListLeases) -> Result<Self, WireError> {
        Ok(Self { after: InodeId::new(message.after) })
    }
}

impl QueryHandler for ListLeases {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("ListLeases")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        // An operator's listing does not recall delegations.
        let files = query::leased_files(ctx.committed, ctx.caller, self.after, PAGE)?;
        let wire =
            |file: query::LeasedFile| v1::LeasedFile { inode: file.inode.get(), path: file.path, holder: file.holder };
        // Clients continue until a page is empty.
        let (files, _) = fit_page(files.into_iter().map(wire));
        Ok(ReplyResult::Leases(v1::Leases { files }))
    }
}
