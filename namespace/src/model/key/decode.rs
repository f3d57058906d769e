//! Parses the components of keys.

use types::lock::{LockFamily, LockOwner};
use types::{BlockId, GenStamp, InodeId, SessionId, StorageId, Timestamp, TrashId};

use super::{GROUP_INDEX, show};
use crate::model::arguments::DeletedReplica;
use crate::model::path::EntryRef;
use crate::model::view::ViewError;

/// A cursor over the components of a key, starting after the tag.
pub(super) struct KeyReader<'a> {
    key: &'a [u8],
    pub(super) rest: &'a [u8],
}

impl<'a> KeyReader<'a> {
    pub(super) fn new(key: &'a [u8]) -> Self {
        Self { key, rest: key.get(1..).unwrap_or_default() }
    }

    pub(super) fn take<const N: usize>(&mut self) -> Result<[u8; N], ViewError> {
        let (part, rest) = self.rest.split_first_chunk::<N>().ok_or_else(|| self.damaged())?;
        self.rest = rest;
        Ok(*part)
    }

    pub(super) fn u64(&mut self) -> Result<u64, ViewError> {
        self.take().map(u64::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, ViewError> {
        self.take().map(u32::from_be_bytes)
    }

    pub(super) fn block(&mut self) -> Result<BlockId, ViewError> {
        let inode = InodeId::new(self.u64()?);
        let number = u32::from_be_bytes(self.take()?);
        let [GROUP_INDEX] = self.take::<1>()? else { return Err(self.damaged()) };
        Ok(BlockId::new(inode, number))
    }

    pub(super) fn end<T>(self, value: T) -> Result<T, ViewError> {
        if self.rest.is_empty() { Ok(value) } else { Err(self.damaged()) }
    }

    pub(super) fn damaged(&self) -> ViewError {
        ViewError::Row { key: show(self.key), reason: "the key has the wrong length".to_owned() }
    }
}

/// Returns the inode that follows the tag.
pub(crate) fn owner_of(key: &[u8]) -> Result<InodeId, ViewError> {
    KeyReader::new(key).u64().map(InodeId::new)
}

/// Returns the name in the key of a directory entry.
pub(crate) fn name_of(key: &[u8]) -> Result<&[u8], ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    Ok(reader.rest)
}

/// Returns the entry that a back link points to.
pub(crate) fn back_link_of(key: &[u8]) -> Result<EntryRef, ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    let directory = InodeId::new(reader.u64()?);
    Ok(EntryRef { directory, name: reader.rest.to_vec() })
}

pub(crate) fn block_of(key: &[u8]) -> Result<BlockId, ViewError> {
    let mut reader = KeyReader::new(key);
    let block = reader.block()?;
    reader.end(block)
}

/// Returns the owner and id in the key of a trash item.
pub(crate) fn trash_of_key(key: &[u8]) -> Result<(u32, TrashId), ViewError> {
    let mut reader = KeyReader::new(key);
    let parts = (reader.u32()?, TrashId::new(reader.u64()?));
    reader.end(parts)
}

/// Returns the owner and id in a key of the trash expiry index.
pub(crate) fn trash_of_due(key: &[u8]) -> Result<(u32, TrashId), ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    let parts = (reader.u32()?, TrashId::new(reader.u64()?));
    reader.end(parts)
}

/// Returns the file offset in the key of an extent.
pub(crate) fn offset_of(key: &[u8]) -> Result<u64, ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    let offset = reader.u64()?;
    reader.end(offset)
}

pub(crate) fn storage_of(key: &[u8]) -> Result<StorageId, ViewError> {
    let mut reader = KeyReader::new(key);
    let storage = StorageId::from_bytes(reader.take()?);
    reader.end(storage)
}

/// Returns the number in a key that consists of a tag and one number.
pub(crate) fn number_of(key: &[u8]) -> Result<u64, ViewError> {
    let mut reader = KeyReader::new(key);
    let number = reader.u64()?;
    reader.end(number)
}

/// Returns the family and owner in the key of a lock row.
pub(crate) fn lock_of(key: &[u8]) -> Result<(LockFamily, LockOwner), ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    let session = SessionId::new(reader.u64()?);
    let [family] = reader.take::<1>()?;
    let family = LockFamily::from_number(family).ok_or_else(|| reader.damaged())?;
    let owner = LockOwner { session, owner: reader.u64()? };
    reader.end((family, owner))
}

/// Returns the inode in a key that consists of a tag, a number and an inode.
pub(crate) fn inode_of_session(key: &[u8]) -> Result<InodeId, ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    let inode = InodeId::new(reader.u64()?);
    reader.end(inode)
}

/// Returns the session in the key of a handle.
pub(crate) fn session_of_handle(key: &[u8]) -> Result<SessionId, ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    let session = SessionId::new(reader.u64()?);
    reader.end(session)
}

/// Returns the block in the key of a preallocated block.
pub(crate) fn pending_block(key: &[u8]) -> Result<BlockId, ViewError> {
    let mut reader = KeyReader::new(key);
    reader.u64()?;
    let block = reader.block()?;
    reader.end(block)
}

/// Returns the bucket directory, the object key and the id in the key of an upload.
pub(crate) fn upload_of(key: &[u8]) -> Result<(InodeId, &[u8], InodeId), ViewError> {
    let mut reader = KeyReader::new(key);
    let directory = InodeId::new(reader.u64()?);
    match reader.rest.split_last_chunk::<8>() {
        Some(([name @ .., 0], id)) => Ok((directory, name, InodeId::new(u64::from_be_bytes(*id)))),
        Some(_) | None => Err(reader.damaged()),
    }
}

/// Returns the upload and the part number in the key of a part.
pub(crate) fn part_of(key: &[u8]) -> Result<(InodeId, u16), ViewError> {
    let mut reader = KeyReader::new(key);
    let upload = InodeId::new(reader.u64()?);
    let number = u16::from_be_bytes(reader.take()?);
    reader.end((upload, number))
}

pub(crate) fn removal_of(key: &[u8]) -> Result<DeletedReplica, ViewError> {
    let mut reader = KeyReader::new(key);
    reader.take::<16>()?;
    let due = Timestamp::from_nanos(reader.u64()?);
    let block = reader.block()?;
    let generation = GenStamp::new(reader.u64()?);
    reader.end(DeletedReplica { due, block, generation })
}

pub(crate) fn storage_of_removal(key: &[u8]) -> Result<StorageId, ViewError> {
    KeyReader::new(key).take().map(StorageId::from_bytes)
}
