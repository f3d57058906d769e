//! The bytes that programs write. They depend on the write and on the offset, so a read shows where each byte came from.

use std::ops::Range;

/// Returns the bytes that the write `id` has for a range of a file. None is zero, which is left to holes, and any eight
/// of them are unique in practice.
pub(crate) fn bytes(id: u32, range: Range<u64>) -> Vec<u8> {
    let words = (range.start / 8..range.end.div_ceil(8)).map(|index| word(id, index).to_le_bytes());
    words.collect::<Vec<_>>().as_flattened()[(range.start % 8) as usize..][..(range.end - range.start) as usize]
        .to_vec()
}

const fn word(id: u32, index: u64) -> u64 {
    /// An odd number without a pattern: 2^64 divided by the golden ratio.
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    let product = ((id as u64) << 32 | index).wrapping_add(1).wrapping_mul(FACTOR);
    let product = (product ^ product >> 32).wrapping_mul(FACTOR);
    product ^ product >> 29 | 0x0101_0101_0101_0101
}

/// Returns a record for a log. Its first byte is not zero, so that it stands out from a hole.
pub(crate) fn record(id: u32, length: u32) -> Vec<u8> {
    [&[1][..], &id.to_le_bytes(), &length.to_le_bytes(), &bytes(id, 0..length.into())].concat()
}

/// Returns the id and the size of the intact record with which `log` begins.
pub(crate) fn parse_record(log: &[u8]) -> Option<(u32, usize)> {
    let number = |at: usize| Some(u32::from_le_bytes(*log.get(at..)?.first_chunk()?));
    let (id, length) = (number(1)?, number(5)?);
    let expected = (length as usize <= log.len()).then(|| record(id, length))?;
    log.starts_with(&expected).then_some((id, expected.len()))
}
