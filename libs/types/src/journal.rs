//! The format and the limits of a write journal. See `docs/formats/journal.md`.
//!
//! A journal is a block that starts with [`PREAMBLE`], followed by records: a [`RecordHeader`] and the bytes of one range of a file.
//! The chunk checksums of the block protect both.

use crate::{ByteSize, MAX_FILE, Timestamp};

/// The first bytes of a journal. The last one is the version of the format.
pub const PREAMBLE: [u8; 8] = *b"AshlarJ\x01";
/// The maximum length of a journal, unless the block size of its file is smaller.
pub const MAX_LENGTH: ByteSize = ByteSize::mib(64);
/// The maximum number of data bytes in one record.
pub const MAX_RECORD: u32 = 256 << 10;
/// The maximum number of records after the checkpoint. They are replayed in a single command.
pub const MAX_UNCOMMITTED: usize = 1024;
/// The maximum number of open journals per session.
pub const MAX_PER_SESSION: usize = 64;

const MAGIC: [u8; 4] = *b"JRec";

/// The range of a file whose bytes follow in the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordHeader {
    pub offset: u64,
    /// The number of data bytes, from 1 to [`MAX_RECORD`].
    pub length: u32,
    /// The modification time of the file after the write.
    pub mtime: Timestamp,
}

impl RecordHeader {
    /// The encoded size.
    pub const SIZE: usize = 24;

    pub fn encode(self) -> [u8; Self::SIZE] {
        let mut bytes = [0; Self::SIZE];
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[4..8].copy_from_slice(&self.length.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.offset.to_le_bytes());
        bytes[16..].copy_from_slice(&self.mtime.signed_nanos().to_le_bytes());
        bytes
    }

    /// Returns `None` unless the bytes are the header of a valid range.
    pub fn decode(bytes: &[u8; Self::SIZE]) -> Option<Self> {
        let rest = bytes.strip_prefix(&MAGIC)?;
        let (length, rest) = rest.split_first_chunk()?;
        let (offset, mtime) = rest.split_first_chunk()?;
        let offset = u64::from_le_bytes(*offset);
        let length = u32::from_le_bytes(*length);
        let mtime = Timestamp::from_signed_nanos(i64::from_le_bytes(*mtime.first_chunk()?));
        is_valid_range(offset, length).then_some(Self { offset, length, mtime })
    }
}

/// Returns whether a record may hold this range of a file.
pub fn is_valid_range(offset: u64, length: u32) -> bool {
    (1..=MAX_RECORD).contains(&length) && offset.checked_add(length.into()).is_some_and(|end| end <= MAX_FILE.get())
}

/// Returns the whole records between `checkpoint` and `length`, up to the first invalid one and at most [`MAX_UNCOMMITTED`].
///
/// `read` returns the bytes at a position of the journal.
pub fn records<E>(
    checkpoint: u64,
    length: u64,
    mut read: impl FnMut(u64) -> Result<[u8; RecordHeader::SIZE], E>,
) -> Result<Vec<RecordHeader>, E> {
    let mut headers = Vec::new();
    let mut position = checkpoint;
    while headers.len() < MAX_UNCOMMITTED
        && let Some(remaining) = length.checked_sub(position.saturating_add(RecordHeader::SIZE as u64))
        && let Some(header) = RecordHeader::decode(&read(position)?)
        && u64::from(header.length) <= remaining
    {
        position += RecordHeader::SIZE as u64 + u64::from(header.length);
        headers.push(header);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(journal: &[u8], checkpoint: u64) -> Vec<RecordHeader> {
        let read = |position: u64| journal[position as usize..].first_chunk().copied().ok_or(position);
        records(checkpoint, journal.len() as u64, read).expect("no read goes past the end")
    }

    fn record(offset: u64, length: u32) -> Vec<u8> {
        let header = RecordHeader { offset, length, mtime: Timestamp::from_nanos(9) };
        [&header.encode()[..], &vec![7; length as usize]].concat()
    }

    /// Golden: a journal on disk is replayed by later versions.
    #[test]
    fn encoding_is_stable() {
        let journal = [&PREAMBLE[..], &record(258, 3)].concat();
        let hex: String = journal.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "4173686c61724a014a5265630300000002010000000000000900000000000000070707");
    }

    #[test]
    fn torn_record_is_ignored() {
        let journal = [record(0, 5), record(9, 2)].concat();
        for length in 0..=journal.len() {
            let complete = usize::from(length >= RecordHeader::SIZE + 5) + usize::from(length == journal.len());
            assert_eq!(parse(&journal[..length], 0).len(), complete, "{length} bytes");
        }
    }

    #[test]
    fn parsing_stops_at_the_limits() {
        for invalid in [record(0, 0), record(0, MAX_RECORD + 1), record(MAX_FILE.get(), 1), record(u64::MAX, 1)] {
            assert_eq!(parse(&[record(0, 1), invalid, record(0, 1)].concat(), 0).len(), 1);
        }
        assert_eq!(parse(&record(0, 1).repeat(MAX_UNCOMMITTED + 1), 0).len(), MAX_UNCOMMITTED);
        assert_eq!(parse(&record(0, 1), u64::MAX), []);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_yield_only_records_that_fit(tail in prop::collection::vec(0_u8..2, 0..80), checkpoint in 0_u64..4) {
            let journal = [&MAGIC[..], &tail].concat();
            let used: usize = parse(&journal, checkpoint).iter().map(|record| RecordHeader::SIZE + record.length as usize).sum();
            prop_assert!(used <= journal.len());
        }
    }
}
