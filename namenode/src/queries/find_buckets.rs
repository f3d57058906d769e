use namespace::audit::{AuditSubject, AuditedOperation};
use namespace::{QueryError, query};
use proto::v1::find_buckets::Kind;
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{invalid_field, label};

/// The maximum number of buckets in one reply.
const PAGE: usize = 1000;

/// Returns one bucket, or a page of all buckets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FindBuckets {
    Name(String),
    After(String),
}

impl TryFrom<v1::FindBuckets> for FindBuckets {
    type Error = WireError;

    fn try_from(message: v1::FindBuckets) -> Result<Self, WireError> {
        Ok(match message.kind.ok_or(invalid_field("FindBuckets.kind", "is missing"))? {
            Kind::Name(name) => Self::Name(label(name, "FindBuckets.name")?),
            Kind::After(after) => Self::After(label(after, "FindBuckets.after")?),
        })
    }
}

impl QueryHandler for FindBuckets {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::read("FindBuckets");
        match self {
            Self::Name(name) => operation.on(AuditSubject::bucket(name)),
            Self::After(_) => operation,
        }
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let buckets = match self {
            Self::Name(name) => vec![query::bucket(ctx.state, ctx.caller, name)?],
            Self::After(after) => query::buckets(ctx.state, after, PAGE)?,
        };
        Ok(wire::buckets(buckets, ctx.catalog))
    }
}
