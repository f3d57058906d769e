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

/// The strength with which a directory sets its encryption key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DirectoryKeyMode {
    /// New files get the key unless their writer chooses another.
    Default,
    /// Like `Default`, until the directory is moved into a tree with that key. It then inherits the key again.
    Pinned,
    /// No file or directory below gets another key. Only the superuser sets, changes and ends this.
    Required,
}

/// One version of an encryption key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct EncryptionKeyVersion {
    /// The name of the key.
    pub key: String,
    /// The number of the version, from 1.
    pub version: u32,
}

impl std::fmt::Display for EncryptionKeyVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@v{}", self.key, self.version)
    }
}

/// Converts the name of a key from its wire form, which is empty for plaintext.
pub(crate) fn key_name<'a, T: From<&'a str>>(wire: &'a str) -> Option<T> {
    (!wire.is_empty()).then(|| wire.into())
}
