use minicbor::{Decode, Encode};

use crate::commands::operation::Operation;
use crate::model::{AuditedOperation, FileVersion, Outcome, PathRef, Reply};
use crate::rules::transaction::Transaction;
use crate::rules::versions::import::TransferredKey;

/// Makes a file the current version of its key, and returns that version. Outside a bucket with versioning, it changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SealVersion {
    #[n(0)]
    pub place: PathRef,
    /// The version of which the file is a copy, which requires the owner of the bucket. `None` makes a new version.
    #[n(1)]
    pub original: Option<FileVersion>,
    /// Whether the copy gets a new id if the key has newer versions. Otherwise it stays an ordinary file.
    #[n(2)]
    pub renumbers: bool,
}

impl Operation for SealVersion {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("SealVersion").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Some(mut key) = TransferredKey::of_file(txn, &self.place)? else { return Ok(Reply::Done) };
        match self.original {
            Some(original) => key.seal_as(txn, original, self.renumbers)?,
            None => key.seal_as_new(txn)?,
        }
        Ok(key.into_current().map_or(Reply::Done, |row| Reply::Attributes { attributes: row.attributes(None) }))
    }
}
