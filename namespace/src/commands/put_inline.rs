use minicbor::{Decode, Encode};
use types::{ByteSize, ClusterLevel, Timestamp};

use crate::commands::operation::{Operation, level_3_if};
use crate::model::limits::MAX_INLINE;
use crate::model::{
    AuditedOperation, Error, FileData, FileDestination, FileLayout, InlineContent, Outcome, OwnerAndMode, Reply,
    StreamSection,
};
use crate::rules::transaction::Transaction;
use crate::rules::tree::{self, NewFileSpec};

/// Creates a small file in one command; its content is stored in the inode row.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PutInline {
    #[n(0)]
    pub destination: FileDestination,
    #[n(1)]
    pub ownership: OwnerAndMode,
    #[n(2)]
    pub layout: FileLayout,
    #[n(3)]
    #[cbor(with = "minicbor::bytes")]
    pub content: Vec<u8>,
    #[n(4)]
    pub mtime: Option<Timestamp>,
}

impl Operation for PutInline {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(self.layout.class.is_some())
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("PutInline").on(&self.destination)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let length = ByteSize::new(self.content.len() as u64);
        if length > MAX_INLINE {
            return Err(Error::InlineTooLarge { length, limit: MAX_INLINE }.into());
        }
        let content = InlineContent::new(self.content.clone(), txn.cipher.stream(StreamSection::Content));
        let spec = NewFileSpec {
            ownership: self.ownership,
            layout: self.layout,
            mtime: self.mtime.unwrap_or(txn.now),
            writing: false,
            length,
            data: FileData::inline(content, None),
        };
        let mut row = tree::new_file(txn, spec)?;
        tree::place_file(txn, &self.destination, &mut row)?;
        Ok(Reply::Attributes { attributes: row.attributes(None) })
    }
}
