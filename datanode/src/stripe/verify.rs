//! Decodes ranges of columns and verifies them against the checksum table. No function here does IO.
//!
//! A `table` argument consists of the rows of the table from the chunk at `offset` of the columns on.

use transfer::ReadPiece;
use types::checksum::{self, CHUNK, Mismatch};
use types::{BlockId, BlockOffset};

use super::layout::{StripeBlock, StripeLayout};
use super::slice::ColumnSlice;
use crate::erasure::{Transform, combinations};

static ZEROS: [u8; CHUNK] = [0; CHUNK];

/// Evidence that a parity block is wrong although it matches its own checksums.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ParityMismatch {
    #[error("after decoding, {0}")]
    Chunk(#[from] Mismatch),
    #[error("the padding of column {column} in the chunk at offset {offset} is not zero")]
    Padding { column: usize, offset: u64 },
    #[error("the checksum table differs from the checksums of column {column}")]
    Table { column: usize },
    #[error("the checksum table of {0} differs from that of the first parity block")]
    TablesDiffer(BlockId),
    #[error("{block} has the checksum {found:08x} instead of {recorded:08x}")]
    Checksum { block: BlockId, found: u32, recorded: u32 },
}

/// Verifies the same range of k columns: data columns against the table, and parity by decoding the missing data columns.
pub(crate) fn check_slices(
    layout: &StripeLayout,
    offset: u64,
    slices: &[ColumnSlice],
    table: &[u8],
) -> Result<(), ParityMismatch> {
    let k = layout.code.data();
    let length = slices[0].data.len();
    for slice in slices.iter().filter(|slice| slice.column < k) {
        if slice.checksums != column_checksums(layout, table, slice.column, length) {
            return Err(ParityMismatch::Table { column: slice.column });
        }
    }
    let missing: Vec<_> = (0..k).filter(|column| slices.iter().all(|slice| slice.column != *column)).collect();
    for (data, &column) in decode(layout, slices.iter(), &missing).into_iter().zip(&missing) {
        check_decoded(
            layout,
            offset,
            &ColumnSlice { column, data, checksums: column_checksums(layout, table, column, length) },
        )?;
    }
    Ok(())
}

fn check_decoded(layout: &StripeLayout, offset: u64, slice: &ColumnSlice) -> Result<(), ParityMismatch> {
    let chunks = slice.data.as_chunks::<CHUNK>().0.iter().zip(slice.checksums.as_chunks::<4>().0);
    let mut blocks = layout.blocks_in(slice.column, &(offset..offset + slice.data.len() as u64)).peekable();
    for (offset, (chunk, expected)) in (offset..).step_by(CHUNK).zip(chunks) {
        blocks.next_if(|(block, _)| block.extent().end <= offset);
        let is_padded = match blocks.peek() {
            Some((block, _)) => {
                let (bytes, padding) = chunk.split_at((block.extent().end - offset).min(CHUNK as u64) as usize);
                checksum::verify(block.id, (offset - block.start) / CHUNK as u64, bytes, expected)?;
                ZEROS.starts_with(padding)
            }
            None => *chunk == ZEROS && *expected == [0; 4],
        };
        if !is_padded {
            return Err(ParityMismatch::Padding { column: slice.column, offset });
        }
    }
    Ok(())
}

/// Decodes the bytes of a member from `offset` of its column on, and returns them with their writer's checksums.
///
/// It tries each choice of k of the slices with each table, and returns the first result that verifies.
pub(crate) fn decode_member(
    layout: &StripeLayout,
    member: &StripeBlock,
    offset: u64,
    slices: &[ColumnSlice],
    tables: &[&[u8]],
) -> Option<ReadPiece> {
    combinations(slices.len(), layout.code.data()).find_map(|choice| {
        let data = decode(layout, choice.iter().map(|&index| &slices[index]), &[member.column]).remove(0);
        verified_piece(layout, member, offset, data, tables)
    })
}

/// Returns decoded bytes of a member, from `offset` of its column on, if they match its writer's checksums in one of the tables.
pub(crate) fn verified_piece(
    layout: &StripeLayout,
    member: &StripeBlock,
    offset: u64,
    mut data: Vec<u8>,
    tables: &[&[u8]],
) -> Option<ReadPiece> {
    data.truncate((member.extent().end - offset) as usize);
    let offset = offset - member.start;
    let checksums = tables
        .iter()
        .map(|table| column_checksums(layout, table, member.column, data.len()))
        .find(|checksums| checksum::verify(member.id, offset / CHUNK as u64, &data, checksums).is_ok())?;
    Some(ReadPiece { offset: BlockOffset::new(offset), words: checksums.into(), data: data.into() })
}

fn decode<'a>(layout: &StripeLayout, slices: impl Iterator<Item = &'a ColumnSlice>, outputs: &[usize]) -> Vec<Vec<u8>> {
    let (columns, buffers): (Vec<_>, Vec<_>) = slices.map(|slice| (slice.column, slice.data.as_slice())).unzip();
    Transform::new(layout.code, &columns, outputs).apply(&buffers)
}

/// Returns the checksums of the first `length` bytes of one column.
fn column_checksums(layout: &StripeLayout, table: &[u8], column: usize, length: usize) -> Vec<u8> {
    let rows = table.chunks_exact(4 * layout.code.data()).take(length.div_ceil(CHUNK));
    rows.flat_map(|row| &row[4 * column..4 * column + 4]).copied().collect()
}
