use encryption::Cipher;
use minicbor::{Decode, Encode};
use types::{ClusterLevel, Timestamp};

use crate::commands::operation::Operation;
use crate::model::named_key::{LIFECYCLE_SINCE, NamedKeyRow};
use crate::model::{
    Attribute, AuditedOperation, ContentRevision, Error, FileData, InlineContent, Outcome, PathRef, Reply, StoredValue,
    StreamPosition, StreamSection,
};
use crate::rules::transaction::Transaction;
use crate::rules::{key_access, open_for_writing, required_keys, resolve, xattr};

/// Changes the key of a file, and replaces its inline content and properties by the same bytes under that key. Its blocks
/// and times do not change. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SetFileKey {
    /// The content that the leader has read.
    #[n(0)]
    pub revision: ContentRevision,
    /// The ctime that the leader has read. A change of the properties advances it.
    #[n(1)]
    pub ctime: Timestamp,
    #[n(2)]
    pub cipher: Cipher,
    /// Empty for a file in blocks.
    #[n(3)]
    #[cbor(with = "minicbor::bytes")]
    pub content: Vec<u8>,
    #[n(4)]
    pub properties: Vec<Attribute>,
    /// Present, and `true`, if the key is chosen for the file instead of inherited. Needs level 5.
    #[n(5)]
    pub is_chosen: Option<bool>,
}

impl Operation for SetFileKey {
    fn since_fields(&self) -> ClusterLevel {
        self.is_chosen.map_or(ClusterLevel::FIRST, |_| LIFECYCLE_SINCE)
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("SetFileKey").on(self.revision.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let ContentRevision { inode, changes } = self.revision;
        let place = inode.to_string();
        let (location, mut row) =
            resolve::find_inode(&txn.rows, txn.caller, &PathRef { base: inode, path: Vec::new() })?;
        key_access::check_enabled(&NamedKeyRow::load(&txn.rows, self.cipher.key)?)?;
        key_access::check_open_version(&txn.rows, self.cipher)?;
        if let Some(holder) = open_for_writing::writing_session(&txn.rows, &row)? {
            return Err(Error::LeaseHeld { place, holder, soft_limit: None }.into());
        }
        // An exception may still move to a new version of its key.
        if row.encryption_key() != Some(self.cipher.key) {
            required_keys::check(&txn.rows, required_keys::of_file(&txn.rows, inode)?, Some(self.cipher.key))?;
        }
        let file = row.require_file_mut()?;
        if file.changes != changes || file.ctime != self.ctime {
            return Err(Error::SourceChanged { place }.into());
        }
        file.key = Some(self.cipher.key);
        file.is_key_chosen = self.is_chosen;
        let start_of = |section| StreamPosition::start_of(section, Some(self.cipher));
        if let FileData::Inline { next_block, .. } = file.data {
            let content = InlineContent::new(self.content.clone(), start_of(StreamSection::Content));
            file.data = FileData::inline(content, next_block);
        }
        let mut stream = start_of(StreamSection::Properties);
        for Attribute { name, value } in &self.properties {
            xattr::put_stored(txn, &mut row, name, &StoredValue { bytes: value.clone(), stream });
            stream = stream.map(|stream| stream.advanced(value.len()));
        }
        // The plaintext is the same, so a version may change too.
        txn.changes_versions = true;
        location.put(txn, &row);
        Ok(Reply::Done)
    }
}
