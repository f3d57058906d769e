//! The layout of a replica's file, and of the directories of a volume.

use std::path::{Path, PathBuf};

use types::checksum::{CHUNK, chunks_in};
use types::inventory::Bucket;
use types::{BlockId, ByteSize, GenStamp, InodeId};

use super::header::HEADER;

pub(crate) const PAGE: u64 = 4096;

/// The offsets of the checksum table and of the data in a file. They follow from the maximum length of the block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplicaLayout {
    checksums: u64,
    data: u64,
}

impl ReplicaLayout {
    /// The layout of a record in a container, whose checksums share a page with its header.
    pub(crate) const RECORD: Self = Self { checksums: 1024, data: PAGE };

    pub(crate) fn new(max_length: ByteSize) -> Self {
        let table = (4 * chunks_in(max_length.get())).next_multiple_of(PAGE);
        Self { checksums: HEADER as u64, data: HEADER as u64 + table }
    }

    /// Returns the file position of the byte at `offset` of the block. Offset 0 is page aligned.
    pub(crate) const fn data(self, offset: u64) -> u64 {
        self.data + offset
    }

    /// Returns the file position of the checksum of the chunk that contains `offset`.
    pub(crate) const fn checksum_offset(self, offset: u64) -> u64 {
        self.checksums + 4 * (offset / CHUNK as u64)
    }

    /// Returns the number of data bytes in a file of `size` bytes.
    pub(crate) const fn length(self, size: u64) -> u64 {
        size.saturating_sub(self.data)
    }
}

/// The directory of replicas that are being written.
pub(crate) const WRITING: &str = "writing";
/// The directory of complete replicas, which has two levels of subdirectories.
pub(crate) const FINAL: &str = "final";
/// The directory of the files that small replicas share.
pub(crate) const CONTAINERS: &str = "containers";

/// Returns the file name of a replica: its inode, block number and generation in hexadecimal.
pub(crate) fn file_name(block: BlockId, generation: GenStamp) -> String {
    format!("{:016x}-{:08x}-{:016x}", block.inode().get(), block.number(), generation.get())
}

/// Parses the file name of a replica. Returns `None` for any other name.
pub(crate) fn parse_name(name: &str) -> Option<(BlockId, GenStamp)> {
    let hex = |text: &str, digits: usize| {
        let is_valid = text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        is_valid.then(|| u64::from_str_radix(text, 16).ok()).flatten()
    };
    let mut parts = name.split('-');
    let inode = parts.next()?;
    let number = parts.next()?;
    let generation = parts.next()?;
    if parts.next().is_some() {
        return None;
    }
    let block = BlockId::new(InodeId::new(hex(inode, 16)?), u32::try_from(hex(number, 8)?).ok()?);
    Some((block, GenStamp::new(hex(generation, 16)?)))
}

/// Returns the directory for the complete replicas of a block. Adjacent inodes share one, so that files that are
/// written together share a directory sync.
pub(crate) fn final_directory(root: &Path, block: BlockId) -> PathBuf {
    directory_path(root, Bucket::directory_of(block))
}

/// Returns the path of one of the 65,536 directories of complete replicas.
pub(crate) fn directory_path(root: &Path, directory: u64) -> PathBuf {
    root.join(FINAL).join(format!("{:02x}", (directory >> 8) & 0xff)).join(format!("{:02x}", directory & 0xff))
}

pub(crate) fn final_path(root: &Path, block: BlockId, generation: GenStamp) -> PathBuf {
    final_directory(root, block).join(file_name(block, generation))
}

pub(crate) fn writing_path(root: &Path, block: BlockId, generation: GenStamp) -> PathBuf {
    root.join(WRITING).join(file_name(block, generation))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block() -> BlockId {
        BlockId::new(InodeId::new(0x12_3456), 0x10)
    }

    /// Later versions must use the same offsets and paths.
    #[test]
    fn offsets_and_paths_are_stable() {
        let layout = ReplicaLayout::new(ByteSize::mib(128));
        assert_eq!(layout.data(0), 4096 + 131_072);
        assert_eq!(layout.checksum_offset(8191), 4100);
        assert_eq!(ReplicaLayout::new(ByteSize::new(1)).data(5), 8192 + 5);
        let path = final_path(Path::new("/v"), block(), GenStamp::new(3));
        assert_eq!(path, Path::new("/v/final/12/34/0000000000123456-00000010-0000000000000003"));
        let path = writing_path(Path::new("/v"), block(), GenStamp::new(3));
        assert_eq!(path, Path::new("/v/writing/0000000000123456-00000010-0000000000000003"));
    }

    #[test]
    fn only_replica_names_parse() {
        let name = file_name(block(), GenStamp::new(u64::MAX));
        assert_eq!(parse_name(&name), Some((block(), GenStamp::new(u64::MAX))));
        for name in ["", "lost+found", "0-0-0", "..", &name[1..], &format!("{name}-0"), &name.to_uppercase()] {
            assert_eq!(parse_name(name), None, "{name}");
        }
    }
}
