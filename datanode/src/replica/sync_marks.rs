//! Sync marks: the second sector of a replica's header. See `docs/formats/replica.md`.
//!
//! Extending a short chunk replaces its checksum, which is in another page than its data. A power cut can keep one and lose
//! the other. The marks preserve the checksum that the chunk had when it was synced.

use transfer::Extent;
use types::checksum::CHUNK;

const MAGIC: [u8; 8] = *b"AshlarSy";
/// The offset after the two marks. The CRC follows in version 1, the digest and the CRC in version 2.
const MARKS_END: usize = 36;

/// The length and the last checksum of a replica at two consecutive syncs.
///
/// They are written before the later sync, so the sector covers the last completed sync whether or not the write survives.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SyncMarks {
    /// The extent at the previous sync, which is durable when the marks are written.
    pub(crate) previous: Extent,
    pub(crate) latest: Extent,
    /// The CRC-32 of the bytes between the two marks, if the file may have zeros after its data.
    pub(crate) digest: Option<u32>,
}

impl SyncMarks {
    /// The position of the marks in the file.
    pub(crate) const OFFSET: u64 = 512;
    /// The maximum encoded size in bytes, which is less than a sector.
    pub(crate) const SIZE: usize = 44;

    /// Returns the marks that end inside a chunk. A complete chunk is never rewritten, and needs none.
    pub(crate) fn short_chunks(self) -> impl Iterator<Item = Extent> {
        [self.previous, self.latest].into_iter().filter(|mark| mark.partial.is_some())
    }

    /// Returns whether recovery depends on the marks. Otherwise a sync does not dirty the header.
    pub(crate) fn are_needed(self) -> bool {
        self.digest.is_some() || self.short_chunks().next().is_some()
    }

    pub(crate) fn encode(self) -> [u8; Self::SIZE] {
        let mut bytes = [0; Self::SIZE];
        bytes[..8].copy_from_slice(&MAGIC);
        let (version, end) = if self.digest.is_some() { (2_u32, MARKS_END + 4) } else { (1, MARKS_END) };
        bytes[8..12].copy_from_slice(&version.to_le_bytes());
        for (offset, mark) in [(12, self.previous), (24, self.latest)] {
            bytes[offset..offset + 8].copy_from_slice(&mark.length.to_le_bytes());
            bytes[offset + 8..offset + 12].copy_from_slice(&mark.partial.unwrap_or(0).to_le_bytes());
        }
        if let Some(digest) = self.digest {
            bytes[MARKS_END..end].copy_from_slice(&digest.to_le_bytes());
        }
        let crc = crc32fast::hash(&bytes[..end]);
        bytes[end..end + 4].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Returns `None` for anything but valid marks, such as the zeros of a replica that was never synced.
    pub(crate) fn decode(bytes: &[u8; Self::SIZE]) -> Option<Self> {
        let u32_at = |offset: usize| u32::from_le_bytes(bytes[offset..offset + 4].try_into().expect("four bytes"));
        let mark_at = |offset: usize| {
            let length = u64::from_le_bytes(bytes[offset..offset + 8].try_into().expect("eight bytes"));
            Extent { length, partial: (!length.is_multiple_of(CHUNK as u64)).then(|| u32_at(offset + 8)) }
        };
        let (digest, end) = match u32_at(8) {
            1 => (None, MARKS_END),
            2 => (Some(u32_at(MARKS_END)), MARKS_END + 4),
            _ => return None,
        };
        let is_valid = bytes[..8] == MAGIC && u32_at(end) == crc32fast::hash(&bytes[..end]);
        is_valid.then(|| Self { previous: mark_at(12), latest: mark_at(24), digest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKS: SyncMarks = SyncMarks {
        previous: Extent { length: 4096, partial: None },
        latest: Extent { length: 4101, partial: Some(0x0a0b_0c0d) },
        digest: None,
    };
    const WITH_DIGEST: SyncMarks = SyncMarks { digest: Some(0x0102_0304), ..MARKS };

    /// Later versions must be able to read these golden bytes.
    #[test]
    fn encoding_is_stable() {
        for (marks, golden) in [
            (MARKS, "4173686c617253790100000000100000000000000000000005100000000000000d0c0b0a3d83901300000000"),
            (WITH_DIGEST, "4173686c617253790200000000100000000000000000000005100000000000000d0c0b0a04030201d8e28334"),
        ] {
            let hex: String = marks.encode().iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(hex, golden);
            assert_eq!(SyncMarks::decode(&marks.encode()), Some(marks));
        }
    }

    #[test]
    fn zeros_and_damaged_marks_are_ignored() {
        assert_eq!(SyncMarks::decode(&[0; SyncMarks::SIZE]), None);
        for (marks, size) in [(MARKS, MARKS_END + 4), (WITH_DIGEST, SyncMarks::SIZE)] {
            for bit in 0..8 * size {
                let mut bytes = marks.encode();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(SyncMarks::decode(&bytes), None, "bit {bit}");
            }
        }
    }
}
