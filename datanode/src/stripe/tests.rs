use proto::v1;
use types::checksum::{CHUNK, append_words};
use types::{BlockId, InodeId, StripeId};

use super::verify::{ParityMismatch, check_slices, decode_member};
use super::*;
use crate::erasure::Transform;

const LENGTH: usize = 4 * CHUNK;
/// The lengths of the members of a 3+2 stripe, by column.
const MEMBERS: [&[u64]; 3] = [&[5000, 0, 100], &[LENGTH as u64], &[4096, 1]];

fn member_id(column: usize, index: usize) -> BlockId {
    BlockId::new(InodeId::new(column as u64 + 1), index as u32)
}

fn wire_block(block: BlockId, length: u64) -> v1::StripeBlock {
    v1::StripeBlock { block: Some(block.into()), generation: 1, length, ..Default::default() }
}

fn wire_layout() -> v1::StripeLayout {
    let column = |column: usize| {
        let blocks =
            MEMBERS[column].iter().enumerate().map(|(index, &length)| wire_block(member_id(column, index), length));
        v1::StripeColumn { blocks: blocks.collect() }
    };
    let parity = |index| wire_block(StripeId::new(9).parity_block(index), LENGTH as u64 + 4 * 3 * 4);
    let data = (0..3).map(column).collect();
    let parity = (0..2).map(parity).collect();
    v1::StripeLayout { stripe: 9, matrix: 1, column_length: LENGTH as u64, data, parity, parity_checksums: vec![1, 2] }
}

/// A stripe in memory, with the data columns first.
struct EncodedStripe {
    layout: StripeLayout,
    slices: Vec<ColumnSlice>,
    table: Vec<u8>,
}

impl EncodedStripe {
    /// `fault` changes the verified data columns on their way into the encoder.
    fn new(fault: impl FnOnce(&mut [Vec<u8>])) -> Self {
        let layout = StripeLayout::read(&wire_layout()).expect("valid");
        let mut slices: Vec<_> = (0..3).map(|column| ColumnSlice::with_capacity(column, LENGTH)).collect();
        for slice in &mut slices {
            for (block, _) in layout.blocks_in(slice.column, &(0..LENGTH as u64)) {
                let data: Vec<_> = block.extent().map(|offset| (offset % 251) as u8 ^ slice.column as u8).collect();
                slice.resize(block.start as usize);
                append_words(block.id, 0, &data, &mut slice.checksums);
                slice.data.extend(data);
            }
            slice.resize(LENGTH);
        }
        let mut table = Vec::new();
        ColumnSlice::append_table_rows(&slices, &mut table);
        let mut inputs: Vec<_> = slices.iter().map(|slice| slice.data.clone()).collect();
        fault(&mut inputs);
        let inputs: Vec<_> = inputs.iter().map(Vec::as_slice).collect();
        let parity = Transform::new(layout.code, &[0, 1, 2], &[3, 4]).apply(&inputs);
        slices.extend(parity.into_iter().zip(3..).map(|(data, column)| ColumnSlice {
            column,
            data,
            checksums: Vec::new(),
        }));
        Self { layout, slices, table }
    }

    fn pick(&self, columns: &[usize]) -> Vec<ColumnSlice> {
        columns.iter().map(|&column| self.slices[column].clone()).collect()
    }

    /// Returns the result of the check for each data column that it may read.
    fn checks(&self) -> [Result<(), ParityMismatch>; 3] {
        [0, 1, 2].map(|read| check_slices(&self.layout, 0, &self.pick(&[3, 4, read]), &self.table))
    }

    fn is_always_caught(&self) -> bool {
        self.checks().iter().all(Result::is_err)
    }
}

#[test]
fn members_begin_at_chunks() {
    let layout = StripeLayout::read(&wire_layout()).expect("valid");
    let parts: Vec<_> = layout.blocks_in(0, &(4096..12288)).map(|(block, part)| (block.id, part)).collect();
    assert_eq!(parts, [(member_id(0, 0), 4096..5000), (member_id(0, 2), 0..100)]);
    assert_eq!(layout.table_offset(8192), LENGTH as u64 + 24);
    assert!(layout.member(layout.parity(0).id).is_none());
}

#[test]
fn invalid_layouts_are_refused() {
    let error = |change: &dyn Fn(&mut v1::StripeLayout)| {
        let mut wire = wire_layout();
        change(&mut wire);
        StripeLayout::read(&wire).expect_err("invalid")
    };
    assert_eq!(error(&|wire| wire.matrix = 2), LayoutError::Matrix(2));
    assert_eq!(error(&|wire| wire.data.truncate(1)), LayoutError::Code { data: 1, parity: 2 });
    assert_eq!(error(&|wire| wire.parity.clear()), LayoutError::Code { data: 3, parity: 0 });
    assert_eq!(error(&|wire| wire.data.resize(21, Default::default())), LayoutError::Code { data: 21, parity: 2 });
    for length in [0, 4097, (2 << 30) + 4096, u64::MAX - 4095] {
        assert_eq!(error(&|wire| wire.column_length = length), LayoutError::ColumnLength(length));
    }
    assert_eq!(error(&|wire| wire.data[0].blocks.resize(510, Default::default())), LayoutError::TooManyMembers(513));
    for length in [8193, u64::MAX] {
        assert_eq!(error(&|wire| wire.data[0].blocks[2].length = length), LayoutError::ColumnOverflow(0));
    }
    let first = member_id(0, 0);
    assert_eq!(error(&|wire| wire.data[2].blocks[1].block = Some(first.into())), LayoutError::Duplicate(first));
    assert!(matches!(error(&|wire| wire.parity.swap(0, 1)), LayoutError::ParityId { index: 0, .. }));
    assert!(matches!(error(&|wire| wire.parity[1].length -= 4), LayoutError::ParityLength { .. }));
    assert_eq!(error(&|wire| wire.parity_checksums.truncate(1)), LayoutError::ChecksumCount { found: 1, expected: 2 });
    assert!(matches!(error(&|wire| wire.data[1].blocks[0].block = None), LayoutError::Wire(_)));
    assert!(matches!(error(&|wire| wire.parity[0].sources.push(Default::default())), LayoutError::Wire(_)));
}

#[test]
fn correct_parity_passes_the_check() {
    assert_eq!(EncodedStripe::new(|_| {}).checks(), [Ok(()), Ok(()), Ok(())]);
}

#[test]
fn check_catches_swapped_columns() {
    assert!(EncodedStripe::new(|data| data.swap(0, 2)).is_always_caught());
}

#[test]
fn check_catches_a_stale_buffer() {
    // The padding at the end of the column still holds the preceding chunk.
    assert!(EncodedStripe::new(|data| data[2].copy_within(CHUNK..2 * CHUNK, 2 * CHUNK)).is_always_caught());
    assert!(EncodedStripe::new(|data| data[1].copy_within(..CHUNK, CHUNK)).is_always_caught());
}

#[test]
fn check_catches_a_bit_flipped_after_verification() {
    for column in 0..3 {
        // Data, the padding of a last chunk, and whole chunks of padding.
        for offset in [0, 4096, 4097, 4999, 5000, 8291, 8292, LENGTH - 1] {
            assert!(
                EncodedStripe::new(|data| data[column][offset] ^= 1).is_always_caught(),
                "column {column} at {offset}"
            );
        }
    }
}

#[test]
fn check_catches_zero_parity() {
    for column in [3, 4] {
        let mut stripe = EncodedStripe::new(|_| {});
        stripe.slices[column].data.fill(0);
        assert!(stripe.is_always_caught());
    }
}

#[test]
fn check_catches_every_wrong_table_entry() {
    let mut stripe = EncodedStripe::new(|_| {});
    for offset in (0..stripe.table.len()).step_by(4) {
        stripe.table[offset] ^= 1;
        assert!(stripe.is_always_caught(), "entry at {offset}");
        stripe.table[offset] ^= 1;
    }
}

#[test]
fn decoding_returns_only_verified_bytes() {
    let mut stripe = EncodedStripe::new(|_| {});
    stripe.slices[3].data[7] ^= 1;
    let member = stripe.layout.member(member_id(0, 0)).expect("a member");
    let decode =
        |columns: &[usize], tables: &[&[u8]]| decode_member(&stripe.layout, member, 0, &stripe.pick(columns), tables);
    let wrong_table = vec![0; stripe.table.len()];
    assert_eq!(decode(&[1, 2, 3], &[&stripe.table]), None);
    assert_eq!(decode(&[1, 2, 4], &[&wrong_table]), None);
    let piece = decode(&[1, 2, 3, 4], &[&wrong_table, &stripe.table]).expect("one choice is correct");
    assert!(piece.data == stripe.slices[0].data[..5000] && piece.words == stripe.slices[0].checksums[..8]);
}
