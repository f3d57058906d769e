use namespace::QueryError;
use namespace::audit::AuditedOperation;
use namespace::query::{self, KeyedDirectory};
use proto::{WireError, v1};
use types::InodeId;

use super::operation::{QueryHandler, QueryInputs, ReplyResult};

/// Returns one page of the directories that set an encryption key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListEncryptedDirectories {
    after: InodeId,
}

impl TryFrom<v1::ListEncryptedDirectories> for ListEncryptedDirectories {
    type Error = WireError;

    fn try_from(message: v1::ListEncryptedDirectories) -> Result<Self, WireError> {
        Ok(Self { after: InodeId::new(message.after) })
    }
}

impl QueryHandler for ListEncryptedDirectories {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::read("ListEncryptedDirectories")
    }

    fn execute(&self, ctx: &QueryInputs<'_>) -> Result<ReplyResult, QueryError> {
        let (directories, next) = query::encrypted_directories(ctx.state, ctx.caller, self.after)?;
        let encode = |KeyedDirectory { inode, path, key }| v1::EncryptedDirectory {
            inode: inode.get(),
            path,
            encryption_key: ctx.catalog.key(Some(key)),
        };
        Ok(ReplyResult::EncryptedDirectories(v1::EncryptedDirectories {
            directories: directories.into_iter().map(encode).collect(),
            next: next.map(InodeId::get),
        }))
    }
}
