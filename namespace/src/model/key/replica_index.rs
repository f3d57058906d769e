//! The keys of the replica index. The table in the parent module lists them.

use types::{BlockId, StorageId};

use super::decode::KeyReader;
use super::{KeyRange, block_part, tagged};
use crate::model::view::ViewError;

pub(crate) fn indexed_replica(storage: StorageId, block: BlockId) -> Vec<u8> {
    tagged(b'9', &[storage.as_bytes(), &block_part(block)])
}

pub(crate) fn indexed_replicas(storage: StorageId) -> KeyRange {
    KeyRange::with_prefix(tagged(b'9', &[storage.as_bytes()]))
}

pub(crate) fn all_indexed_replicas() -> KeyRange {
    KeyRange::with_prefix(vec![b'9'])
}

pub(crate) fn indexed_replica_of(key: &[u8]) -> Result<(StorageId, BlockId), ViewError> {
    let mut reader = KeyReader::new(key);
    let replica = (StorageId::from_bytes(reader.take()?), reader.block()?);
    reader.end(replica)
}

pub(crate) fn volume_bytes(storage: StorageId) -> Vec<u8> {
    tagged(b'0', &[storage.as_bytes()])
}

pub(crate) fn all_volume_bytes() -> KeyRange {
    KeyRange::with_prefix(vec![b'0'])
}

pub(crate) fn volume_owner(storage: StorageId) -> Vec<u8> {
    tagged(b'&', &[storage.as_bytes()])
}
