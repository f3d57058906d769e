//! The format of a container, the file that small replicas share, and of its index.

use std::ops::Range;

use bytes::{Buf as _, BufMut as _};
use types::checksum::chunks_in;
use types::inventory::Stored;
use types::{BlockId, ByteSize, GenStamp, InodeId};

pub(crate) use super::layout::PAGE;
use super::{HeaderError, ReplicaFileState, ReplicaHeader, ReplicaLayout};

/// The maximum length of a replica in a container, in bytes.
pub(crate) const MAX_REPLICA: u64 = 256 << 10;
/// The maximum size of a container in bytes. After a crash, the newest one is read in full.
pub(crate) const MAX_CONTAINER: u64 = 64 << 20;
/// The bytes of a record that hold the id of its container and its own offset. Clients do not know the id, so their
/// data cannot be mistaken for a record.
pub(crate) const SEAL: Range<usize> = ReplicaHeader::READ..ReplicaHeader::READ + 16;

const INDEX_MAGIC: [u8; 12] = *b"AshlarIx\x01\0\0\0";
const INDEX_ENTRY: usize = 28;

/// The location of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordLocation {
    pub(crate) container: u64,
    pub(crate) offset: u32,
    /// The length of the replica in bytes.
    pub(crate) length: u32,
}

impl RecordLocation {
    /// Returns the size of the record in bytes, including its header and padding.
    pub(crate) fn size(self) -> u64 {
        ReplicaLayout::RECORD.data(self.length.into()).next_multiple_of(PAGE)
    }

    pub(crate) fn end(self) -> u64 {
        u64::from(self.offset) + self.size()
    }

    fn seal(self) -> Vec<u8> {
        [self.container, self.offset.into()].map(u64::to_le_bytes).concat()
    }

    /// Returns the byte ranges of the checksums and of the data within the record.
    pub(crate) fn parts(self) -> [Range<usize>; 2] {
        let checksums = ReplicaLayout::RECORD.checksum_offset(0) as usize;
        let data = ReplicaLayout::RECORD.data(0) as usize;
        [checksums..checksums + 4 * chunks_in(self.length.into()) as usize, data..data + self.length as usize]
    }
}

/// The entry of a record in the index of its container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    pub(crate) block: BlockId,
    pub(crate) generation: GenStamp,
    pub(crate) location: RecordLocation,
}

impl IndexEntry {
    pub(crate) fn stored(&self) -> Stored {
        Stored { block: self.block, generation: self.generation, length: ByteSize::new(self.location.length.into()) }
    }
}

pub(crate) fn encode_record(
    header: &ReplicaHeader,
    location: RecordLocation,
    checksums: &[u8],
    data: &[u8],
) -> Vec<u8> {
    let mut record = vec![0; location.size() as usize];
    let [checksums_range, data_range] = location.parts();
    record[..PAGE as usize].copy_from_slice(&header.encode());
    record[SEAL].copy_from_slice(&location.seal());
    record[checksums_range].copy_from_slice(checksums);
    record[data_range].copy_from_slice(data);
    record
}

/// Decodes the header of the record that begins with these bytes, at an offset of a container.
pub(crate) fn decode_header(
    bytes: &[u8],
    container: u64,
    offset: u32,
) -> Result<(ReplicaHeader, IndexEntry), HeaderError> {
    let header = ReplicaHeader::decode(bytes.first_chunk().ok_or(HeaderError::Magic)?)?;
    let length = match header.state {
        ReplicaFileState::Final { length } if length.get() <= MAX_REPLICA => length.get() as u32,
        ReplicaFileState::Final { .. } | ReplicaFileState::Writing => {
            return Err(HeaderError::Range { field: "length" });
        }
    };
    let location = RecordLocation { container, offset, length };
    if bytes.get(SEAL) != Some(&location.seal()) {
        return Err(HeaderError::Range { field: "container" });
    }
    Ok((header, IndexEntry { block: header.block, generation: header.generation, location }))
}

/// Returns the records that have a valid header. The scan continues after a torn record, because later ones may have
/// been acknowledged.
pub(crate) fn scan(bytes: &[u8], container: u64) -> Vec<IndexEntry> {
    let record_at = |offset: usize| {
        let (_, entry) = decode_header(&bytes[offset..], container, offset.try_into().ok()?).ok()?;
        (entry.location.end() <= bytes.len() as u64).then_some(entry)
    };
    (0..bytes.len()).step_by(PAGE as usize).filter_map(record_at).collect()
}

pub(crate) fn encode_index(entries: &[IndexEntry], container: u64) -> Vec<u8> {
    let mut bytes = INDEX_MAGIC.to_vec();
    bytes.put_u64_le(container);
    for IndexEntry { block, generation, location } in entries {
        bytes.put_u64_le(block.inode().get());
        bytes.put_u32_le(block.number());
        bytes.put_u64_le(generation.get());
        bytes.put_u32_le(location.offset);
        bytes.put_u32_le(location.length);
    }
    bytes.put_u32_le(crc32fast::hash(&bytes));
    bytes
}

/// Decodes an index. Returns `None` if it is truncated, damaged or belongs to another container.
pub(crate) fn decode_index(bytes: &[u8], container: u64) -> Option<Vec<IndexEntry>> {
    let (bytes, _) = bytes.split_last_chunk().filter(|(bytes, crc)| crc32fast::hash(bytes).to_le_bytes() == **crc)?;
    let entry = |mut bytes: &[u8]| {
        let block = BlockId::new(InodeId::new(bytes.try_get_u64_le().ok()?), bytes.try_get_u32_le().ok()?);
        let generation = GenStamp::new(bytes.try_get_u64_le().ok()?);
        let location =
            RecordLocation { container, offset: bytes.try_get_u32_le().ok()?, length: bytes.try_get_u32_le().ok()? };
        let fits = u64::from(location.length) <= MAX_REPLICA && location.end() <= MAX_CONTAINER;
        fits.then_some(IndexEntry { block, generation, location })
    };
    bytes.strip_prefix(&INDEX_MAGIC)?.strip_prefix(&container.to_le_bytes())?.chunks(INDEX_ENTRY).map(entry).collect()
}

#[cfg(test)]
mod tests {
    use types::{ClusterId, checksum};

    use super::*;

    const BLOCK: BlockId = BlockId::new(InodeId::new(2), 3);

    fn record(container: u64, offset: u32, data: &[u8]) -> Vec<u8> {
        let cluster = ClusterId::from_bytes([1; 16]);
        let state = ReplicaFileState::Final { length: ByteSize::new(data.len() as u64) };
        let header =
            ReplicaHeader { cluster, block: BLOCK, generation: GenStamp::new(4), max_length: ByteSize::mib(1), state };
        let mut checksums = Vec::new();
        checksum::append_words(BLOCK, 0, data, &mut checksums);
        encode_record(&header, RecordLocation { container, offset, length: data.len() as u32 }, &checksums, data)
    }

    #[test]
    fn record_and_index_encodings_are_stable() {
        let record = record(9, 4096, b"abc");
        assert_eq!((record.len(), &record[..8], &record[4096..4100]), (8192, &b"AshlarRp"[..], &b"abc\0"[..]));
        assert_eq!(record[512..528], [9, 0, 0, 0, 0, 0, 0, 0, 0, 16, 0, 0, 0, 0, 0, 0]);
        assert_eq!(record[1024..1028], checksum::word(BLOCK, 0, b"abc").to_le_bytes());
        let entries = scan(&[vec![0; 4096], record].concat(), 9);
        let index = encode_index(&entries, 9);
        assert_eq!(index[..20], *b"AshlarIx\x01\0\0\0\x09\0\0\0\0\0\0\0");
        assert_eq!(index[20..], *b"\x02\0\0\0\0\0\0\0\x03\0\0\0\x04\0\0\0\0\0\0\0\0\x10\0\0\x03\0\0\0\x46\xb4\x35\x57");
        assert_eq!((decode_index(&index, 9), decode_index(&index, 8)), (Some(entries), None));
        assert!((0..index.len()).all(|length| decode_index(&index[..length], 9).is_none()));
    }

    #[test]
    fn embedded_record_is_not_mistaken_for_real_one() {
        // One record guesses the container id, the other is copied from the same container.
        for inner in [record(8, 4096, b"forged"), record(9, 0, b"copied")] {
            let mut torn = record(9, 0, &inner);
            torn[..4096].fill(0);
            assert_eq!(scan(&torn, 9), []);
        }
    }
}
