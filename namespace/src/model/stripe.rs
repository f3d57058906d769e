//! Erasure-coded stripes (`docs/formats/stripe.md`).
//!
//! A stripe arranges committed blocks, its *members*, in data columns, and protects them with parity columns. Each
//! column is assigned to one volume, its *home*.

use minicbor::{Decode, Encode};
use types::checksum::{CHUNK, chunks_in};
use types::storage_class::ErasureCode;
use types::{BlockId, ByteSize, StorageId, StripeId};

use crate::model::block::{BlockLocation, BlockRow};
use crate::model::key;
use crate::model::rows::Rows;
use crate::model::view::{View, ViewError};

/// The id of the coding matrix for Reed-Solomon with a Cauchy matrix, as stored in [`StripeRow::matrix`].
pub const CAUCHY_MATRIX: u8 = 1;
/// The maximum total number of blocks in the data columns of a stripe.
pub const MAX_MEMBERS: usize = 512;
/// The maximum length of a column. A longer block cannot be erasure-coded.
pub const MAX_COLUMN: ByteSize = ByteSize::new(2 << 30);

/// The stored form of a stripe, which refers to its blocks by id.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct StripeRow {
    #[n(0)]
    pub matrix: u8,
    #[n(1)]
    pub column_length: ByteSize,
    /// The volume assigned to each column. Data columns come first, followed by parity columns.
    #[n(2)]
    pub homes: Vec<BlockLocation>,
    /// The blocks of each data column.
    #[n(3)]
    pub members: Vec<Vec<BlockId>>,
    /// One checksum for each parity block: the CRC-32 over its chunk checksums.
    #[n(4)]
    pub checksums: Vec<u32>,
}

impl StripeRow {
    /// Returns the erasure code that the column counts imply, or `None` if the row is malformed.
    pub fn code(&self) -> Option<ErasureCode> {
        ErasureCode::new(self.members.len(), self.checksums.len()).filter(|code| code.width() == self.homes.len())
    }
}

/// Returns the number of bytes that a block occupies in a column: its length, rounded up to whole checksum chunks.
pub const fn padded(length: ByteSize) -> u64 {
    chunks_in(length.get()) * CHUNK as u64
}

/// Returns the length of a parity block, which stores one column of parity and the chunk checksums of all data columns.
pub const fn parity_length(code: ErasureCode, column_length: ByteSize) -> ByteSize {
    ByteSize::new(column_length.get() + 4 * code.data() as u64 * chunks_in(column_length.get()))
}

/// A unit of redundancy: a replicated block, or a stripe.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most values are blocks, and a box would cost each an allocation")]
pub enum ProtectedData {
    Block(BlockId, BlockRow),
    Stripe(Stripe),
}

impl ProtectedData {
    /// Returns the replicated block, or all data and parity blocks of the stripe.
    pub fn blocks(&self) -> impl Iterator<Item = (BlockId, &BlockRow)> {
        let (single, stripe) = match self {
            Self::Block(block, row) => (Some((*block, row)), None),
            Self::Stripe(stripe) => (None, Some(stripe)),
        };
        single.into_iter().chain(stripe.into_iter().flat_map(Stripe::blocks).map(|(block, row)| (*block, row)))
    }

    /// Returns the volume of every replica, including corrupt ones.
    pub fn volumes(&self) -> impl Iterator<Item = StorageId> {
        self.blocks().flat_map(|(_, row)| row.volumes())
    }
}

/// A stripe with the rows of all its blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stripe {
    pub id: StripeId,
    pub matrix: u8,
    pub code: ErasureCode,
    pub column_length: ByteSize,
    /// The data columns, followed by the parity columns. A parity column has exactly one block.
    pub columns: Vec<Column>,
    pub checksums: Vec<u32>,
}

/// One column of a stripe: its blocks, and the volume that should store them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    pub home: BlockLocation,
    pub blocks: Vec<(BlockId, BlockRow)>,
}

impl Column {
    pub fn bytes(&self) -> u64 {
        self.blocks.iter().map(|(_, row)| row.length.get()).sum()
    }
}

impl Stripe {
    /// Loads a stripe and its blocks, or returns `None` if it does not exist. Fails if a row is malformed or a block is
    /// missing.
    pub fn load(view: &dyn View, id: StripeId) -> Result<Option<Self>, ViewError> {
        let key = key::stripe(id);
        let Some(row) = view.row::<StripeRow>(&key)? else { return Ok(None) };
        let malformed = || ViewError::Row { key: key::show(&key), reason: "its columns form no code".to_owned() };
        let code = row.code().ok_or_else(malformed)?;
        let StripeRow { matrix, column_length, homes, members, checksums } = row;
        let parity_blocks = (0..code.parity()).map(|index| vec![id.parity_block(index)]);
        let load_column = |(home, blocks): (BlockLocation, Vec<BlockId>)| {
            let blocks = blocks.into_iter().map(|block| Ok((block, view.require(&key::block(block))?)));
            Ok(Column { home, blocks: blocks.collect::<Result<_, ViewError>>()? })
        };
        let columns = homes.into_iter().zip(members.into_iter().chain(parity_blocks)).map(load_column);
        let columns = columns.collect::<Result<_, ViewError>>()?;
        Ok(Some(Self { id, matrix, code, column_length, columns, checksums }))
    }

    pub fn row(&self) -> StripeRow {
        let members =
            self.data().iter().map(|column| column.blocks.iter().map(|(block, _)| *block).collect()).collect();
        let Self { matrix, column_length, .. } = *self;
        StripeRow { matrix, column_length, homes: self.homes(), members, checksums: self.checksums.clone() }
    }

    /// Loads the stripe that contains a block, or returns `None` if the block is not erasure-coded.
    pub fn of_block(view: &dyn View, row: &BlockRow) -> Result<Option<Self>, ViewError> {
        row.stripe.map_or(Ok(None), |id| Self::load(view, id))
    }

    pub fn data(&self) -> &[Column] {
        &self.columns[..self.code.data()]
    }

    pub fn parity(&self) -> &[Column] {
        &self.columns[self.code.data()..]
    }

    /// Returns all data and parity blocks.
    pub fn blocks(&self) -> impl Iterator<Item = &(BlockId, BlockRow)> {
        self.columns.iter().flat_map(|column| &column.blocks)
    }

    pub fn members(&self) -> impl Iterator<Item = &(BlockId, BlockRow)> {
        self.data().iter().flat_map(|column| &column.blocks)
    }

    /// Returns the data blocks that a file or a snapshot still references.
    pub fn live_members(&self) -> impl Iterator<Item = &(BlockId, BlockRow)> {
        self.members().filter(|(_, row)| row.dead_at.is_none())
    }

    /// Returns the total bytes of the data blocks as `(live, dead)`. Dead blocks are unreferenced, but are needed to
    /// decode the others.
    pub fn live_and_dead_bytes(&self) -> (u64, u64) {
        let live_bytes: u64 = self.live_members().map(|(_, row)| row.length.get()).sum();
        (live_bytes, self.data().iter().map(Column::bytes).sum::<u64>() - live_bytes)
    }

    pub fn homes(&self) -> Vec<BlockLocation> {
        self.columns.iter().map(|column| column.home).collect()
    }

    /// Returns the locations of all parity replicas, including corrupt ones. Their datanodes reconstruct unavailable
    /// data blocks.
    pub fn decoders(&self) -> impl Iterator<Item = &BlockLocation> {
        let rows = self.parity().iter().flat_map(|column| &column.blocks);
        rows.flat_map(|(_, row)| row.replicas.iter().chain(&row.bad))
    }

    /// Returns the parity blocks that still need a stripe description stored next to them, with their locations. Blocks
    /// without a replica on their assigned volume are skipped.
    pub fn undescribed(&self) -> impl Iterator<Item = (BlockId, BlockLocation)> {
        self.parity().iter().filter_map(|Column { home, blocks }| {
            let (block, row) = &blocks[0];
            (row.replicas.contains(home) && row.described_on != Some(home.storage)).then_some((*block, *home))
        })
    }
}

/// Returns the same locations as [`Stripe::decoders`], but reads only the rows of the parity blocks.
pub fn decoders(view: &dyn View, stripe: StripeId) -> Result<Vec<BlockLocation>, ViewError> {
    let mut decoders = Vec::new();
    for index in 0..ErasureCode::MAX_PARITY {
        let Some(row) = view.block(stripe.parity_block(index))? else { break };
        decoders.extend(row.replicas.into_iter().chain(row.bad));
    }
    Ok(decoders)
}
