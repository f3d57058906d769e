use namespace::QueryError;
use namespace::audit::{AuditSubject, AuditedOperation};
use namespace::command::UploadName;
use namespace::directory_policy::IntendedPath;
use namespace::request_encryption::{self, FileTarget};
use proto::{WireError, v1};

use super::operation::{QueryHandler, QueryInputs, ReplyResult};
use crate::wire;

/// Returns the encryption key that a new file would get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FindNewFileKey {
    target: FileTarget,
    chosen_key: Option<String>,
}

impl TryFrom<v1::FindNewFileKey> for FindNewFileKey {
    type Error = WireError;

    fn try_from(message: v1::FindNewFileKey) -> Result<Self, WireError> {
        let target = wire::file_target(message.path.unwrap_or_default())?;
        Ok(Self { target, chosen_key: Some(message.encryption_key).filter(|name| !name.is_empty()) })
    }
}

impl QueryHandler for FindNewFileKey {
    fn audit(&self) -> AuditedOperation {
        let operation = AuditedOperation::read("FindNewFileKey");
        match &self.target {
            FileTarget::Path(IntendedPath::Place(place)) => operation.on(place),
            FileTarget::Path(IntendedPath::Key { bucket, key }) | FileTarget::Part(UploadName { bucket, key, .. }) => {
                operation.on(AuditSubject::key(bucket, key))
            }
        }
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let key = request_encryption::new_file_key(ctx.state, ctx.caller, &self.target, self.chosen_key.as_deref())?;
        Ok(ReplyResult::NewFileKey(v1::NewFileKey { encryption_key: key.unwrap_or_default() }))
    }
}
