//! Deterministic content that can be generated at any offset, so that tests can verify gigabytes without storing them.

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::FileReader;

/// An infinite pseudorandom byte sequence, determined by its seed. All its chunks differ.
#[derive(Debug, Clone, Copy)]
pub struct Pattern(pub u64);

impl Pattern {
    /// Returns `length` bytes at `offset`. Panics unless `offset` is a multiple of 8.
    pub fn bytes(self, offset: u64, length: usize) -> Bytes {
        assert!(offset.is_multiple_of(8), "the offset must be a multiple of 8");
        let mut out = vec![0; length.next_multiple_of(8)];
        // Avoid iterators, which are too slow in debug builds to generate gigabytes.
        let words = out.as_chunks_mut::<8>().0;
        let mut index = 0;
        while index < words.len() {
            words[index] = self.word(offset / 8 + index as u64).to_le_bytes();
            index += 1;
        }
        out.truncate(length);
        out.into()
    }

    /// Returns one 8-byte word: the SplitMix64 finalizer of its index and the seed.
    fn word(self, index: u64) -> u64 {
        let mut z = index.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(self.0);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// Reads the whole file and compares every byte.
pub async fn check_content(reader: &mut FileReader, pattern: Pattern, length: u64) -> Result<()> {
    ensure!(reader.attributes().length.get() == length, "unexpected length {}", reader.attributes().length);
    let mut offset: u64 = 0;
    // A chunk may end within a word of the pattern, so the remainder is carried over to the next chunk.
    let mut buffer: Vec<u8> = Vec::new();
    while let Some(chunk) = reader.next_chunk().await? {
        buffer.extend_from_slice(&chunk);
        let is_last = offset + buffer.len() as u64 == length;
        let count = if is_last { buffer.len() } else { buffer.len() / 8 * 8 };
        ensure!(buffer[..count] == pattern.bytes(offset, count), "bytes differ in {offset}..{}", offset + count as u64);
        offset += count as u64;
        buffer.drain(..count);
    }
    ensure!(offset == length && buffer.is_empty(), "the file ended after {offset} of {length} bytes");
    Ok(())
}
