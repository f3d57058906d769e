//! What messages have in common: places, numbers, lists.

use namespace::bucket::Condition;
use namespace::command::{BlockDone, Destination, Layout, Ownership, UploadName, Where};
use namespace::placement;
use proto::{WireError, v1};
use types::{ByteSize, Code, GenStamp, InodeId, MAX_PATH, StorageId, TrashId};

use super::Refused;
use crate::MAX_LABEL;
use crate::settings::Settings;

/// Items that one message may name where only a few make sense.
pub(super) const FEW: usize = 64;
pub(super) const MAX_STORAGES: usize = 256;
/// Names in one page of a listing, whatever the client asks for.
const PAGE: u32 = 1000;

pub(crate) fn wrong(field: &'static str, problem: &'static str) -> WireError {
    WireError { field, problem }
}

pub(super) fn inline_content(
    content: impl Into<Vec<u8>> + AsRef<[u8]>,
    settings: &Settings,
) -> Result<Vec<u8>, Refused> {
    if content.as_ref().len() as u64 > settings.files.inline_max.get() {
        let length = content.as_ref().len();
        let limit = settings.files.inline_max;
        let message = format!("{length} bytes exceed the limit of {limit} for inline content; write blocks");
        return Err(Refused { class: Code::TooLarge.into(), message });
    }
    Ok(content.into())
}

/// Whether it is a legal name is decided with the rest; this only keeps rubbish out of the log.
pub(crate) fn xattr_name(wire: Vec<u8>) -> Result<Vec<u8>, WireError> {
    if wire.len() > 2 * MAX_LABEL { Err(wrong("xattr.name", "is too long")) } else { Ok(wire) }
}

pub(crate) fn place(wire: Option<v1::Where>, field: &'static str) -> Result<Where, WireError> {
    let v1::Where { base, path } = wire.ok_or(wrong(field, "is missing"))?;
    // Longer paths get their own error below; this only keeps rubbish out of the log.
    if path.len() > 2 * MAX_PATH {
        return Err(wrong(field, "is too long"));
    }
    let base = if base == 0 { InodeId::ROOT } else { InodeId::new(base) };
    Ok(Where { base, path })
}

pub(super) fn destination(wire: v1::Destination, field: &'static str) -> Result<Destination, WireError> {
    Ok(Destination { place: place(wire.place, field)?, overwrite: wire.overwrite, parents: wire.parents })
}

pub(super) fn ownership(wire: Option<v1::Ownership>) -> Result<Ownership, WireError> {
    let v1::Ownership { uid, gid, mode, umask } = wire.ok_or(wrong("ownership", "is missing"))?;
    Ok(Ownership { uid, gid, mode, umask: (umask != 0).then_some(umask) })
}

pub(super) fn layout(wire: Option<v1::Layout>, settings: &Settings) -> Result<Layout, WireError> {
    let v1::Layout { replication: count, block_size, storage_class: _ } = wire.unwrap_or_default();
    let block_size = if block_size == 0 { settings.files.block_size } else { ByteSize::new(block_size) };
    // A block that does not end with a chunk could not be followed by another.
    if !block_size.get().is_multiple_of(types::checksum::CHUNK as u64) {
        return Err(wrong("Layout.block_size", "is not a multiple of 4096"));
    }
    let replication = if count == 0 { settings.files.replication } else { replication(count, "Layout.replication")? };
    Ok(Layout { replication, block_size, spread: None, class: None })
}

pub(super) fn spread_rule(wire: i32, field: &'static str) -> Result<Option<placement::Policy>, WireError> {
    match v1::Spread::try_from(wire).map_err(|_| wrong(field, "is unknown"))? {
        v1::Spread::Unspecified => Ok(None),
        v1::Spread::TwoRacks => Ok(Some(placement::Policy::TwoRacks)),
        v1::Spread::Wide => Ok(Some(placement::Policy::Spread)),
    }
}

pub(super) fn replication(count: u32, field: &'static str) -> Result<u8, WireError> {
    match u8::try_from(count) {
        Ok(count) if count > 0 => Ok(count),
        _ => Err(wrong(field, "is not between 1 and 255")),
    }
}

pub(crate) fn inode(wire: u64, field: &'static str) -> Result<InodeId, WireError> {
    if wire == 0 { Err(wrong(field, "refers to inode 0")) } else { Ok(InodeId::new(wire)) }
}

pub(super) fn generation(wire: u64, field: &'static str) -> Result<GenStamp, WireError> {
    if wire == 0 { Err(wrong(field, "is zero")) } else { Ok(GenStamp::new(wire)) }
}

pub(super) fn few(wire: Vec<u64>, field: &'static str) -> Result<Vec<u64>, WireError> {
    if wire.len() > FEW { Err(wrong(field, "has too many items")) } else { Ok(wire) }
}

pub(super) fn storages(wire: &[Vec<u8>], field: &'static str) -> Result<Vec<StorageId>, WireError> {
    if wire.len() > MAX_STORAGES {
        return Err(wrong(field, "has too many items"));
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

/// Where a reader is, if it says so.
pub(crate) fn reader(wire: Option<v1::Reader>) -> Result<v1::Reader, WireError> {
    let v1::Reader { host, boot } = wire.unwrap_or_default();
    if !matches!(boot.len(), 0 | 16) {
        return Err(wrong("Reader.boot", "does not have 16 bytes"));
    }
    Ok(v1::Reader { host: label(host, "Reader.host")?, boot })
}

/// How many names a page may have, for a client that asks for so many; 0 is as many as there may be.
pub(crate) fn page_limit(wire: u32) -> usize {
    (if wire == 0 { PAGE } else { wire.min(PAGE) }) as usize
}

pub(crate) fn label(text: String, field: &'static str) -> Result<String, WireError> {
    if text.len() > MAX_LABEL { Err(wrong(field, "is too long")) } else { Ok(text) }
}

/// Whether it is a legal key is decided with the rest; this only keeps rubbish out of the log.
pub(crate) fn key(bytes: Vec<u8>, field: &'static str) -> Result<Vec<u8>, WireError> {
    if bytes.len() > 2 * MAX_PATH { Err(wrong(field, "is too long")) } else { Ok(bytes) }
}

pub(crate) fn upload_name(wire: Option<v1::UploadName>) -> Result<UploadName, WireError> {
    let wire = wire.ok_or(wrong("UploadName", "is missing"))?;
    Ok(UploadName {
        bucket: label(wire.bucket, "UploadName.bucket")?,
        key: key(wire.key, "UploadName.key")?,
        id: inode(wire.id, "UploadName.id")?,
    })
}

pub(crate) fn part_number(number: u32) -> Result<u16, WireError> {
    u16::try_from(number).map_err(|_| wrong("part number", "is out of range"))
}

pub(crate) fn trash_item(wire: u64, field: &'static str) -> Result<TrashId, WireError> {
    if wire == 0 { Err(wrong(field, "refers to item 0")) } else { Ok(TrashId::new(wire)) }
}

pub(super) fn condition(wire: v1::Condition) -> Result<Condition, WireError> {
    use v1::condition::Kind;
    match wire.kind.ok_or(wrong("Condition.kind", "is missing"))? {
        Kind::Absent(_) => Ok(Condition::Absent),
        Kind::Exists(_) => Ok(Condition::Exists),
        Kind::Matches(v1::Etags { etags }) if etags.len() <= FEW => {
            let etags = etags.into_iter().map(|etag| label(etag, "Condition.matches"));
            Ok(Condition::Matches { etags: etags.collect::<Result<_, _>>()? })
        }
        Kind::Matches(_) => Err(wrong("Condition.matches", "has too many items")),
    }
}
