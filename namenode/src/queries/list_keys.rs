use namespace::QueryError;
use namespace::audit::{AuditSubject, AuditedOperation};
use namespace::key_listing::{self, KeyQuery, MAX_KEYS};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{key, label};

/// Returns a page of the objects in a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListKeys {
    pub(super) bucket: String,
    prefix: Vec<u8>,
    delimiter: Vec<u8>,
    after: Vec<u8>,
    max: usize,
}

impl TryFrom<v1::ListKeys> for ListKeys {
    type Error = WireError;

    fn try_from(message: v1::ListKeys) -> Result<Self, WireError> {
        Ok(Self {
            bucket: label(message.bucket, "ListKeys.bucket")?,
            prefix: key(message.prefix, "ListKeys.prefix")?,
            delimiter: key(message.delimiter, "ListKeys.delimiter")?,
            after: key(message.after, "ListKeys.after")?,
            max: (message.max as usize).min(MAX_KEYS),
        })
    }
}

impl ListKeys {
    pub(super) fn query(&self) -> KeyQuery<'_> {
        KeyQuery { prefix: &self.prefix, delimiter: &self.delimiter, after: &self.after, max: self.max }
    }
}

impl QueryHandler for ListKeys {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("ListKeys").on(AuditSubject::bucket(&self.bucket))
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        key_listing::list(ctx.state, ctx.caller, &self.bucket, &self.query())
            .map(|page| wire::key_page(page, ctx.catalog))
    }
}
