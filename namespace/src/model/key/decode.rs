//! Reads the parts of keys.

use types::{BlockId, GenStamp, InodeId, SessionId, StorageId, Timestamp, TrashId};

use super::{GROUP_INDEX, show};
use crate::model::arguments::DeletedReplica;
use crate::model::lock::{LockFamily, LockOwner};
use crate::model::path::EntryRef;
use crate::model::view::ViewError;

/// Reads the numbers of a key back.
pub(super) struct Reader<'a> {
    key: &'a [u8],
    pub(super) rest: &'a [u8],
}

impl<'a> Reader<'a> {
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

/// The inode that a key begins with.
pub(crate) fn owner_of(key: &[u8]) -> Result<InodeId, ViewError> {
    Reader::new(key).u64().map(InodeId::new)
}

/// The name in the key of a directory entry.
pub(crate) fn name_of(key: &[u8]) -> Result<&[u8], ViewError> {
    let mut reader = Reader::new(key);
    reader.u64()?;
    Ok(reader.rest)
}

/// The name that a back link leads to.
pub(crate) fn back_link_of(key: &[u8]) -> Result<EntryRef, ViewError> {
    let mut reader = Reader::new(key);
    reader.u64()?;
    let directory = InodeId::new(reader.u64()?);
    Ok(EntryRef { directory, name: reader.rest.to_vec() })
}

pub(crate) fn block_of(key: &[u8]) -> Result<BlockId, ViewError> {
    let mut reader = Reader::new(key);
    let block = reader.block()?;
    reader.end(block)
}

/// Owner and id of an item in the trash.
pub(crate) fn trash_of_key(key: &[u8]) -> Result<(u32, TrashId), ViewError> {
    let mut reader = Reader::new(key);
    let owned = (reader.u32()?, TrashId::new(reader.u64()?));
    reader.end(owned)
}

/// The same, of the key that says when it goes.
pub(crate) fn trash_of_due(key: &[u8]) -> Result<(u32, TrashId), ViewError> {
    let mut reader = Reader::new(key);
    reader.u64()?;
    let owned = (reader.u32()?, TrashId::new(reader.u64()?));
    reader.end(owned)
}

/// The offset in the key of an extent.
pub(crate) fn offset_of(key: &[u8]) -> Result<u64, ViewError> {
    let mut reader = Reader::new(key);
    reader.u64()?;
    let offset = reader.u64()?;
    reader.end(offset)
}

pub(crate) fn storage_of(key: &[u8]) -> Result<StorageId, ViewError> {
    let mut reader = Reader::new(key);
    let storage = StorageId::from_bytes(reader.take()?);
    reader.end(storage)
}

/// The number in a key that holds one.
pub(crate) fn number_of(key: &[u8]) -> Result<u64, ViewError> {
    let mut reader = Reader::new(key);
    let number = reader.u64()?;
    reader.end(number)
}

/// The family and owner in the key of locks.
pub(crate) fn lock_of(key: &[u8]) -> Result<(LockFamily, LockOwner), ViewError> {
    let mut reader = Reader::new(key);
    reader.u64()?;
    let session = SessionId::new(reader.u64()?);
    let [family] = reader.take::<1>()?;
    let family = LockFamily::from_number(family).ok_or_else(|| reader.damaged())?;
    let owner = LockOwner { session, owner: reader.u64()? };
    reader.end((family, owner))
}

/// The inode in a key of a number and an inode.
pub(crate) fn inode_of_session(key: &[u8]) -> Result<InodeId, ViewError> {
    let mut reader = Reader::new(key);
    reader.u64()?;
    let inode = InodeId::new(reader.u64()?);
    reader.end(inode)
}

/// Returns the session in the key of a handle.
pub(crate) fn session_of_handle(key: &[u8]) -> Result<SessionId, ViewError> {
    let mut reader = Reader::new(key);
    reader.u64()?;
    let session = SessionId::new(reader.u64()?);
    reader.end(session)
}

/// The block in the key of one that was allocated in advance.
pub(crate) fn pending_block(key: &[u8]) -> Result<BlockId, ViewError> {
    let mut reader = Reader::new(key);
    reader.u64()?;
    let block = reader.block()?;
    reader.end(block)
}

/// The directory of the bucket, the key and the id of an upload.
pub(crate) fn upload_of(key: &[u8]) -> Result<(InodeId, &[u8], InodeId), ViewError> {
    let mut reader = Reader::new(key);
    let directory = InodeId::new(reader.u64()?);
    match reader.rest.split_last_chunk::<8>() {
        Some(([name @ .., 0], id)) => Ok((directory, name, InodeId::new(u64::from_be_bytes(*id)))),
        Some(_) | None => Err(reader.damaged()),
    }
}

/// The upload and the number of a part.
pub(crate) fn part_of(key: &[u8]) -> Result<(InodeId, u16), ViewError> {
    let mut reader = Reader::new(key);
    let upload = InodeId::new(reader.u64()?);
    let number = u16::from_be_bytes(reader.take()?);
    reader.end((upload, number))
}

pub(crate) fn removal_of(key: &[u8]) -> Result<DeletedReplica, ViewError> {
    let mut reader = Reader::new(key);
    reader.take::<16>()?;
    let due = Timestamp::from_nanos(reader.u64()?);
    let block = reader.block()?;
    let generation = GenStamp::new(reader.u64()?);
    reader.end(DeletedReplica { due, block, generation })
}

pub(crate) fn storage_of_removal(key: &[u8]) -> Result<StorageId, ViewError> {
    Reader::new(key).take().map(StorageId::from_bytes)
}
