//! The findings of a file system check about the encryption of files.

use proto::v1;
use serde::Serialize;
use types::InodeId;

use crate::model::error::{Fault, protocol_fault};

/// A file that is not protected by its encryption key, or cannot be read with it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EncryptionFinding {
    /// The path, followed by the id if the file is a noncurrent version.
    pub path: Vec<u8>,
    /// The affected inode.
    pub inode: InodeId,
    /// The name of the key.
    pub key: String,
    /// The kind of finding.
    pub problem: EncryptionProblem,
}

/// The kind of an [`EncryptionFinding`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EncryptionProblem {
    /// The file has plaintext or no key, although a key applies to it.
    Plaintext,
    /// An operator has disabled the key.
    KeyDisabled,
    /// The key is destroyed.
    KeyDestroyed,
    /// The leader has not unwrapped the key.
    KeyUnavailable,
    /// The file has another key than this one, which a directory above it requires.
    OtherKey,
}

pub(super) fn decode(wire: v1::FsckEncryption) -> Result<EncryptionFinding, Fault> {
    let problem = match wire.problem() {
        v1::EncryptionProblem::Plaintext => EncryptionProblem::Plaintext,
        v1::EncryptionProblem::KeyDisabled => EncryptionProblem::KeyDisabled,
        v1::EncryptionProblem::KeyDestroyed => EncryptionProblem::KeyDestroyed,
        v1::EncryptionProblem::KeyUnavailable => EncryptionProblem::KeyUnavailable,
        v1::EncryptionProblem::OtherKey => EncryptionProblem::OtherKey,
        v1::EncryptionProblem::Unspecified => return Err(protocol_fault("FsckEncryption.problem is unknown")),
    };
    Ok(EncryptionFinding { path: wire.path, inode: InodeId::new(wire.inode), key: wire.encryption_key, problem })
}
