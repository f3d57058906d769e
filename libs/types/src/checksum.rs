//! Chunk checksums. The writer computes them, every hop verifies and stores them, and every reader verifies them again.
//!
//! A block is divided into chunks of [`CHUNK`] bytes; the last may be shorter. The checksum *word* of a chunk is
//! `crc32(bytes) ^ mix(block, chunk number)`. Data from another block or offset therefore fails verification, and one
//! XOR recovers the plain CRC-32.
//!
//! Words are sent and stored as little-endian `u32`.

use crate::BlockId;

/// The number of bytes that one checksum covers.
pub const CHUNK: usize = 4096;

/// Returns the number of chunks in `bytes` bytes, including a partial last one.
pub const fn chunks_in(bytes: u64) -> u64 {
    bytes.div_ceil(CHUNK as u64)
}

/// A chunk that does not match its checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("chunk {chunk} of {block} does not match its checksum: stored {stored:08x}, computed {computed:08x}")]
pub struct Mismatch {
    pub block: BlockId,
    pub chunk: u64,
    pub stored: u32,
    pub computed: u32,
}

/// Returns the checksum word of one chunk, whose content `bytes` is at most [`CHUNK`] long.
pub fn word(block: BlockId, chunk: u64, bytes: &[u8]) -> u32 {
    debug_assert!(bytes.len() <= CHUNK, "a chunk holds at most {CHUNK} bytes");
    crc32fast::hash(bytes) ^ mix(block, chunk)
}

/// Appends the checksums of `data`, which starts at chunk `first_chunk` of `block`, to `checksums` as little-endian bytes.
pub fn append_words(block: BlockId, first_chunk: u64, data: &[u8], checksums: &mut Vec<u8>) {
    for (chunk, bytes) in (first_chunk..).zip(data.chunks(CHUNK)) {
        checksums.extend_from_slice(&word(block, chunk, bytes).to_le_bytes());
    }
}

/// Checks `data`, which starts at chunk `first_chunk` of `block`, against `checksums` (4 bytes per chunk, little-endian).
///
/// # Panics
/// If `checksums` does not have exactly one entry per chunk. Callers validate the frame first.
pub fn verify(block: BlockId, first_chunk: u64, data: &[u8], checksums: &[u8]) -> Result<(), Mismatch> {
    assert_eq!(checksums.len() as u64, 4 * chunks_in(data.len() as u64), "expected one checksum per chunk");
    for ((chunk, bytes), stored) in (first_chunk..).zip(data.chunks(CHUNK)).zip(checksums.as_chunks().0) {
        let stored = u32::from_le_bytes(*stored);
        let computed = word(block, chunk, bytes);
        if stored != computed {
            return Err(Mismatch { block, chunk, stored, computed });
        }
    }
    Ok(())
}

/// Hashes a block ID and a chunk number to 32 bits, by applying the SplitMix64 finalizer to each part in turn.
fn mix(block: BlockId, chunk: u64) -> u32 {
    let seed = scramble(block.inode().get()) ^ u64::from(block.number());
    let hash = scramble(scramble(seed) ^ chunk);
    (hash >> 32) as u32
}

const fn scramble(value: u64) -> u64 {
    let mut z = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InodeId;

    fn block(inode: u64, number: u32) -> BlockId {
        BlockId::new(InodeId::new(inode), number)
    }

    #[test]
    fn checksums_depend_on_block_and_offset() {
        let data = vec![7_u8; 3 * CHUNK + 5];
        let mut checksums = Vec::new();
        append_words(block(9, 0), 2, &data, &mut checksums);
        assert_eq!(verify(block(9, 0), 2, &data, &checksums), Ok(()));
        assert!(verify(block(9, 1), 2, &data, &checksums).is_err());
        assert!(verify(block(8, 0), 2, &data, &checksums).is_err());
        assert!(verify(block(9, 0), 3, &data, &checksums).is_err());
    }

    #[test]
    fn flipped_bit_is_detected_in_its_chunk() {
        let mut data = vec![0_u8; 2 * CHUNK];
        let mut checksums = Vec::new();
        append_words(block(1, 0), 0, &data, &mut checksums);
        data[CHUNK + 17] ^= 0x10;
        assert_eq!(verify(block(1, 0), 0, &data, &checksums).expect_err("must differ").chunk, 1);
    }

    /// Golden: stored replicas depend on these checksums never changing.
    #[test]
    fn checksums_are_stable() {
        assert_eq!(word(block(1, 0), 0, b"123456789") ^ mix(block(1, 0), 0), 0xcbf4_3926);
        assert_eq!(mix(block(1, 0), 0), GOLDEN_MIX);
    }

    const GOLDEN_MIX: u32 = 0xb18a_02f4;
}
