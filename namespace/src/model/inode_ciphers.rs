//! Reports how the content in the row of an inode is encrypted.

use encryption::{Cipher, KeyId};

use crate::model::ciphertext::is_encrypted_xattr;
use crate::model::inode::{EncryptedFileState, FileBody, FileData, InodeBody, InodeRow};

impl InodeRow {
    /// Returns the key for new content, or `None` for a plaintext file or another kind of inode.
    pub(crate) const fn encryption_key(&self) -> Option<KeyId> {
        match &self.body {
            InodeBody::File(file) => file.key,
            InodeBody::Directory | InodeBody::Symlink(_) | InodeBody::Special(_) => None,
        }
    }

    pub(crate) fn encrypted_state(&self) -> Option<EncryptedFileState> {
        let InodeBody::File(file) = &self.body else { return None };
        file.key.map(|_| EncryptedFileState { changes: file.changes, is_key_chosen: file.is_key_chosen.is_some() })
    }

    /// Returns the ciphers of the inline content and of the object properties.
    pub(crate) fn inline_ciphers(&self) -> impl Iterator<Item = Cipher> {
        let segments = match &self.body {
            InodeBody::File(FileBody { data: FileData::Inline { segments, .. }, .. }) => segments.as_deref(),
            _ => None,
        };
        let content = segments.into_iter().flatten().map(|segment| segment.stream);
        let properties = self.xattrs.iter().flatten().filter_map(|xattr| xattr.stream);
        content.chain(properties).map(|stream| stream.cipher)
    }

    /// Returns whether a file has inline content or object properties in plaintext.
    pub(crate) fn has_inline_plaintext(&self) -> bool {
        let InodeBody::File(file) = &self.body else { return false };
        file.data.inline_content().is_some_and(|content| content.has_plaintext())
            || self.xattrs.iter().flatten().any(|xattr| xattr.stream.is_none() && is_encrypted_xattr(&xattr.name))
    }
}
