//! The effects of the leader's orders and requests on the table.

use std::ops::Bound;

use anyhow::{Context as _, Result, bail};
use proto::v1;
use proto::v1::task::Kind;
use types::inventory::{BUCKETS, Bucket, Digest};
use types::{BlockId, Code, InodeId};

use crate::table::{ReplicaTable, volume_of};

/// The replicas in one page of an inventory.
const PAGE: usize = 1000;

pub(crate) fn block_id(wire: Option<v1::BlockId>) -> Result<BlockId> {
    Ok(proto::block_id(wire, "block")?)
}

/// Carries out an order, and returns its result.
pub(crate) fn execute(table: &mut ReplicaTable, mut order: Kind) -> Result<v1::TaskResult> {
    let mut stripe = None;
    let mut is_found = true;
    match &mut order {
        Kind::Delete(delete) => table.delete(volume_of(&delete.storage), block_id(delete.block)?),
        Kind::Check(check) => is_found = table.holds(volume_of(&check.storage), block_id(check.block)?),
        Kind::Copy(copy) => {
            let block = block_id(copy.block)?;
            let target = volume_of(&copy.storage);
            let serves = |source: &v1::Location| {
                table.holds(volume_of(&source.storage), block)
                    || proto::storage_id(&source.storage, "source").is_ok_and(|storage| storage.is_decoder())
            };
            is_found = table.is_up(target) && (table.holds(target, block) || copy.sources.iter().any(serves));
            if is_found {
                table.store(target, block, copy.length);
            }
        }
        Kind::EncodeStripe(encode) => {
            let layout = encode.layout.take().context("no layout")?;
            let mut checksums = Vec::new();
            for target in std::mem::take(&mut encode.targets) {
                let parity = &layout.parity[target.index as usize];
                table.generations.insert(block_id(parity.block)?, types::GenStamp::new(parity.generation));
                table.store(
                    volume_of(&target.location.context("no target")?.storage),
                    block_id(parity.block)?,
                    parity.length,
                );
                checksums.push(target.index);
            }
            stripe = Some(v1::StripeOutcome { checksums, ..Default::default() });
        }
        Kind::CheckStripe(check) => {
            let layout = check.layout.take().context("no layout")?;
            let blocks = layout.data.iter().flat_map(|column| &column.blocks).chain(&layout.parity);
            let blocks = blocks.map(|block| block_id(block.block)).collect::<Result<Vec<_>>>()?;
            blocks.iter().for_each(|block| table.set_target_replicas(*block, 1));
            table.stripes.insert(InodeId::new(layout.stripe), blocks);
            stripe = Some(v1::StripeOutcome::default());
        }
        Kind::DescribeStripe(describe) => describe.description = None,
        other => bail!("no scenario should cause the order {other:?}"),
    }
    let error = (!is_found).then(|| proto::error(Code::NotFound, "no such replica"));
    Ok(v1::TaskResult { task: Some(v1::Task { kind: Some(order) }), error, stripe, ..Default::default() })
}

pub(crate) fn digests(table: &ReplicaTable, storage: Vec<u8>) -> v1::StorageDigests {
    let mut digests = [Digest::default(); BUCKETS];
    for (bucket, block) in &table.volumes[volume_of(&storage)].replicas {
        digests[bucket.index()].add(&table.stored(*block));
    }
    v1::StorageDigests { storage, digests: digests.map(|digest| digest.get().to_le_bytes()).concat() }
}

pub(crate) fn page(table: &ReplicaTable, request: v1::PageRequest) -> Result<v1::BucketPage> {
    let v1::PageRequest { storage, bucket: number, after } = request;
    let bucket = Bucket::new(number).context("no such bucket")?;
    let start = if after.is_some() { block_id(after)? } else { BlockId::new(InodeId::new(0), 0) };
    let following =
        table.volumes[volume_of(&storage)].replicas.range((Bound::Excluded((bucket, start)), Bound::Unbounded));
    let stored = following
        .take_while(|(replica_bucket, _)| *replica_bucket == bucket)
        .take(PAGE)
        .map(|(_, block)| table.stored(*block));
    let replicas: Vec<_> = stored
        .map(|stored| v1::StoredReplica {
            block: Some(stored.block.into()),
            generation: stored.generation.get(),
            length: stored.length.get(),
        })
        .collect();
    let until = replicas.get(PAGE - 1).and_then(|last| last.block);
    Ok(v1::BucketPage { storage, bucket: number, after, replicas, until })
}
