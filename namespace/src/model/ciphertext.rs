//! The encryption of requests, and of the byte strings that they store in rows.

use encryption::Cipher;
use minicbor::{Decode, Encode};
use types::InodeId;

/// The attribute that holds the properties of an object.
pub(crate) const PROPERTIES: &[u8] = b"trusted.s3.properties";
/// The prefix of the numbered attributes that hold the part list of an object.
pub(crate) const PART_LIST: &str = "trusted.s3.parts.";
/// The attribute that marks an object whose content the S3 gateway has encrypted with a customer key.
pub const CUSTOMER_KEY_MARK: &[u8] = b"user.s3.sse-c";

/// Returns whether an attribute is encrypted like the content of its file.
pub(crate) fn is_encrypted_xattr(name: &[u8]) -> bool {
    name == PROPERTIES || name.starts_with(PART_LIST.as_bytes())
}

/// The treatment of a request's content by the leader that proposed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum RequestEncryption {
    /// The byte strings are encrypted with this cipher. New files get its key, and new blocks the salts from its salt on.
    #[n(0)]
    Cipher(#[n(0)] Cipher),
    /// The byte strings are replaced by zeros, because their key was not known. The request cannot change the state.
    #[n(1)]
    Withheld,
    /// Like `Cipher`, and new files and uploads record that their writer has chosen the key. Needs level 5.
    #[n(2)]
    Chosen(#[n(0)] Cipher),
}

impl From<Cipher> for RequestEncryption {
    fn from(cipher: Cipher) -> Self {
        Self::Cipher(cipher)
    }
}

/// A range of the key stream of a request. The byte strings of one kind follow each other in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StreamSection {
    Content = 0,
    Properties = 1,
    PartList = 2,
}

impl StreamSection {
    /// Returns the offset at which the section starts. No request is long enough to reach the next one.
    pub(crate) const fn start(self) -> u64 {
        (self as u64) << 32
    }
}

/// The position in a key stream at which a byte string was encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StreamPosition {
    #[n(0)]
    pub(crate) cipher: Cipher,
    #[n(1)]
    pub(crate) offset: u64,
}

impl StreamPosition {
    /// Returns the start of a section, or `None` for plaintext.
    pub(crate) fn start_of(section: StreamSection, cipher: Option<Cipher>) -> Option<Self> {
        cipher.map(|cipher| Self { cipher, offset: section.start() })
    }

    pub(crate) const fn advanced(self, bytes: usize) -> Self {
        Self { offset: self.offset + bytes as u64, ..self }
    }
}

/// The value of an attribute as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StoredValue {
    pub(crate) bytes: Vec<u8>,
    /// `None` for plaintext.
    pub(crate) stream: Option<StreamPosition>,
}

/// Identifies the content that a file has between two changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ContentRevision {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub changes: u64,
}
