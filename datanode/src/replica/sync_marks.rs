//! Sync marks: the second sector of a replica's header. See `docs/formats/replica.md`.
//!
//! Extending a short chunk replaces its checksum, which is in another page than its data. A power cut can keep one and lose
//! the other. The marks preserve the checksum that the chunk had when it was synced.

use transfer::Extent;
use types::checksum::CHUNK;

const MAGIC: [u8; 8] = *b"AshlarSy";
const VERSION: u32 = 1;
const CRC: usize = SyncMarks::SIZE - 4;

/// The length and the last checksum of a replica at two consecutive syncs.
///
/// They are written before the later sync, so the sector covers the last completed sync whether or not the write survives.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SyncMarks {
    /// Durable already when the marks are written.
    pub(crate) previous: Extent,
    pub(crate) latest: Extent,
}

impl SyncMarks {
    /// The position of the marks in the file.
    pub(crate) const OFFSET: u64 = 512;
    /// Their encoded size, which is below that of a sector.
    pub(crate) const SIZE: usize = 40;

    /// Returns the marks that end inside a chunk. A complete chunk is never rewritten, and needs none.
    pub(crate) fn short_chunks(self) -> impl Iterator<Item = Extent> {
        [self.previous, self.latest].into_iter().filter(|mark| mark.partial.is_some())
    }

    pub(crate) fn encode(self) -> [u8; Self::SIZE] {
        let mut bytes = [0; Self::SIZE];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&VERSION.to_le_bytes());
        for (at, mark) in [(12, self.previous), (24, self.latest)] {
            bytes[at..at + 8].copy_from_slice(&mark.length.to_le_bytes());
            bytes[at + 8..at + 12].copy_from_slice(&mark.partial.unwrap_or(0).to_le_bytes());
        }
        let crc = crc32fast::hash(&bytes[..CRC]);
        bytes[CRC..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Returns `None` for anything but valid marks, such as the zeros of a replica that was never synced.
    pub(crate) fn decode(bytes: &[u8; Self::SIZE]) -> Option<Self> {
        let u32_at = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
        let mark_at = |at: usize| {
            let length = u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
            Extent { length, partial: (!length.is_multiple_of(CHUNK as u64)).then(|| u32_at(at + 8)) }
        };
        let is_valid = bytes[..8] == MAGIC && u32_at(8) == VERSION && u32_at(CRC) == crc32fast::hash(&bytes[..CRC]);
        is_valid.then(|| Self { previous: mark_at(12), latest: mark_at(24) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKS: SyncMarks = SyncMarks {
        previous: Extent { length: 4096, partial: None },
        latest: Extent { length: 4101, partial: Some(0x0a0b_0c0d) },
    };

    /// Golden: replicas on disks are read by later versions.
    #[test]
    fn encoding_is_stable() {
        let hex: String = MARKS.encode().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "4173686c617253790100000000100000000000000000000005100000000000000d0c0b0a3d839013");
        assert_eq!(SyncMarks::decode(&MARKS.encode()), Some(MARKS));
    }

    #[test]
    fn zeros_and_damaged_marks_are_ignored() {
        assert_eq!(SyncMarks::decode(&[0; SyncMarks::SIZE]), None);
        for bit in 0..8 * SyncMarks::SIZE {
            let mut bytes = MARKS.encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(SyncMarks::decode(&bytes), None, "bit {bit}");
        }
    }
}
