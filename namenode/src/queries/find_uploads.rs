use namespace::QueryError;
use namespace::audit::{AuditSubject, AuditedOperation};
use namespace::command::UploadName;
use namespace::query::{self, MAX_UPLOADS, UploadQuery};
use proto::v1::find_uploads::Kind;
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;
use crate::wire::fields::{invalid_field, key, label, part_number, upload_name};

/// Lists the incomplete uploads of a bucket, or the parts of one upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FindUploads {
    Uploads {
        bucket: String,
        prefix: Vec<u8>,
        delimiter: Vec<u8>,
        after: Vec<u8>,
        after_id: Option<InodeId>,
        max: usize,
    },
    Parts {
        upload: UploadName,
        after: u16,
        max: usize,
    },
}

impl TryFrom<v1::FindUploads> for FindUploads {
    type Error = WireError;

    fn try_from(message: v1::FindUploads) -> Result<Self, WireError> {
        Ok(match message.kind.ok_or(invalid_field("FindUploads.kind", "is missing"))? {
            Kind::Uploads(request) => Self::Uploads {
                bucket: label(request.bucket, "UploadQuery.bucket")?,
                prefix: key(request.prefix, "UploadQuery.prefix")?,
                delimiter: key(request.delimiter, "UploadQuery.delimiter")?,
                after: key(request.after, "UploadQuery.after")?,
                after_id: Some(request.after_id).filter(|id| *id != 0).map(InodeId::new),
                max: (request.max as usize).min(MAX_UPLOADS),
            },
            Kind::Parts(request) => Self::Parts {
                upload: upload_name(request.upload)?,
                after: part_number(request.after)?,
                max: (request.max as usize).min(MAX_UPLOADS),
            },
        })
    }
}

impl QueryHandler for FindUploads {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindUploads").on(match self {
            Self::Uploads { bucket, .. } => AuditSubject::bucket(bucket),
            Self::Parts { upload, .. } => AuditSubject::key(&upload.bucket, &upload.key),
        })
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        match self {
            Self::Uploads { bucket, prefix, delimiter, after, after_id, max } => {
                let request = UploadQuery { prefix, delimiter, after, after_id: *after_id, max: *max };
                query::uploads(ctx.state, ctx.caller, bucket, &request).map(|page| wire::uploads(page, ctx.catalog))
            }
            Self::Parts { upload, after, max } => {
                query::parts(ctx.state, ctx.caller, upload, *after, *max).map(|page| wire::parts(page, ctx.catalog))
            }
        }
    }
}
