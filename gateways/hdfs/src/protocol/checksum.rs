//! The checksums of packets and blocks.

use std::fmt;

use crc_fast::{CrcAlgorithm, Digest};
use md5::{Digest as _, Md5};

use super::messages::{BlockChecksumType, ChecksumType};

/// The longest chunk of a [`ChecksumFormat`], which is that of the longest packet.
const MAX_CHUNK: u32 = 16 << 20;

/// The checksums with which a client has written a file. HDFS derives the checksums of blocks and files from them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChecksumFormat {
    pub(crate) kind: ChecksumType,
    /// The number of bytes that one checksum covers.
    pub(crate) chunk: u32,
}

impl ChecksumFormat {
    /// The default of HDFS.
    pub(crate) const DEFAULT: Self = Self { kind: ChecksumType::Crc32c, chunk: 512 };

    /// Returns a format, unless it has no checksums or its chunk is out of range.
    pub(crate) fn new(kind: ChecksumType, chunk: u32) -> Option<Self> {
        (kind != ChecksumType::None && (1..=MAX_CHUNK).contains(&chunk)).then_some(Self { kind, chunk })
    }

    /// Parses the form `CRC32 512`, in which a format is displayed.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let (name, chunk) = str::from_utf8(text).ok()?.split_once(' ')?;
        Self::new(ChecksumType::from_str_name(&format!("CHECKSUM_TYPE_{name}"))?, chunk.parse().ok()?)
    }

    /// Returns Hadoop's name of the algorithm.
    pub(crate) fn algorithm(self) -> &'static str {
        self.kind.as_str_name().trim_start_matches("CHECKSUM_TYPE_")
    }
}

impl fmt::Display for ChecksumFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.algorithm(), self.chunk)
    }
}

/// Returns the big-endian checksum of each chunk.
pub(crate) fn of_chunks(kind: ChecksumType, chunk: usize, data: &[u8]) -> impl Iterator<Item = [u8; 4]> {
    let (crc, data): (fn(&[u8]) -> u32, _) = match kind {
        ChecksumType::None => (crc_fast::crc32_iscsi, &data[..0]),
        ChecksumType::Crc32 => (crc_fast::crc32_iso_hdlc, data),
        ChecksumType::Crc32c => (crc_fast::crc32_iscsi, data),
    };
    data.chunks(chunk).map(move |chunk| crc(chunk).to_be_bytes())
}

/// Computes the checksum of a block as a DataNode does.
pub(crate) struct BlockDigest {
    md5: Option<Md5>,
    /// The CRC of the current chunk, or of the whole block if `md5` is `None`.
    crc: Digest,
    chunk: usize,
    in_chunk: usize,
}

impl BlockDigest {
    pub(crate) fn new(kind: BlockChecksumType, format: ChecksumFormat) -> Self {
        let md5 = (kind == BlockChecksumType::Md5OfCrcs).then(Md5::new);
        let algorithm =
            if format.kind == ChecksumType::Crc32 { CrcAlgorithm::Crc32IsoHdlc } else { CrcAlgorithm::Crc32Iscsi };
        Self { md5, crc: Digest::new(algorithm), chunk: format.chunk as usize, in_chunk: 0 }
    }

    pub(crate) fn update(&mut self, mut data: &[u8]) {
        let Some(md5) = &mut self.md5 else { return self.crc.update(data) };
        while !data.is_empty() {
            let (part, rest) = data.split_at(data.len().min(self.chunk - self.in_chunk));
            self.crc.update(part);
            (self.in_chunk, data) = ((self.in_chunk + part.len()) % self.chunk, rest);
            if self.in_chunk == 0 {
                md5.update((self.crc.finalize_reset() as u32).to_be_bytes());
            }
        }
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        let crc = (self.crc.finalize() as u32).to_be_bytes();
        match self.md5 {
            Some(md5) if self.in_chunk > 0 => md5.chain_update(crc).finalize().to_vec(),
            Some(md5) => md5.finalize().to_vec(),
            None => crc.to_vec(),
        }
    }
}

/// Returns the checksum of a file from the checksums of its blocks. Hadoop's client hashes its whole buffer, which
/// doubles from 32 bytes.
pub(crate) fn of_file(mut block_checksums: Vec<u8>) -> [u8; 16] {
    block_checksums.resize(block_checksums.len().next_power_of_two().max(32), 0);
    Md5::digest(block_checksums).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_checksums_match_the_check_values() {
        let checksums = |kind| of_chunks(kind, 9, b"123456789").map(u32::from_be_bytes).collect::<Vec<_>>();
        assert_eq!(checksums(ChecksumType::Crc32), [0xcbf4_3926]);
        assert_eq!(checksums(ChecksumType::Crc32c), [0xe306_9283]);
        assert!(checksums(ChecksumType::None).is_empty());
    }

    #[test]
    fn block_digest_is_independent_of_the_pieces() {
        let data: Vec<u8> = (0..2000_u32).map(|index| (index * 7) as u8).collect();
        for format in [ChecksumFormat::DEFAULT, ChecksumFormat { kind: ChecksumType::Crc32, chunk: 1024 }] {
            let crcs: Vec<u8> = of_chunks(format.kind, format.chunk as usize, &data).flatten().collect();
            for piece in [1, 511, 512, 700, 2000] {
                let mut digest = BlockDigest::new(BlockChecksumType::Md5OfCrcs, format);
                data.chunks(piece).for_each(|piece| digest.update(piece));
                assert_eq!(digest.finish(), Md5::digest(&crcs).to_vec());
            }
        }
    }

    #[test]
    fn format_is_parsed_within_its_limits() {
        for text in ["CRC32 1", "CRC32C 16777216"] {
            assert_eq!(ChecksumFormat::parse(text.as_bytes()).map(|format| format.to_string()).as_deref(), Some(text));
        }
        for text in [&b""[..], b"CRC32", b"CRC32 0", b"CRC32 16777217", b"NONE 512", b"MD5 512", b"\xff 1"] {
            assert_eq!(ChecksumFormat::parse(text), None, "{text:?}");
        }
    }
}
