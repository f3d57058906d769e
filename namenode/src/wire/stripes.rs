//! Encodes stripe layouts and coding orders for datanodes.

use namespace::margin::{self, Margin};
use namespace::repair::{ClusterFacts, Liveness};
use namespace::row::{BlockLocation, BlockRow};
use namespace::stripe::Stripe;
use proto::v1;
use types::token::Right;
use types::{BlockId, ClusterLevel, GenStamp, NodeId};

use crate::datanodes::DatanodeRegistry;

pub(crate) fn margin(Margin { hosts, racks }: Margin) -> v1::Margin {
    v1::Margin { hosts: hosts.into(), racks: racks.into() }
}

/// Returns the layout of a stripe. Tokens are added when the order is sent, because they could expire in the queue.
///
/// The sources of a block are, in order: its good replicas, the decoders if it is a member without any, and its damaged
/// replicas.
pub(crate) fn stripe_layout(stripe: &Stripe, facts: &ClusterFacts, datanodes: &DatanodeRegistry) -> v1::StripeLayout {
    let good = |location: BlockLocation| {
        let silent = facts.live(&location).is_some_and(|member| member.liveness == Liveness::Suspect)
            || facts.hung_volumes.contains(&location.storage);
        datanodes.locations(&[location]).pop().map(|location| v1::Location { silent, ..location })
    };
    let parity = facts.sources(stripe.decoders());
    let sources = |block: BlockId, row: &BlockRow| {
        let mut sources: Vec<v1::Location> = facts.sources(&row.replicas).into_iter().filter_map(good).collect();
        if sources.is_empty() && !stripe.id.has_parity(block) {
            sources = datanodes.decoders(block, &parity);
        }
        let damaged = datanodes.locations(&facts.sources(&row.bad));
        sources.extend(damaged.into_iter().map(|location| v1::Location { silent: true, ..location }));
        sources
    };
    let block = |(block, row): &(BlockId, BlockRow)| v1::StripeBlock {
        block: Some((*block).into()),
        generation: row.generation.get(),
        length: row.length.get(),
        sources: sources(*block, row),
        token: None,
    };
    let data =
        stripe.data().iter().map(|column| v1::StripeColumn { blocks: column.blocks.iter().map(block).collect() });
    v1::StripeLayout {
        stripe: stripe.id.get(),
        matrix: stripe.matrix.into(),
        column_length: stripe.column_length.get(),
        data: data.collect(),
        parity: stripe.parity().iter().flat_map(|column| &column.blocks).map(block).collect(),
        parity_checksums: stripe.checksums.clone(),
    }
}

/// Returns the order to compute parity blocks, for the datanode of the first target.
pub(crate) fn encode_order(
    stripe: &Stripe,
    targets: &[(usize, BlockLocation)],
    rate: u64,
    (facts, datanodes): (&ClusterFacts, &DatanodeRegistry),
) -> v1::task::Kind {
    let locations: Vec<BlockLocation> = targets.iter().map(|(_, location)| *location).collect();
    let target = |((index, _), location): (&(usize, BlockLocation), v1::Location)| v1::ParityTarget {
        index: *index as u32,
        location: Some(location),
        token: None,
    };
    let (index, first) = targets[0];
    let (block, row) = &stripe.parity()[index].blocks[0];
    v1::task::Kind::EncodeStripe(v1::EncodeStripe {
        storage: first.storage.as_bytes().to_vec(),
        block: Some((*block).into()),
        generation: row.generation.get(),
        layout: Some(stripe_layout(stripe, facts, datanodes)),
        targets: targets.iter().zip(datanodes.for_writer(&locations)).map(target).collect(),
        rate,
    })
}

/// Returns the order to check the parity, for the datanode of `checker`. Its result names the first parity block.
pub(crate) fn check_order(
    stripe: &Stripe,
    checker: BlockLocation,
    rate: u64,
    (facts, datanodes): (&ClusterFacts, &DatanodeRegistry),
) -> v1::task::Kind {
    let (block, row) = &stripe.parity()[0].blocks[0];
    v1::task::Kind::CheckStripe(v1::CheckStripe {
        storage: checker.storage.as_bytes().to_vec(),
        block: Some((*block).into()),
        generation: row.generation.get(),
        layout: Some(stripe_layout(stripe, facts, datanodes)),
        rate,
    })
}

/// Adds the tokens with which a datanode reads all blocks of a stripe.
pub(crate) fn sign_layout(layout: &mut v1::StripeLayout, datanodes: &DatanodeRegistry) {
    for block in layout.data.iter_mut().flat_map(|column| &mut column.blocks).chain(&mut layout.parity) {
        let sources = block.sources.iter().map(|location| NodeId::new(location.node));
        block.token = token_subject(block)
            .and_then(|block| datanodes.sign(block, Right::Copy, sources, datanodes.wall_clock.now()));
    }
}

/// Adds the tokens with which a datanode reads the data and writes the parity.
pub(crate) fn sign_encoding(task: &mut v1::EncodeStripe, datanodes: &DatanodeRegistry, level: ClusterLevel) {
    let Some(layout) = &mut task.layout else { return };
    sign_layout(layout, datanodes);
    for target in &mut task.targets {
        let block = layout.parity.get(target.index as usize).and_then(token_subject);
        let node = target.location.as_ref().map(|location| NodeId::new(location.node));
        target.token = block.zip(node).and_then(|(block, node)| match level >= margin::SINCE {
            true => datanodes.sign_parity(block, node, datanodes.wall_clock.now()),
            false => datanodes.sign(block, Right::Write, [node], datanodes.wall_clock.now()),
        });
    }
}

fn token_subject(block: &v1::StripeBlock) -> Option<(BlockId, GenStamp)> {
    Some((proto::block_id(block.block, "StripeBlock.block").ok()?, GenStamp::new(block.generation)))
}
