//! The public parameters of a key stream, which rows and commands store.

use std::fmt;

use minicbor::{Decode, Encode};

/// The id of a named key. It is never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct KeyId(#[n(0)] u32);

impl KeyId {
    pub const fn new(id: u32) -> Self {
        Self(id)
    }

    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The random value that makes a data key unique.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct Salt(
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    [u8; 16],
);

impl Salt {
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Returns this salt plus one. A short run from a random salt is as unlikely to collide as independent salts.
    #[must_use]
    pub const fn successor(self) -> Self {
        Self(u128::from_be_bytes(self.0).wrapping_add(1).to_be_bytes())
    }
}

/// An encryption algorithm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(index_only)]
pub enum Algorithm {
    /// AES-256 in counter mode. The big-endian counter is the offset divided by 16.
    #[n(1)]
    Aes256Ctr,
}

/// The parameters from which a namenode derives a data key. They are not secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Cipher {
    #[n(0)]
    pub algorithm: Algorithm,
    #[n(1)]
    pub key: KeyId,
    /// The version of the named key, starting at 1.
    #[n(2)]
    pub version: u32,
    #[n(3)]
    pub salt: Salt,
}

impl Cipher {
    /// Returns the parameters for new content.
    pub const fn new(key: KeyId, version: u32, salt: Salt) -> Self {
        Self { algorithm: Algorithm::Aes256Ctr, key, version, salt }
    }
}
