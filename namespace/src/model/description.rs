//! The description of a stripe, which its datanodes store beside the parity for a restore (`docs/formats/stripe.md`).

use minicbor::{Decode, Encode};
use types::{BlockId, ByteSize, GenStamp, StripeId};

use crate::model::block::{BlockLocation, BlockRow};
use crate::model::stripe::{Column, Stripe};

/// Everything that is needed to use the parity of a stripe that the state does not know.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct StripeDescription {
    #[n(0)]
    pub id: StripeId,
    #[n(1)]
    pub matrix: u8,
    #[n(2)]
    pub column_length: ByteSize,
    /// The data columns, and then one column for each checksum.
    #[n(3)]
    pub columns: Vec<DescribedColumn>,
    #[n(4)]
    pub checksums: Vec<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DescribedColumn {
    /// The home at the time of the description. The column may have moved since.
    #[n(0)]
    pub home: BlockLocation,
    #[n(1)]
    pub blocks: Vec<DescribedBlock>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct DescribedBlock {
    #[n(0)]
    pub block: BlockId,
    #[n(1)]
    pub generation: GenStamp,
    #[n(2)]
    pub length: ByteSize,
}

impl From<&Stripe> for StripeDescription {
    fn from(stripe: &Stripe) -> Self {
        let block = |(block, row): &(BlockId, BlockRow)| DescribedBlock {
            block: *block,
            generation: row.generation,
            length: row.length,
        };
        let column =
            |column: &Column| DescribedColumn { home: column.home, blocks: column.blocks.iter().map(block).collect() };
        Self {
            id: stripe.id,
            matrix: stripe.matrix,
            column_length: stripe.column_length,
            columns: stripe.columns.iter().map(column).collect(),
            checksums: stripe.checksums.clone(),
        }
    }
}
