//! The names of encryption keys, and the directories that set one.

use std::sync::Arc;

use types::{InodeId, Path};

/// The name of an encryption key. It is not secret.
pub(crate) type KeyName = Arc<str>;

/// A directory that sets the encryption key of new files below it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EncryptedDirectory {
    /// The inode of the directory.
    pub inode: InodeId,
    /// The absolute path of the directory.
    pub path: Path,
    /// The name of the key.
    pub key: String,
}

/// Converts the name of a key from its wire form, which is empty for plaintext.
pub(crate) fn key_name<'a, T: From<&'a str>>(wire: &'a str) -> Option<T> {
    (!wire.is_empty()).then(|| wire.into())
}
