//! The content of all simulated volumes, and the oracle that judges it.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use proto::v1;
use proto::v1::replica_delta::Kind;
use types::inventory::{Bucket, Stored};
use types::{BlockId, ByteSize, GenStamp, InodeId};

pub(crate) const BLOCK_LENGTH: u64 = 128 << 20;
pub(crate) const REPLICAS: usize = 3;
pub(crate) const PARITY: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct ReplicaTable {
    pub(crate) volumes_per_node: usize,
    pub(crate) nodes_per_rack: usize,
    pub(crate) nodes: Vec<SimulatedNode>,
    pub(crate) volumes: Vec<SimulatedVolume>,
    pub(crate) blocks: HashMap<BlockId, SimulatedBlock>,
    /// The lengths that differ from [`BLOCK_LENGTH`].
    pub(crate) lengths: BTreeMap<BlockId, u64>,
    /// The generations of the blocks that the leader has allocated. Those of the generated state have the first one.
    pub(crate) generations: BTreeMap<BlockId, GenStamp>,
    /// The members and the parity of each stripe that has passed its check.
    pub(crate) stripes: BTreeMap<InodeId, Vec<BlockId>>,
    /// Whether copies are prevented from finishing.
    pub(crate) copies_paused: bool,
    pub(crate) activity: FleetActivity,
    /// The operations of busy sessions that have succeeded, and the streams that have failed.
    pub(crate) operations: [usize; 2],
    pub(crate) violations: Vec<String>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct SimulatedNode {
    /// The node id, or 0 until the leader has accepted a heartbeat.
    pub(crate) id: u64,
    pub(crate) is_down: bool,
    pub(crate) is_leaving: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct SimulatedVolume {
    pub(crate) replicas: BTreeSet<(Bucket, BlockId)>,
    pub(crate) is_failed: bool,
    /// The changes that the leader has not acknowledged, and the number of the first.
    pub(crate) deltas: VecDeque<v1::ReplicaDelta>,
    pub(crate) first_delta: u64,
}

#[derive(Debug, Default)]
pub(crate) struct SimulatedBlock {
    pub(crate) volumes: Vec<u32>,
    /// The target number of replicas: 3 if replicated, 1 in a stripe, and 0 once the file is removed.
    pub(crate) target_replicas: u8,
    /// Set while no order has touched a block of the generated state. Its placement needs no check.
    pub(crate) is_as_generated: bool,
}

/// The events since a scenario began.
#[derive(Debug, Default)]
pub(crate) struct FleetActivity {
    /// The time at which each copy was ordered, and whether its source was a last replica.
    pub(crate) copies: Vec<(Instant, bool)>,
    pub(crate) deletions: usize,
    pub(crate) heartbeats: Vec<Duration>,
}

/// Returns the id of a volume. Like real ids, the ids of one datanode are far apart.
pub(crate) fn storage_of(volume: usize) -> Vec<u8> {
    [(volume as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1 << 32, volume as u64].map(u64::to_be_bytes).concat()
}

pub(crate) fn volume_of(storage: &[u8]) -> usize {
    storage.last_chunk().map_or(usize::MAX, |number| u64::from_be_bytes(*number) as usize)
}

impl ReplicaTable {
    pub(crate) const fn volumes_of(&self, nodes: Range<usize>) -> Range<usize> {
        nodes.start * self.volumes_per_node..nodes.end * self.volumes_per_node
    }

    pub(crate) fn is_up(&self, volume: usize) -> bool {
        !self.volumes[volume].is_failed && !self.nodes[volume / self.volumes_per_node].is_down
    }

    pub(crate) fn holds(&self, volume: usize, block: BlockId) -> bool {
        self.live_volumes(block).any(|live| live == volume)
    }

    pub(crate) fn live_volumes(&self, block: BlockId) -> impl Iterator<Item = usize> {
        let volumes = self.blocks.get(&block).into_iter().flat_map(|block| &block.volumes);
        volumes.map(|volume| *volume as usize).filter(|volume| self.is_up(*volume))
    }

    /// Returns the datanode of each replica that counts.
    fn counted_nodes(&self, block: BlockId) -> impl Iterator<Item = usize> {
        self.live_volumes(block)
            .map(|volume| volume / self.volumes_per_node)
            .filter(|node| !self.nodes[*node].is_leaving)
    }

    pub(crate) fn target_replicas(&self, block: BlockId) -> usize {
        self.blocks.get(&block).map_or(0, |block| block.target_replicas.into())
    }

    pub(crate) fn missing_replicas(&self, block: BlockId) -> usize {
        self.target_replicas(block).saturating_sub(self.counted_nodes(block).count())
    }

    pub(crate) fn is_settled(&self, block: BlockId) -> bool {
        self.counted_nodes(block).count() == self.target_replicas(block)
    }

    pub(crate) fn blocks_on(&self, volumes: Range<usize>) -> BTreeSet<BlockId> {
        self.volumes[volumes].iter().flat_map(|volume| &volume.replicas).map(|(_, block)| *block).collect()
    }

    pub(crate) fn stored(&self, block: BlockId) -> Stored {
        Stored {
            block,
            generation: self.generations.get(&block).copied().unwrap_or(GenStamp::FIRST),
            length: ByteSize::new(self.lengths.get(&block).copied().unwrap_or(BLOCK_LENGTH)),
        }
    }

    pub(crate) fn store(&mut self, volume: usize, block: BlockId, length: u64) {
        if self.volumes[volume].replicas.insert((Bucket::of(block), block)) {
            self.volumes_mut(block).push(volume as u32);
            self.lengths.extend((length != BLOCK_LENGTH).then_some((block, length)));
            self.record(volume, Kind::Stored, block, length);
        }
    }

    pub(crate) fn set_target_replicas(&mut self, block: BlockId, target_replicas: usize) {
        self.blocks.entry(block).and_modify(|block| block.target_replicas = target_replicas as u8);
    }

    pub(crate) fn delete(&mut self, volume: usize, block: BlockId) {
        if !self.volumes[volume].replicas.remove(&(Bucket::of(block), block)) {
            return;
        }
        self.volumes_mut(block).retain(|other| *other as usize != volume);
        self.record(volume, Kind::Deleted, block, 0);
        self.activity.deletions += 1;
        if self.target_replicas(block) > 0 && self.live_volumes(block).next().is_none() {
            self.violations.push(format!("the last replica of {block} was deleted from volume {volume}"));
        }
    }

    /// Marks a block as modified, and returns its volumes.
    fn volumes_mut(&mut self, block: BlockId) -> &mut Vec<u32> {
        let block = self.blocks.entry(block).or_default();
        block.is_as_generated = false;
        &mut block.volumes
    }

    fn record(&mut self, volume: usize, kind: Kind, block: BlockId, length: u64) {
        let generation = self.stored(block).generation.get();
        self.volumes[volume].deltas.push_back(v1::ReplicaDelta {
            kind: kind.into(),
            block: Some(block.into()),
            generation,
            length,
            bucket: 0,
        });
    }

    /// Checks that all data has its replicas on different hosts, and survives the loss of a rack.
    pub(crate) fn check_placement(&self) -> Result<()> {
        let check = |blocks: &[BlockId], hosts: usize, max_per_rack: usize| {
            let mut nodes: Vec<usize> = blocks.iter().flat_map(|block| self.counted_nodes(*block)).collect();
            nodes.sort_unstable();
            nodes.dedup();
            let mut racks = nodes.chunk_by(|one, other| one / self.nodes_per_rack == other / self.nodes_per_rack);
            ensure!(
                nodes.len() == hosts && racks.all(|rack| rack.len() <= max_per_rack),
                "invalid placement: {blocks:?} are on the datanodes {nodes:?}"
            );
            Ok(())
        };
        let mut replicated = self
            .blocks
            .iter()
            .filter(|(_, block)| usize::from(block.target_replicas) == REPLICAS && !block.is_as_generated);
        replicated.try_for_each(|(block, _)| check(&[*block], REPLICAS, REPLICAS - 1))?;
        self.stripes.values().try_for_each(|blocks| check(blocks, blocks.len(), PARITY))
    }
}
