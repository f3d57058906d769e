//! The header of a replica: its first 4 KiB. See `docs/formats/replica.md`.

use types::checksum::CHUNK;
use types::{BlockId, ByteSize, ClusterId, GenStamp, InodeId};

/// The size of the header in bytes. It is one page, so that the rest of the file is page aligned.
pub(crate) const HEADER: usize = 4096;
/// The size of the part that holds the fields. It fits in a sector, which a disk writes atomically, so a power cut
/// during a rewrite leaves either the old header or the new one.
const SECTOR: usize = 512;
const CRC: usize = SECTOR - 4;

const MAGIC: [u8; 8] = *b"AshlarRp";
const VERSION: u32 = 1;

/// Whether a replica is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplicaFileState {
    /// The replica is being written, and its length follows from the size of the file.
    Writing,
    Final {
        length: ByteSize,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplicaHeader {
    pub(crate) cluster: ClusterId,
    pub(crate) block: BlockId,
    pub(crate) generation: GenStamp,
    /// The maximum length of the block, which determines the size of the checksum table.
    pub(crate) max_length: ByteSize,
    pub(crate) state: ReplicaFileState,
}

/// The reason why the header of a replica cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HeaderError {
    #[error("the file is not a replica: it does not begin with the magic bytes")]
    Magic,
    #[error("the header checksum does not match")]
    Checksum,
    #[error("the replica has format version {found}, but this program reads {VERSION}: run a later version")]
    Version { found: u32 },
    #[error("the chunk size is {found}; this software reads {CHUNK}")]
    ChunkSize { found: u32 },
    #[error("the header field {field} is out of range")]
    Range { field: &'static str },
}

impl ReplicaHeader {
    pub(crate) fn encode(&self) -> [u8; HEADER] {
        let mut bytes = [0; HEADER];
        let mut put = |offset: usize, value: &[u8]| bytes[offset..offset + value.len()].copy_from_slice(value);
        put(0, &MAGIC);
        put(8, &VERSION.to_le_bytes());
        put(12, &(CHUNK as u32).to_le_bytes());
        put(16, self.cluster.as_bytes());
        put(32, &self.block.inode().get().to_le_bytes());
        put(40, &self.block.number().to_le_bytes());
        // Bytes 44..48 are reserved for an index in an erasure-coded group, and are zero.
        put(48, &self.generation.get().to_le_bytes());
        put(56, &self.max_length.get().to_le_bytes());
        let (state, length) = match self.state {
            ReplicaFileState::Writing => (1, 0),
            ReplicaFileState::Final { length } => (2, length.get()),
        };
        put(64, &u64::to_le_bytes(state));
        put(72, &length.to_le_bytes());
        let crc = crc32fast::hash(&bytes[..CRC]);
        bytes[CRC..SECTOR].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the first [`ReplicaHeader::READ`] bytes of a file.
    pub(crate) fn decode(bytes: &[u8; Self::READ]) -> Result<Self, HeaderError> {
        let u32_at = |offset: usize| u32::from_le_bytes(bytes[offset..offset + 4].try_into().expect("four bytes"));
        let u64_at = |offset: usize| u64::from_le_bytes(bytes[offset..offset + 8].try_into().expect("eight bytes"));
        if bytes[..8] != MAGIC {
            return Err(HeaderError::Magic);
        }
        if u32_at(CRC) != crc32fast::hash(&bytes[..CRC]) {
            return Err(HeaderError::Checksum);
        }
        if u32_at(8) != VERSION {
            return Err(HeaderError::Version { found: u32_at(8) });
        }
        if u32_at(12) as usize != CHUNK {
            return Err(HeaderError::ChunkSize { found: u32_at(12) });
        }
        let max_length = ByteSize::new(u64_at(56));
        if max_length > transfer::message::MAX_BLOCK {
            return Err(HeaderError::Range { field: "max_length" });
        }
        if u32_at(44) != 0 {
            return Err(HeaderError::Range { field: "index" });
        }
        let state = match u64_at(64) {
            1 => ReplicaFileState::Writing,
            2 if u64_at(72) <= max_length.get() => ReplicaFileState::Final { length: ByteSize::new(u64_at(72)) },
            2 => return Err(HeaderError::Range { field: "length" }),
            _ => return Err(HeaderError::Range { field: "state" }),
        };
        Ok(Self {
            cluster: ClusterId::from_bytes(bytes[16..32].try_into().expect("16 bytes")),
            block: BlockId::new(InodeId::new(u64_at(32)), u32_at(40)),
            generation: GenStamp::new(u64_at(48)),
            max_length,
            state,
        })
    }

    /// The number of bytes that [`ReplicaHeader::decode`] needs.
    pub(crate) const READ: usize = SECTOR;
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn header() -> ReplicaHeader {
        ReplicaHeader {
            cluster: ClusterId::from_bytes(*b"0123456789abcdef"),
            block: BlockId::new(InodeId::new(0x0102_0304), 5),
            generation: GenStamp::new(6),
            max_length: ByteSize::mib(128),
            state: ReplicaFileState::Final { length: ByteSize::new(12345) },
        }
    }

    fn first_sector(bytes: &[u8; HEADER]) -> [u8; ReplicaHeader::READ] {
        *bytes.first_chunk().expect("the header spans a full sector")
    }

    /// Later versions must be able to read these golden bytes.
    #[test]
    fn headers_are_stable() {
        let bytes = header().encode();
        let hex: String = bytes[..80].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex,
            "4173686c6172527001000000001000003031323334353637383961626364656604030201000000000500000000000000\
             0600000000000000000000080000000002000000000000003930000000000000"
        );
        assert!(bytes[80..CRC].iter().chain(&bytes[SECTOR..]).all(|byte| *byte == 0));
        assert_eq!(bytes[CRC..SECTOR], GOLDEN_CRC);
        assert_eq!(ReplicaHeader::decode(&first_sector(&bytes)), Ok(header()));
    }

    const GOLDEN_CRC: [u8; 4] = [91, 155, 56, 18];

    #[test]
    fn every_flipped_bit_is_detected() {
        let bytes = first_sector(&header().encode());
        for bit in 0..8 * bytes.len() {
            let mut corrupt_bytes = bytes;
            corrupt_bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(ReplicaHeader::decode(&corrupt_bytes).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn out_of_range_field_is_rejected_by_name() {
        let decode_with = |offset: usize, value: u64| {
            let mut bytes = first_sector(&header().encode());
            bytes[offset..offset + 8].copy_from_slice(&value.to_le_bytes());
            let crc = crc32fast::hash(&bytes[..CRC]);
            bytes[CRC..SECTOR].copy_from_slice(&crc.to_le_bytes());
            ReplicaHeader::decode(&bytes)
        };
        assert_eq!(decode_with(56, u64::MAX), Err(HeaderError::Range { field: "max_length" }));
        assert_eq!(decode_with(64, 3), Err(HeaderError::Range { field: "state" }));
        assert_eq!(decode_with(72, u64::MAX), Err(HeaderError::Range { field: "length" }));
        assert_eq!(decode_with(8, 2 | (4096 << 32)), Err(HeaderError::Version { found: 2 }));
        assert_eq!(decode_with(8, 1 | (512 << 32)), Err(HeaderError::ChunkSize { found: 512 }));
    }

    proptest! {
        #[test]
        fn random_bytes_are_rejected_without_panic(bytes in proptest::collection::vec(any::<u8>(), ReplicaHeader::READ)) {
            let bytes: [u8; ReplicaHeader::READ] = bytes.try_into().expect("the length is fixed");
            prop_assert!(ReplicaHeader::decode(&bytes).is_err());
        }
    }
}
