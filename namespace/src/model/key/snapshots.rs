//! The keys of snapshots. The table in the parent module lists them.

use types::{InodeId, SnapshotId};

use super::{KeyRange, KeyReader, number, tagged};
use crate::model::view::ViewError;

/// The tags of the rows that describe a tree, in byte order. The inode that such a key begins with is its *owner*.
pub(crate) const TREE_TAGS: [u8; 8] = *b"dehinpxy";

/// Returns whether snapshots preserve the row of a key.
pub(crate) fn is_tree_row(key: &[u8]) -> bool {
    key.first().is_some_and(|tag| TREE_TAGS.contains(tag)) && !super::is_noncurrent_entry(key)
}

pub(crate) fn snapshot_settings(directory: InodeId) -> Vec<u8> {
    number(b'C', directory.get())
}

pub(crate) fn all_snapshot_settings() -> KeyRange {
    KeyRange::with_prefix(vec![b'C'])
}

pub(crate) fn snapshot_name(directory: InodeId, name: &str) -> Vec<u8> {
    tagged(b'=', &[&directory.get().to_be_bytes(), name.as_bytes()])
}

pub(crate) fn snapshot(directory: InodeId, snapshot: SnapshotId) -> Vec<u8> {
    tagged(b'Z', &[&directory.get().to_be_bytes(), &snapshot.get().to_be_bytes()])
}

pub(crate) fn snapshots(directory: InodeId) -> KeyRange {
    KeyRange::with_prefix(number(b'Z', directory.get()))
}

pub(crate) fn holders(inode: InodeId) -> Vec<u8> {
    number(b'#', inode.get())
}

/// No name contains a zero, so preserved rows sort by key, and then by snapshot.
pub(crate) fn preserved(directory: InodeId, key: &[u8], snapshot: SnapshotId) -> Vec<u8> {
    tagged(b'O', &[&directory.get().to_be_bytes(), key, &[0], &snapshot.get().to_be_bytes()])
}

pub(crate) fn all_preserved() -> KeyRange {
    KeyRange::with_prefix(vec![b'O'])
}

/// Returns the range of the preserved rows of one key, from a snapshot on.
pub(crate) fn preserved_since(directory: InodeId, key: &[u8], snapshot: SnapshotId) -> KeyRange {
    KeyRange {
        from: preserved(directory, key, snapshot),
        to: tagged(b'O', &[&directory.get().to_be_bytes(), key, &[1]]),
    }
}

/// Returns a bound for the preserved rows of a range of keys. If `key` ends with a zero, rows of the key before it follow the bound.
pub(crate) fn preserved_bound(directory: InodeId, key: &[u8]) -> Vec<u8> {
    tagged(b'O', &[&directory.get().to_be_bytes(), key])
}

/// Returns the original key and the snapshot of a preserved row.
pub(crate) fn preserved_of(key: &[u8]) -> Result<(&[u8], SnapshotId), ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    match reader.rest.split_last_chunk::<8>() {
        Some(([original @ .., 0], id)) => Ok((original, SnapshotId::new(u64::from_be_bytes(*id)))),
        Some(_) | None => Err(reader.damaged()),
    }
}

pub(crate) fn snapshot_index(snapshot: SnapshotId, key: &[u8]) -> Vec<u8> {
    tagged(b'+', &[&snapshot.get().to_be_bytes(), key])
}

/// Returns the range of a snapshot's index for the keys that begin with `prefix`.
pub(crate) fn snapshot_index_with(snapshot: SnapshotId, prefix: &[u8]) -> KeyRange {
    KeyRange::with_prefix(snapshot_index(snapshot, prefix))
}

/// Returns the key that a row of the index refers to.
pub(crate) fn indexed_key(key: &[u8]) -> Result<&[u8], ViewError> {
    super::name_of(key)
}

/// Returns the range of the preserved extents of all snapshots of a directory.
pub(crate) fn preserved_extents(directory: InodeId) -> KeyRange {
    KeyRange::with_prefix(preserved_bound(directory, b"e"))
}
