//! The checksums of packets and blocks.

use crc_fast::{CrcAlgorithm, Digest};
use md5::{Digest as _, Md5};

use super::messages::{BlockChecksumType, ChecksumType};

/// The chunk length of the checksum of a block, which is the default of HDFS.
pub(crate) const BLOCK_CHUNK: usize = 512;

/// Returns the big-endian checksum of each chunk.
pub(crate) fn of_chunks(kind: ChecksumType, chunk: usize, data: &[u8]) -> impl Iterator<Item = [u8; 4]> {
    let (crc, data): (fn(&[u8]) -> u32, _) = match kind {
        ChecksumType::None => (crc_fast::crc32_iscsi, &data[..0]),
        ChecksumType::Crc32 => (crc_fast::crc32_iso_hdlc, data),
        ChecksumType::Crc32c => (crc_fast::crc32_iscsi, data),
    };
    data.chunks(chunk).map(move |chunk| crc(chunk).to_be_bytes())
}

/// Computes the checksum of a block as a DataNode with the default settings does.
pub(crate) struct BlockDigest {
    md5: Option<Md5>,
    /// The CRC of the current chunk, or of the whole block if `md5` is `None`.
    crc: Digest,
    in_chunk: usize,
}

impl BlockDigest {
    pub(crate) fn new(kind: BlockChecksumType) -> Self {
        let md5 = (kind == BlockChecksumType::Md5OfCrcs).then(Md5::new);
        Self { md5, crc: Digest::new(CrcAlgorithm::Crc32Iscsi), in_chunk: 0 }
    }

    pub(crate) fn update(&mut self, mut data: &[u8]) {
        let Some(md5) = &mut self.md5 else { return self.crc.update(data) };
        while !data.is_empty() {
            let (part, rest) = data.split_at(data.len().min(BLOCK_CHUNK - self.in_chunk));
            self.crc.update(part);
            (self.in_chunk, data) = ((self.in_chunk + part.len()) % BLOCK_CHUNK, rest);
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
        let crcs: Vec<u8> = of_chunks(ChecksumType::Crc32c, BLOCK_CHUNK, &data).flatten().collect();
        for piece in [1, 511, 512, 700, 2000] {
            let mut digest = BlockDigest::new(BlockChecksumType::Md5OfCrcs);
            data.chunks(piece).for_each(|piece| digest.update(piece));
            assert_eq!(digest.finish(), Md5::digest(&crcs).to_vec());
        }
    }
}
