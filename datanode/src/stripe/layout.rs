//! The validated layout of a stripe: the position of every block and checksum.

use std::collections::BTreeMap;
use std::ops::Range;

use proto::{WireError, v1};
use types::checksum::CHUNK;
use types::storage_class::ErasureCode;
use types::token::Token;
use types::{BlockId, GenStamp, StripeId};

use crate::erasure::CAUCHY_MATRIX;
use crate::source::ReplicaSource;

const MAX_MEMBERS: usize = 512;
const MAX_COLUMN_LENGTH: u64 = 2 << 30;
/// The maximum number of sources per block. Further ones are ignored.
const MAX_SOURCES: usize = 32;
const CHUNK_BYTES: u64 = CHUNK as u64;

/// The reason why a layout, or a task that contains one, is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LayoutError {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("matrix {0} is unknown; upgrade this datanode")]
    Matrix(u32),
    #[error("{data}+{parity} is not an allowed erasure code")]
    Code { data: usize, parity: usize },
    #[error("the column length {0} is not a multiple of 4096 from 4 KiB to 2 GiB")]
    ColumnLength(u64),
    #[error("the stripe has {0} members, and the limit is {MAX_MEMBERS}")]
    TooManyMembers(usize),
    #[error("the blocks of column {0} exceed the column length")]
    ColumnOverflow(usize),
    #[error("{0} appears twice in the stripe")]
    Duplicate(BlockId),
    #[error("{block} is not parity block {index} of the stripe")]
    ParityId { index: usize, block: BlockId },
    #[error("parity block {block} has {found} bytes instead of {expected}")]
    ParityLength { block: BlockId, found: u64, expected: u64 },
    #[error("the stripe has {found} parity checksums for {expected} parity blocks")]
    ChecksumCount { found: usize, expected: usize },
}

/// A member or a parity block.
#[derive(Debug, Clone)]
pub(crate) struct StripeBlock {
    pub(crate) id: BlockId,
    pub(crate) generation: GenStamp,
    pub(crate) column: usize,
    /// The offset of the block in its column, a multiple of the chunk size.
    pub(crate) start: u64,
    pub(crate) length: u64,
    pub(crate) sources: Vec<ReplicaSource>,
    pub(crate) token: Token,
}

impl StripeBlock {
    fn read(wire: &v1::StripeBlock, column: usize, start: u64) -> Result<Self, WireError> {
        Ok(Self {
            id: proto::block_id(wire.block, "StripeBlock.block")?,
            generation: GenStamp::new(wire.generation),
            column,
            start,
            length: wire.length,
            sources: wire.sources.iter().take(MAX_SOURCES).map(ReplicaSource::read).collect::<Result<_, _>>()?,
            token: proto::token(wire.token.clone()),
        })
    }

    /// Returns the range of the block in its column, without padding.
    pub(crate) const fn extent(&self) -> Range<u64> {
        self.start..self.start + self.length
    }

    /// Returns whether the block has a source on a datanode that sends heartbeats.
    pub(crate) fn has_live_source(&self) -> bool {
        self.sources.iter().any(|source| !source.silent)
    }
}

/// The columns of a stripe, data first. A parity column consists of one block, whose checksum table lies beyond the column length.
#[derive(Debug, Clone)]
pub(crate) struct StripeLayout {
    pub(crate) id: StripeId,
    pub(crate) code: ErasureCode,
    pub(crate) column_length: u64,
    /// One for each parity block, or none before the first encoding.
    pub(crate) parity_checksums: Vec<u32>,
    columns: Vec<Vec<StripeBlock>>,
    /// The column of each block, and its index in it.
    positions: BTreeMap<BlockId, (usize, usize)>,
}

impl StripeLayout {
    /// Validates a layout from the wire.
    pub(crate) fn read(wire: &v1::StripeLayout) -> Result<Self, LayoutError> {
        let mut layout = Self {
            id: StripeId::new(wire.stripe),
            code: check_limits(wire)?,
            column_length: wire.column_length,
            parity_checksums: wire.parity_checksums.clone(),
            columns: Vec::new(),
            positions: BTreeMap::new(),
        };
        for column in &wire.data {
            layout.add_column(&column.blocks, wire.column_length)?;
        }
        let expected = layout.table_offset(wire.column_length);
        for (index, parity) in wire.parity.iter().enumerate() {
            let block = proto::block_id(parity.block, "StripeLayout.parity")?;
            if block != layout.id.parity_block(index) {
                return Err(LayoutError::ParityId { index, block });
            }
            if parity.length != expected {
                return Err(LayoutError::ParityLength { block, found: parity.length, expected });
            }
            layout.add_column(std::slice::from_ref(parity), expected)?;
        }
        Ok(layout)
    }

    fn add_column(&mut self, wire: &[v1::StripeBlock], capacity: u64) -> Result<(), LayoutError> {
        let column = self.columns.len();
        let mut start = 0;
        let mut blocks = Vec::with_capacity(wire.len());
        for block in wire {
            let block = StripeBlock::read(block, column, start)?;
            let end = start.checked_add(block.length).filter(|end| *end <= capacity);
            start = end.ok_or(LayoutError::ColumnOverflow(column))?.next_multiple_of(CHUNK_BYTES);
            if self.positions.insert(block.id, (column, blocks.len())).is_some() {
                return Err(LayoutError::Duplicate(block.id));
            }
            blocks.push(block);
        }
        self.columns.push(blocks);
        Ok(())
    }

    /// Removes decoders from the sources, so that two decoders never wait for each other.
    pub(crate) fn remove_decoders(&mut self) {
        for block in self.columns.iter_mut().flatten() {
            block.sources.retain(|source| !source.storage.is_decoder());
        }
    }

    /// Returns a block of a data column.
    pub(crate) fn member(&self, block: BlockId) -> Option<&StripeBlock> {
        let &(column, index) = self.positions.get(&block)?;
        (column < self.code.data()).then(|| &self.columns[column][index])
    }

    pub(crate) fn parity(&self, index: usize) -> &StripeBlock {
        &self.columns[self.code.data() + index][0]
    }

    pub(crate) fn parity_columns(&self) -> Range<usize> {
        self.code.data()..self.code.width()
    }

    /// Returns the blocks that have bytes in a range of a column, each with the offsets of these bytes in the block.
    pub(crate) fn blocks_in(
        &self,
        column: usize,
        range: &Range<u64>,
    ) -> impl Iterator<Item = (&StripeBlock, Range<u64>)> + Send + use<'_> {
        let Range { start, end } = *range;
        self.columns[column].iter().filter_map(move |block| {
            let from = start.max(block.start);
            let to = end.min(block.extent().end);
            (from < to).then(|| (block, from - block.start..to - block.start))
        })
    }

    /// Returns the number of bytes in a range of a column that are not padding.
    pub(crate) fn stored_bytes(&self, column: usize, range: &Range<u64>) -> u64 {
        self.blocks_in(column, range).map(|(_, part)| part.end - part.start).sum()
    }

    /// Returns the offset, in a parity block, of the k checksums for the chunk at `offset` of the columns.
    pub(crate) const fn table_offset(&self, offset: u64) -> u64 {
        self.column_length + 4 * self.code.data() as u64 * (offset / CHUNK_BYTES)
    }

    /// Returns the whole chunks of a parity block that hold the checksums for a range of the columns.
    pub(crate) const fn table_chunks(&self, range: &Range<u64>) -> Range<u64> {
        let start = self.table_offset(range.start);
        start - start % CHUNK_BYTES..self.table_offset(range.end).next_multiple_of(CHUNK_BYTES)
    }
}

fn check_limits(wire: &v1::StripeLayout) -> Result<ErasureCode, LayoutError> {
    if wire.matrix != CAUCHY_MATRIX {
        return Err(LayoutError::Matrix(wire.matrix));
    }
    let data = wire.data.len();
    let parity = wire.parity.len();
    let length = wire.column_length;
    let code = ErasureCode::new(data, parity).ok_or(LayoutError::Code { data, parity })?;
    if !(1..=MAX_COLUMN_LENGTH).contains(&length) || !length.is_multiple_of(CHUNK_BYTES) {
        return Err(LayoutError::ColumnLength(length));
    }
    let members = wire.data.iter().map(|column| column.blocks.len()).sum();
    if members > MAX_MEMBERS {
        return Err(LayoutError::TooManyMembers(members));
    }
    match wire.parity_checksums.len() {
        found if found != 0 && found != parity => Err(LayoutError::ChecksumCount { found, expected: parity }),
        _ => Ok(code),
    }
}
