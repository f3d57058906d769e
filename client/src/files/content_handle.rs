//! Content handles, which let another process read exactly the content that was located.
//!
//! A handle names a snapshot, an inode and a [`ContentPin`]. It may also have the block map of its range, which outlasts the file because
//! replicas stay for `delete_grace`. The map of an encrypted file is omitted: handles leave the process, and block keys never expire.

use std::ops::Range;

use prost::Message as _;
use proto::v1;
use types::{Code, InodeId};

use crate::boxed;
use crate::client::Client;
use crate::files::reader::{FileReader, FirstPage, fetch_block_map};
use crate::model::content_pin::ContentPin;
use crate::model::error::Fault;
use crate::model::snapshot::is_in_snapshot;
use crate::model::wire;

/// The encoding of a handle. Gateways of different versions exchange it, so fields keep their numbers.
#[derive(Clone, PartialEq, prost::Message)]
struct ContentHandle {
    /// The cluster-wide inode number, even for a file in a snapshot.
    #[prost(uint64, tag = "1")]
    inode: u64,
    #[prost(message, optional, tag = "2")]
    snapshot: Option<v1::SnapshotRef>,
    #[prost(message, required, tag = "3")]
    pin: ContentPin,
    #[prost(uint64, tag = "4")]
    start: u64,
    #[prost(uint64, tag = "5")]
    end: u64,
    /// The block map of `start..end`, if the handle includes it.
    #[prost(message, optional, tag = "6")]
    map: Option<v1::Opened>,
}

/// A pinned version of a file's content. It creates handles for [`Relay::open_content`](crate::Relay::open_content).
#[derive(Debug)]
pub struct LocatedContent {
    inode: InodeId,
    snapshot: Option<v1::SnapshotRef>,
    map: v1::Opened,
    /// The range in which `map` has all extents.
    known: Range<u64>,
}

impl LocatedContent {
    /// Creates the content from the block map of a range that starts at offset `from`.
    pub(super) fn new(client: &Client, inode: InodeId, map: v1::Opened, from: u64) -> Result<Self, Fault> {
        let decoded = is_in_snapshot(inode).then(|| client.0.metadata.snapshot_inodes().decode(inode)).transpose()?;
        let (snapshot, cluster_inode) = decoded.unzip();
        // The first and the last extent may reach beyond the range that was requested.
        let start = map.blocks.first().map_or(from, |first| first.offset.min(from));
        let end = map.blocks.last().map_or(0, end_of).max(map.known_to);
        let known = if map.inline.is_some() { 0..end } else { start..end };
        Ok(Self { inode: cluster_inode.unwrap_or(inode), snapshot, map, known })
    }

    /// Returns the cluster-wide inode number. Unlike the number in the attributes, it is the same in all processes and
    /// snapshots.
    pub const fn inode(&self) -> InodeId {
        self.inode
    }

    /// Returns a number that every change of the file increases, except for appends. It is 0 below cluster level 4.
    pub fn rewrites(&self) -> u64 {
        self.map.rewrites.unwrap_or(0)
    }

    /// Returns a handle for a range. It includes the block map of the range if that has at most `map_limit` bytes and the
    /// file is not encrypted.
    pub fn handle(&self, range: Range<u64>, map_limit: usize) -> Vec<u8> {
        let map = self.map_of(&range, map_limit);
        let inode = self.inode.get();
        let snapshot = self.snapshot;
        let pin = ContentPin::from_opened(&self.map);
        ContentHandle { inode, snapshot, pin, start: range.start, end: range.end, map }.encode_to_vec()
    }

    fn map_of(&self, range: &Range<u64>, limit: usize) -> Option<v1::Opened> {
        let v1::Opened { attributes, inline, blocks, .. } = &self.map;
        if range.start < self.known.start || range.end > self.known.end || inline.as_ref().map_or(0, Vec::len) >= limit
        {
            return None;
        }
        let has_key = attributes.as_ref().is_some_and(|file| !file.encryption_key.is_empty());
        if has_key || blocks.iter().any(|block| block.key.is_some()) {
            return None;
        }
        let attributes = attributes.clone();
        let inline = inline.clone();
        let mut map = v1::Opened { attributes, inline, known_to: range.end, ..Default::default() };
        let first = blocks.partition_point(|block| end_of(block) <= range.start);
        for block in blocks[first..].iter().take_while(|block| block.offset < range.end) {
            let mut block = block.clone();
            block.replicas.iter_mut().for_each(|replica| replica.host.clear());
            map.blocks.push(block);
            if map.encoded_len() > limit {
                return None;
            }
        }
        Some(map).filter(|map| map.encoded_len() <= limit)
    }
}

const fn end_of(block: &v1::LocatedBlock) -> u64 {
    block.offset.saturating_add(block.length)
}

/// Opens the content of a handle. It tries the user's permissions, then the gateway's, and finally the block map in the
/// handle.
#[boxed(Sync)]
pub(super) async fn open(user: &Client, gateway: &Client, handle: &[u8]) -> Result<FileReader, Fault> {
    let malformed = |error| Fault::refused(Code::InvalidArgument, format!("the content handle is malformed: {error}"));
    let ContentHandle { inode, snapshot, pin, start, end, map } = ContentHandle::decode(handle).map_err(malformed)?;
    let inode = match snapshot {
        Some(snapshot) => user.0.metadata.snapshot_inodes().encode(snapshot, InodeId::new(inode))?,
        None => InodeId::new(inode),
    };
    let reader = |client: &Client, opened, from| {
        FileReader::from_page(client.clone(), &inode.into(), FirstPage { opened, from, flushed: end }, Some(pin))
    };
    // The namenode returns the open block only for a range with committed bytes.
    let from = start.min(pin.length.saturating_sub(1));
    let fault = match fetch_block_map(user, wire::inode(inode), from..end, true).await {
        Ok(opened) if pin.is_readable_in(&ContentPin::from_opened(&opened)) => return reader(user, opened, from),
        Ok(_) => Fault::Changed,
        Err(fault) if matches!(fault.code(), Code::Denied | Code::NotFound) => {
            match fetch_block_map(gateway, wire::inode(inode), from..end, true).await {
                // The user must not read data that was written after their access was revoked.
                Ok(opened) if pin.is_kept_in(&ContentPin::from_opened(&opened)) => {
                    return reader(gateway, opened, from);
                }
                Ok(_) | Err(_) => fault,
            }
        }
        Err(fault) => return Err(fault),
    };
    let mut map = map.ok_or(fault)?;
    map.attributes.iter_mut().for_each(|attributes| attributes.inode = inode.get());
    reader(user, map, start)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns content with extents at 100..200 and 300..400, located for the range 100..400.
    fn content() -> LocatedContent {
        let blocks = [100, 300].map(|offset| v1::LocatedBlock { offset, length: 100, ..Default::default() }).into();
        let map = v1::Opened { blocks, known_to: 400, changes: Some(3), rewrites: Some(1), ..Default::default() };
        LocatedContent { inode: InodeId::new(7), snapshot: None, map, known: 100..400 }
    }

    #[test]
    fn handle_omits_incomplete_or_oversized_map() {
        let extents = |range, limit| content().map_of(&range, limit).map(|map| map.blocks.len());
        assert_eq!([extents(100..400, 99), extents(200..300, 99), extents(250..301, 99)], [Some(2), Some(0), Some(1)]);
        assert_eq!([extents(99..400, 99), extents(100..401, 99), extents(100..400, 12)], [None; 3]);
    }

    #[test]
    fn handle_encoding_is_stable() {
        assert_eq!(hex::encode(content().handle(100..200, 99)), "08071a0408031001206428c80132091a041864206420c801");
    }
}
