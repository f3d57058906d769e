//! Fuzzing targets for the formats of this crate; see the crate `fuzz`. The targets add the checksums, because a
//! mutated input would never match its own.

use std::path::Path;

use prost::Message as _;
use proto::v1;
use types::{StorageId, Timestamp};

use crate::replica::{ReplicaHeader, container, final_path, parse_name};
use crate::store::ScrubRecord;
use crate::stripe::StripeLayout;

/// Pads the input with zeros and appends the CRC-32, to `length` bytes in total. Returns `None` if it does not fit.
fn with_checksum(input: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; length - 4];
    bytes.get_mut(..input.len())?.copy_from_slice(input);
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    Some(bytes)
}

/// Returns whether the input is a valid container index. Panics if it does not round-trip.
pub fn container_index(input: &[u8]) -> bool {
    let bytes = with_checksum(input, input.len() + 4).expect("the input fits");
    let Some(entries) = container::decode_index(&bytes, 9) else { return false };
    assert_eq!(container::encode_index(&entries, 9), bytes);
    true
}

/// Returns whether the input is a valid replica header. Panics if it does not round-trip.
pub fn replica_header(input: &[u8]) -> bool {
    let Some(bytes) = with_checksum(input, ReplicaHeader::READ) else { return false };
    // The same header in a container, whose id and offset are zeros.
    let in_container = [&bytes[..], &[0; 8192]].concat();
    assert!(container::scan(&in_container, 0).iter().all(|entry| entry.location.end() <= in_container.len() as u64));
    let Ok(header) = ReplicaHeader::decode(bytes.first_chunk().expect("the buffer holds a header")) else {
        return false;
    };
    assert_eq!(
        ReplicaHeader::decode(header.encode().first_chunk().expect("the header spans a full sector")),
        Ok(header)
    );
    true
}

/// Returns whether the input is a valid replica file name. Panics if it does not round-trip.
pub fn replica_name(input: &[u8]) -> bool {
    let Ok(name) = str::from_utf8(input) else { return false };
    let Some((block, generation)) = parse_name(name) else { return false };
    assert_eq!(final_path(Path::new("/"), block, generation).file_name(), Some(name.as_ref()));
    true
}

/// Returns whether the input is a valid scrub record. Panics if it does not round-trip.
pub fn scrub_record(input: &[u8]) -> bool {
    let length = ScrubRecord::new(StorageId::from_bytes([0; 16]), Timestamp::EPOCH).encode().len();
    let Some(bytes) = with_checksum(input, length) else { return false };
    let storage = StorageId::from_bytes(bytes[16..32].try_into().expect("16 bytes"));
    let Ok(record) = ScrubRecord::decode(&bytes, storage) else { return false };
    assert_eq!(ScrubRecord::decode(&record.encode(), storage), Ok(record));
    true
}

/// Returns whether the input is a valid stripe layout. Panics if the parsed layout is inconsistent.
pub fn stripe_layout(input: &[u8]) -> bool {
    let Ok(wire) = v1::StripeLayout::decode(input) else { return false };
    let Ok(layout) = StripeLayout::read(&wire) else { return false };
    let column_range = 0..layout.column_length;
    for (column, blocks) in wire.data.iter().enumerate() {
        assert_eq!(
            layout.stored_bytes(column, &column_range),
            blocks.blocks.iter().map(|block| block.length).sum::<u64>()
        );
        for (block, _) in layout.blocks_in(column, &column_range) {
            assert_eq!(layout.member(block.id).map(|member| member.extent()), Some(block.extent()));
        }
    }
    assert!(layout.parity(0).length <= transfer::message::MAX_BLOCK.get());
    true
}
