//! The keys of the rows for encryption. They share one tag, and a second byte selects the kind.

use encryption::KeyId;
use types::InodeId;

use super::{KeyRange, tagged};

pub(crate) fn named_key(key: KeyId) -> Vec<u8> {
    tagged(b'$', &[b"k", &key.get().to_be_bytes()])
}

pub(crate) fn named_keys() -> KeyRange {
    KeyRange::with_prefix(b"$k".to_vec())
}

pub(crate) fn named_key_id(name: &str) -> Vec<u8> {
    tagged(b'$', &[b"n", name.as_bytes()])
}

pub(crate) fn encrypted_directory(directory: InodeId) -> Vec<u8> {
    tagged(b'$', &[b"d", &directory.get().to_be_bytes()])
}

pub(crate) fn encrypted_directories() -> KeyRange {
    KeyRange::with_prefix(b"$d".to_vec())
}
