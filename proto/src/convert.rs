//! The conversions that clients and servers share. Those for only one side are in its crate.

use types::{BlockId, ClusterId, InodeId, StorageId};

use crate::v1;

/// A message field that violates the protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WireError {
    /// The name of the field in the `.proto` file.
    pub field: &'static str,
    pub problem: &'static str,
}

impl std::fmt::Display for WireError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the message field {} {}", self.field, self.problem)
    }
}

impl std::error::Error for WireError {}

/// Converts a block id. Fails if it is missing or refers to inode 0.
pub fn block_id(wire: Option<v1::BlockId>, field: &'static str) -> Result<BlockId, WireError> {
    let v1::BlockId { inode, number } = wire.ok_or(WireError { field, problem: "is missing" })?;
    if inode == 0 {
        return Err(WireError { field, problem: "refers to inode 0" });
    }
    Ok(BlockId::new(InodeId::new(inode), number))
}

impl From<BlockId> for v1::BlockId {
    fn from(block: BlockId) -> Self {
        Self { inode: block.inode().get(), number: block.number() }
    }
}

/// Reads the 16 bytes of a storage id.
pub fn storage_id(bytes: &[u8], field: &'static str) -> Result<StorageId, WireError> {
    let bytes = bytes.try_into().map_err(|_| WireError { field, problem: "is not 16 bytes long" })?;
    Ok(StorageId::from_bytes(bytes))
}

/// Reads the 16 bytes of a cluster id.
pub fn cluster_id(bytes: &[u8], field: &'static str) -> Result<ClusterId, WireError> {
    let bytes = bytes.try_into().map_err(|_| WireError { field, problem: "is not 16 bytes long" })?;
    Ok(ClusterId::from_bytes(bytes))
}

/// Returns the storage id of a location. Fails unless it has 16 bytes.
pub fn location_storage(wire: &v1::Location) -> Result<StorageId, WireError> {
    storage_id(&wire.storage, "Location.storage")
}

/// Returns the public key of a location's datanode, or `None` if it has none. Fails if the key does not have 32 bytes.
pub fn location_key(wire: &v1::Location) -> Result<Option<[u8; 32]>, WireError> {
    if wire.key.is_empty() {
        return Ok(None);
    }
    let invalid = WireError { field: "Location.key", problem: "is not 32 bytes long" };
    wire.key.as_slice().try_into().map(Some).map_err(|_| invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks invariant 1.
    #[test]
    fn invalid_ids_are_rejected() {
        assert_eq!(block_id(None, "f"), Err(WireError { field: "f", problem: "is missing" }));
        assert!(block_id(Some(v1::BlockId { inode: 0, number: 1 }), "f").is_err());
        assert!(storage_id(&[1, 2, 3], "f").is_err());
        assert!(cluster_id(&[0; 17], "f").is_err());
    }
}
