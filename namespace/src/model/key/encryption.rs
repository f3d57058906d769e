//! The keys of the rows for encryption. They share one tag, and a second byte selects the kind.

use encryption::KeyId;
use types::InodeId;

use super::decode::KeyReader;
use super::{KeyRange, tagged};
use crate::model::view::ViewError;

pub(crate) fn named_key(key: KeyId) -> Vec<u8> {
    tagged(b'$', &[b"k", &key.get().to_be_bytes()])
}

pub(crate) fn named_keys() -> KeyRange {
    KeyRange::with_prefix(b"$k".to_vec())
}

pub(crate) fn named_key_id(name: &str) -> Vec<u8> {
    tagged(b'$', &[b"n", name.as_bytes()])
}

pub(crate) fn key_version(key: KeyId, version: u32) -> Vec<u8> {
    tagged(b'$', &[b"v", &key.get().to_be_bytes(), &version.to_be_bytes()])
}

pub(crate) fn key_versions() -> KeyRange {
    KeyRange::with_prefix(b"$v".to_vec())
}

/// Returns the named key and the version in a key built by [`key_version`].
pub(crate) fn key_version_of(key: &[u8]) -> Result<(KeyId, u32), ViewError> {
    let mut reader = KeyReader::new(key);
    reader.take::<1>()?;
    let id = KeyId::new(u32::from_be_bytes(reader.take()?));
    let version = u32::from_be_bytes(reader.take()?);
    reader.end((id, version))
}

pub(crate) fn encrypted_directory(directory: InodeId) -> Vec<u8> {
    tagged(b'$', &[b"d", &directory.get().to_be_bytes()])
}

pub(crate) fn encrypted_directories() -> KeyRange {
    KeyRange::with_prefix(b"$d".to_vec())
}

/// Returns the directory in a key built by [`encrypted_directory`].
pub(crate) fn encrypted_directory_of(key: &[u8]) -> Result<InodeId, ViewError> {
    let mut reader = KeyReader::new(key);
    reader.take::<1>()?;
    let directory = InodeId::new(reader.u64()?);
    reader.end(directory)
}
