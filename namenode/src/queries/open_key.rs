use namespace::audit::{AuditSubject, AuditedOperation};
use namespace::{QueryError, query};
use proto::{WireError, v1};
use types::VersionId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{key, label, reader};

/// Returns the metadata of an object, and its inline content or block map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpenKey {
    bucket: String,
    key: Vec<u8>,
    offset: u64,
    length: u64,
    with_parts: bool,
    reader: v1::Reader,
    /// Whether the client understands versions and delete markers.
    with_version: bool,
    version: Option<VersionId>,
}

impl TryFrom<v1::OpenKey> for OpenKey {
    type Error = WireError;

    fn try_from(message: v1::OpenKey) -> Result<Self, WireError> {
        let v1::OpenKey { bucket, key: name, offset, length, with_parts, reader: reader_info, with_version, version } =
            message;
        let bucket = label(bucket, "OpenKey.bucket")?;
        let key = key(name, "OpenKey.key")?;
        Ok(Self {
            bucket,
            key,
            offset,
            length,
            with_parts,
            reader: reader(reader_info)?,
            with_version,
            version: version.map(VersionId::new),
        })
    }
}

impl QueryHandler for OpenKey {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("OpenKey").on(AuditSubject::key(&self.bucket, &self.key))
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let Self { bucket, key, offset, length, with_parts, reader, with_version, version } = self;
        let opened_version = if *with_version {
            query::open_version(ctx.state, ctx.caller, (bucket, key), *version, (*offset, *length), *with_parts)?
        } else {
            let object = query::open_key(ctx.state, ctx.caller, bucket, key, *offset, *length, *with_parts)?;
            query::OpenedVersion { version: None, object: Some(object) }
        };
        Ok(wire::opened_object(opened_version, reader, ctx.datanodes))
    }
}
