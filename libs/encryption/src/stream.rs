//! Applies the key stream of AES-256-CTR.

use std::fmt;

use aes::Aes256;
use aes::cipher::{KeyIvInit as _, StreamCipher as _, StreamCipherSeek as _};
use zeroize::Zeroizing;

/// Offsets have 64 bits, so the upper half of the counter block stays zero.
type KeyStream = ctr::Ctr64BE<Aes256>;

/// The key of one key stream.
#[derive(Clone, PartialEq, Eq)]
pub struct DataKey(Zeroizing<[u8; 32]>);

impl DataKey {
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Decrypts in place the bytes that start at `offset` of the stream.
    pub fn decrypt(&self, offset: u64, data: &mut [u8]) {
        self.stream_at(offset).apply_keystream(data);
    }

    /// Returns the encryptor of the stream, at offset 0. Each key must get only one.
    pub fn into_encryptor(self) -> Encryptor {
        Encryptor(Box::new(self.stream_at(0)))
    }

    fn stream_at(&self, offset: u64) -> KeyStream {
        let mut stream = KeyStream::new(self.as_bytes().into(), &[0; 16].into());
        stream.seek(offset);
        stream
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey(..)")
    }
}

/// The writer's end of a key stream. It only advances, and cannot be cloned.
pub struct Encryptor(Box<KeyStream>);

impl Encryptor {
    /// Encrypts in place the next bytes of the stream.
    pub fn encrypt(&mut self, data: &mut [u8]) {
        self.0.apply_keystream(data);
    }

    /// Advances over bytes that are stored in plaintext, such as the headers of a journal.
    pub fn skip(&mut self, length: u64) {
        self.0.seek(self.position().checked_add(length).expect("offsets have 64 bits"));
    }

    /// Returns the offset of the next byte.
    pub fn position(&self) -> u64 {
        self.0.current_pos()
    }
}

impl fmt::Debug for Encryptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encryptor").field("position", &self.position()).finish_non_exhaustive()
    }
}
