use namespace::QueryError;
use namespace::audit::AuditedOperation;
use namespace::command::PathRef;
use namespace::query::{self, VersionedKey};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire::fields::place;

/// Returns the versions of encryption keys under which a page of a file is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindKeyVersions {
    place: PathRef,
    offset: u64,
}

impl TryFrom<v1::FindKeyVersions> for FindKeyVersions {
    type Error = WireError;

    fn try_from(message: v1::FindKeyVersions) -> Result<Self, WireError> {
        Ok(Self { place: place(message.place, "FindKeyVersions.place")?, offset: message.offset })
    }
}

impl QueryHandler for FindKeyVersions {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindKeyVersions").on(&self.place)
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let (versions, next) = query::file_key_versions(ctx.state, ctx.caller, &self.place, self.offset)?;
        let encode =
            |VersionedKey { key, version }| v1::key_versions::Version { key: ctx.catalog.key(Some(key)), version };
        Ok(ReplyResult::KeyVersions(v1::KeyVersions { versions: versions.into_iter().map(encode).collect(), next }))
    }
}
