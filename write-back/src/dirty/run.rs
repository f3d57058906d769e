//! The bytes of one dirty range.

use std::ops::Deref;

use bytes::{Bytes, BytesMut};

#[derive(Debug)]
pub(super) enum DirtyRun {
    /// Copies of small writes, which further ones extend.
    Copied(BytesMut),
    /// The buffer of one large write.
    Adopted(Bytes),
}

impl DirtyRun {
    pub(super) fn split_off(&mut self, offset: usize) -> Self {
        match self {
            Self::Copied(bytes) => Self::Copied(bytes.split_off(offset)),
            Self::Adopted(bytes) => Self::remainder(&bytes.split_off(offset)),
        }
    }

    pub(super) fn truncated(self, length: usize) -> Self {
        match self {
            Self::Copied(mut bytes) => {
                bytes.truncate(length);
                Self::Copied(bytes)
            }
            Self::Adopted(bytes) => Self::remainder(&bytes[..length]),
        }
    }

    /// Copies the part of a buffer that survives an overwrite. A slice would pin memory that is no longer accounted
    /// for.
    fn remainder(bytes: &[u8]) -> Self {
        Self::Copied(BytesMut::from(bytes))
    }

    pub(super) fn freeze(self) -> Bytes {
        match self {
            Self::Copied(bytes) => bytes.freeze(),
            Self::Adopted(bytes) => bytes,
        }
    }
}

impl Deref for DirtyRun {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Copied(bytes) => bytes,
            Self::Adopted(bytes) => bytes,
        }
    }
}
