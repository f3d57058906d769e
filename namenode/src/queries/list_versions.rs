use namespace::QueryError;
use namespace::audit::AuditedOperation;
use namespace::version;
use proto::{WireError, v1};
use types::VersionId;

use super::list_keys::ListKeys;
use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::invalid_field;
use crate::wire::versions;

/// Returns a page of the versions and delete markers of a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListVersions {
    keys: ListKeys,
    after_version: Option<VersionId>,
}

impl TryFrom<v1::ListVersions> for ListVersions {
    type Error = WireError;

    fn try_from(message: v1::ListVersions) -> Result<Self, WireError> {
        let keys = message.keys.ok_or(invalid_field("ListVersions.keys", "is missing"))?.try_into()?;
        Ok(Self { keys, after_version: message.after_version.map(VersionId::new) })
    }
}

impl QueryHandler for ListVersions {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation { name: "ListVersions", ..self.keys.audit() }
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let page = version::list(ctx.state, ctx.caller, &self.keys.bucket, &self.keys.query(), self.after_version)?;
        Ok(ReplyResult::VersionPage(versions::page(page, ctx.catalog)))
    }
}
