//! Decodes and validates the fields that many messages share, such as paths, ids and lists.

use namespace::bucket::ObjectCondition;
use namespace::command::{BlockDone, FileDestination, FileLayout, OwnerAndMode, PathRef, UploadName};
use namespace::placement;
use proto::{WireError, v1};
pub(super) use types::limits::MAX_STORAGES;
use types::{ByteSize, Code, GenStamp, InodeId, MAX_PATH, StorageId, TrashId};

use super::RequestRefusal;
use crate::MAX_LABEL;
use crate::settings::NamenodeSettings;

/// The maximum length of lists that normally have only a few items.
pub(super) const MAX_SHORT_LIST: usize = 64;
/// The maximum number of entries in one page of a listing.
const PAGE: u32 = 1000;

pub(crate) fn invalid_field(field: &'static str, problem: &'static str) -> WireError {
    WireError { field, problem }
}

pub(super) fn inline_content(
    content: impl Into<Vec<u8>> + AsRef<[u8]>,
    settings: &NamenodeSettings,
) -> Result<Vec<u8>, RequestRefusal> {
    if content.as_ref().len() as u64 > settings.files.inline_max.get() {
        let length = content.as_ref().len();
        let limit = settings.files.inline_max;
        let message = format!("{length} bytes exceed the limit of {limit} for inline content; write blocks");
        return Err(RequestRefusal { class: Code::TooLarge.into(), message });
    }
    Ok(content.into())
}

/// Limits the length of an attribute name, to keep oversized input out of the log. The state machine validates the
/// name.
pub(crate) fn xattr_name(wire: Vec<u8>) -> Result<Vec<u8>, WireError> {
    if wire.len() > 2 * MAX_LABEL { Err(invalid_field("xattr.name", "is too long")) } else { Ok(wire) }
}

pub(crate) fn place(wire: Option<v1::Where>, field: &'static str) -> Result<PathRef, WireError> {
    let v1::Where { base, path } = wire.ok_or(invalid_field(field, "is missing"))?;
    // The state machine checks the exact limit; this only keeps oversized input out of the log.
    if path.len() > 2 * MAX_PATH {
        return Err(invalid_field(field, "is too long"));
    }
    let base = if base == 0 { InodeId::ROOT } else { InodeId::new(base) };
    Ok(PathRef { base, path })
}

pub(super) fn destination(wire: v1::Destination, field: &'static str) -> Result<FileDestination, WireError> {
    Ok(FileDestination { place: place(wire.place, field)?, overwrite: wire.overwrite, parents: wire.parents })
}

pub(super) fn ownership(wire: Option<v1::Ownership>) -> Result<OwnerAndMode, WireError> {
    let v1::Ownership { uid, gid, mode, umask } = wire.ok_or(invalid_field("ownership", "is missing"))?;
    Ok(OwnerAndMode { uid, gid, mode, umask: (umask != 0).then_some(umask) })
}

pub(super) fn layout(wire: Option<v1::Layout>, settings: &NamenodeSettings) -> Result<FileLayout, WireError> {
    let v1::Layout { replication: count, block_size, .. } = wire.unwrap_or_default();
    let block_size = if block_size == 0 { settings.files.block_size } else { ByteSize::new(block_size) };
    // A block must end at a chunk boundary for another one to follow it.
    if !block_size.get().is_multiple_of(types::checksum::CHUNK as u64) {
        return Err(invalid_field("Layout.block_size", "is not a multiple of 4096"));
    }
    let replication = if count == 0 { settings.files.replication } else { replication(count, "Layout.replication")? };
    Ok(FileLayout { replication, block_size, spread: None, class: None })
}

pub(super) fn spread_rule(wire: i32, field: &'static str) -> Result<Option<placement::Policy>, WireError> {
    match v1::Spread::try_from(wire).map_err(|_| invalid_field(field, "is unknown"))? {
        v1::Spread::Unspecified => Ok(None),
        v1::Spread::TwoRacks => Ok(Some(placement::Policy::TwoRacks)),
        v1::Spread::Wide => Ok(Some(placement::Policy::Spread)),
    }
}

pub(super) fn replication(count: u32, field: &'static str) -> Result<u8, WireError> {
    match u8::try_from(count) {
        Ok(count) if count > 0 => Ok(count),
        _ => Err(invalid_field(field, "is not between 1 and 255")),
    }
}

pub(crate) fn inode(wire: u64, field: &'static str) -> Result<InodeId, WireError> {
    if wire == 0 { Err(invalid_field(field, "refers to inode 0")) } else { Ok(InodeId::new(wire)) }
}

pub(super) fn generation(wire: u64, field: &'static str) -> Result<GenStamp, WireError> {
    if wire == 0 { Err(invalid_field(field, "is zero")) } else { Ok(GenStamp::new(wire)) }
}

pub(super) fn short_list(wire: Vec<u64>, field: &'static str) -> Result<Vec<u64>, WireError> {
    if wire.len() > MAX_SHORT_LIST { Err(invalid_field(field, "has too many items")) } else { Ok(wire) }
}

pub(super) fn storages(wire: &[Vec<u8>], field: &'static str) -> Result<Vec<StorageId>, WireError> {
    if wire.len() > MAX_STORAGES {
        return Err(invalid_field(field, "has too many items"));
    }
    wire.iter().map(|bytes| proto::storage_id(bytes, field)).collect()
}

pub(super) fn block_done(wire: v1::BlockDone, field: &'static str) -> Result<BlockDone, WireError> {
    Ok(BlockDone {
        block: proto::block_id(wire.block, field)?,
        generation: generation(wire.generation, field)?,
        length: ByteSize::new(wire.length),
        replicas: storages(&wire.replicas, field)?,
    })
}

/// Validates the location of a reading client: its host name and the boot id of its machine. Either may be empty, and
/// both are if the message is absent.
///
/// Fails if the boot id is neither empty nor 16 bytes long, or if the host name is longer than [`MAX_LABEL`] bytes.
pub(crate) fn reader(wire: Option<v1::Reader>) -> Result<v1::Reader, WireError> {
    let v1::Reader { host, boot } = wire.unwrap_or_default();
    if !matches!(boot.len(), 0 | 16) {
        return Err(invalid_field("Reader.boot", "does not have 16 bytes"));
    }
    Ok(v1::Reader { host: label(host, "Reader.host")?, boot })
}

/// Returns the page size for a requested limit, where 0 requests the maximum.
pub(crate) fn page_limit(wire: u32) -> usize {
    (if wire == 0 { PAGE } else { wire.min(PAGE) }) as usize
}

pub(crate) fn label(text: String, field: &'static str) -> Result<String, WireError> {
    if text.len() > MAX_LABEL { Err(invalid_field(field, "is too long")) } else { Ok(text) }
}

/// Limits the length of an object key, to keep oversized input out of the log. The state machine validates the key.
pub(crate) fn key(bytes: Vec<u8>, field: &'static str) -> Result<Vec<u8>, WireError> {
    if bytes.len() > 2 * MAX_PATH { Err(invalid_field(field, "is too long")) } else { Ok(bytes) }
}

pub(crate) fn upload_name(wire: Option<v1::UploadName>) -> Result<UploadName, WireError> {
    let wire = wire.ok_or(invalid_field("UploadName", "is missing"))?;
    Ok(UploadName {
        bucket: label(wire.bucket, "UploadName.bucket")?,
        key: key(wire.key, "UploadName.key")?,
        id: inode(wire.id, "UploadName.id")?,
    })
}

pub(crate) fn part_number(number: u32) -> Result<u16, WireError> {
    u16::try_from(number).map_err(|_| invalid_field("part number", "is out of range"))
}

pub(crate) fn trash_item(wire: u64, field: &'static str) -> Result<TrashId, WireError> {
    if wire == 0 { Err(invalid_field(field, "refers to item 0")) } else { Ok(TrashId::new(wire)) }
}

pub(super) fn condition(wire: v1::Condition) -> Result<ObjectCondition, WireError> {
    use v1::condition::Kind;
    match wire.kind.ok_or(invalid_field("Condition.kind", "is missing"))? {
        Kind::Absent(_) => Ok(ObjectCondition::Absent),
        Kind::Exists(_) => Ok(ObjectCondition::Exists),
        Kind::Matches(v1::Etags { etags }) if etags.len() <= MAX_SHORT_LIST => {
            let etags = etags.into_iter().map(|etag| label(etag, "Condition.matches"));
            Ok(ObjectCondition::Matches { etags: etags.collect::<Result<_, _>>()? })
        }
        Kind::Matches(_) => Err(invalid_field("Condition.matches", "has too many items")),
    }
}
