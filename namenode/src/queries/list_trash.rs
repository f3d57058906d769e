use namespace::audit::AuditedOperation;
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::TrashId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::trash_item;

/// The maximum number of items in one reply.
const PAGE: usize = 1000;

/// Returns a page of the trash of one user, or of all users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListTrash {
    uid: Option<u32>,
    after: Option<(u32, TrashId)>,
}

impl TryFrom<v1::ListTrash> for ListTrash {
    type Error = WireError;

    fn try_from(message: v1::ListTrash) -> Result<Self, WireError> {
        let after = message.after.map(|after| Ok((after.uid, trash_item(after.item, "ListTrash.after")?)));
        Ok(Self { uid: message.uid, after: after.transpose()? })
    }
}

impl QueryHandler for ListTrash {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("ListTrash")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        query::trash(ctx.state, ctx.caller, self.uid, self.after, PAGE).map(|page| wire::trash_page(page, ctx.catalog))
    }
}
