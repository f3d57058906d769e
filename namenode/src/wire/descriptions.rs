//! Converts stripe descriptions to and from their wire form.

use namespace::description::{DescribedBlock, DescribedColumn, StripeDescription};
use namespace::row::BlockLocation;
use namespace::stripe::Stripe;
use proto::v1;
use types::{BlockId, ByteSize, GenStamp, NodeId, StripeId};

/// A page of the stripe descriptions on a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescriptionPage {
    pub(crate) descriptions: Vec<StripeDescription>,
    /// The parity block after which the next page begins, if there is one.
    pub(crate) until: Option<BlockId>,
}

/// Returns the order to store the description of a stripe beside one of its parity blocks.
pub(crate) fn describe_order(stripe: &Stripe, parity: BlockId, home: BlockLocation) -> v1::task::Kind {
    let StripeDescription { id, matrix, column_length, columns, checksums } = stripe.into();
    let block = |DescribedBlock { block, generation, length }| v1::DescribedBlock {
        block: Some(block.into()),
        generation: generation.get(),
        length: length.get(),
    };
    let column = |DescribedColumn { home, blocks }| v1::DescribedColumn {
        node: home.node.get(),
        storage: home.storage.as_bytes().to_vec(),
        blocks: blocks.into_iter().map(block).collect(),
    };
    v1::task::Kind::DescribeStripe(v1::DescribeStripe {
        storage: home.storage.as_bytes().to_vec(),
        block: Some(parity.into()),
        generation: stripe.parity()[parity.number() as usize].blocks[0].1.generation.get(),
        description: Some(v1::StripeDescription {
            stripe: id.get(),
            matrix: matrix.into(),
            column_length: column_length.get(),
            columns: columns.into_iter().map(column).collect(),
            parity_checksums: checksums,
        }),
    })
}

/// Decodes a page. Malformed descriptions are skipped, so that damage on a disk cannot fail the whole heartbeat.
pub(super) fn page(wire: v1::DescriptionPage) -> DescriptionPage {
    DescriptionPage {
        descriptions: wire.descriptions.into_iter().filter_map(description).collect(),
        until: proto::block_id(wire.until, "DescriptionPage.until").ok(),
    }
}

fn description(wire: v1::StripeDescription) -> Option<StripeDescription> {
    let block = |wire: v1::DescribedBlock| {
        let block = proto::block_id(wire.block, "DescribedBlock.block").ok()?;
        Some(DescribedBlock { block, generation: GenStamp::new(wire.generation), length: ByteSize::new(wire.length) })
    };
    let column = |wire: v1::DescribedColumn| {
        let storage = proto::storage_id(&wire.storage, "DescribedColumn.storage").ok()?;
        let blocks = wire.blocks.into_iter().map(block).collect::<Option<_>>()?;
        Some(DescribedColumn { home: BlockLocation { node: NodeId::new(wire.node), storage }, blocks })
    };
    Some(StripeDescription {
        id: StripeId::new(wire.stripe),
        matrix: wire.matrix.try_into().ok()?,
        column_length: ByteSize::new(wire.column_length),
        columns: wire.columns.into_iter().map(column).collect::<Option<_>>()?,
        checksums: wire.parity_checksums,
    })
}
