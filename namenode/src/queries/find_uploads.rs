use namespace::QueryError;
use namespace::audit::{AuditSubject, AuditedOperation};
use namespace::command::UploadName;
use namespace::query::{self, MAX_UPLOADS, UploadQuery};
use namespace::view::View;
use proto::v1::find_uploads::Kind;
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{Answer, Context, Operation};
use crate::wire;
use crate::wire::fields::{key, label, part_number, upload_name, wrong};

/// The uploads of a bucket that are not complete, or the parts of one.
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
        Ok(match message.kind.ok_or(wrong("FindUploads.kind", "is missing"))? {
            Kind::Uploads(wanted) => Self::Uploads {
                bucket: label(wanted.bucket, "UploadQuery.bucket")?,
                prefix: key(wanted.prefix, "UploadQuery.prefix")?,
                delimiter: key(wanted.delimiter, "UploadQuery.delimiter")?,
                after: key(wanted.after, "UploadQuery.after")?,
                after_id: Some(wanted.after_id).filter(|id| *id != 0).map(InodeId::new),
                max: (wanted.max as usize).min(MAX_UPLOADS),
            },
            Kind::Parts(wanted) => Self::Parts {
                upload: upload_name(wanted.upload)?,
                after: part_number(wanted.after)?,
                max: (wanted.max as usize).min(MAX_UPLOADS),
            },
        })
    }
}

impl Operation for FindUploads {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("FindUploads").on(match self {
            Self::Uploads { bucket, .. } => AuditSubject::bucket(bucket),
            Self::Parts { upload, .. } => AuditSubject::key(&upload.bucket, &upload.key),
        })
    }

    fn answer<V: View>(&self, ctx: &Context<'_, V>) -> Result<Answer, QueryError> {
        match self {
            Self::Uploads { bucket, prefix, delimiter, after, after_id, max } => {
                let wanted = UploadQuery { prefix, delimiter, after, after_id: *after_id, max: *max };
                query::uploads(ctx.state, ctx.caller, bucket, &wanted).map(|page| wire::uploads(page, ctx.classes))
            }
            Self::Parts { upload, after, max } => {
                query::parts(ctx.state, ctx.caller, upload, *after, *max).map(|found| wire::parts(found, ctx.classes))
            }
        }
    }
}
