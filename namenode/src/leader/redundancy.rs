//! How redundant the blocks are, as the last whole scan found them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use namespace::margin::Margin;
use namespace::repair::drain::{Counts, Tally};
use namespace::repair::{self, Facts};
use namespace::row::{BlockLocation, BlockRow, BlockState};
use namespace::stripe::Stripe;
use namespace::stripes::{self, Erasures};
use namespace::{availability, compaction};
use nonpoison::Mutex;
use proto::v1;
use types::{BlockId, NodeId, StorageId};

use crate::wire;

/// Volumes that a report names.
const MAX_ABSENT: usize = 64;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct BlockCounts {
    blocks: u64,
    under_replicated: u64,
    corrupt_replicas: u64,
    missing: u64,
    crowded: u64,
    exposed: u64,
    /// The least of all blocks that files or snapshots hold.
    margin: Option<Margin>,
    /// The bytes of replicas that no file refers to, in blocks that are in use.
    overwritten: u64,
    has_sparse_blocks: bool,
    /// The replicas that blocks still miss, on each volume that is failed or unknown.
    unavailable: BTreeMap<StorageId, (NodeId, u64)>,
    absent: Vec<v1::AbsentVolume>,
}

impl BlockCounts {
    pub(super) fn add(&mut self, row: &BlockRow, facts: &Facts) {
        let health = repair::health(row, facts);
        self.add_row(row);
        // A block being written has the replicas that its writer keeps.
        if row.state != BlockState::Committed {
            return;
        }
        self.under_replicated += u64::from(health.short());
        self.missing += u64::from(health.missing());
        self.crowded += u64::from(repair::is_crowded(row, facts));
        self.exposed += u64::from(availability::is_exposed(row, facts));
        self.add_margin(availability::margin(row, facts));
        if health.short() {
            self.add_unavailable(row, facts);
        }
    }

    /// Counts the blocks of a stripe. Its margin takes the place of the count of replicas.
    pub(super) fn add_stripe(&mut self, stripe: &Stripe, facts: &Facts) {
        let erasures = Erasures::of(stripe, facts);
        for (block, row) in stripe.blocks() {
            self.add_row(row);
            if erasures.contains(*block) {
                self.add_unavailable(row, facts);
            }
        }
        self.missing += erasures.lost_members(stripe).count() as u64;
        if stripes::is_exposed(stripe, facts) {
            self.exposed += stripe.live_members().count() as u64;
        }
        let coded = stripes::margin(stripe, facts);
        stripe.live_members().for_each(|(_, row)| self.add_margin(availability::margin(row, facts).most(coded)));
    }

    fn add_row(&mut self, row: &BlockRow) {
        self.blocks += 1;
        self.corrupt_replicas += row.bad.len() as u64;
        self.overwritten += row.unused_bytes() * row.replicas.len() as u64;
        self.has_sparse_blocks |= compaction::is_sparse(row);
    }

    fn add_margin(&mut self, margin: Margin) {
        self.margin = Some(self.margin.map_or(margin, |least| least.least(margin)));
    }

    fn add_unavailable(&mut self, row: &BlockRow, facts: &Facts) {
        for location in row.replicas.iter().filter(|location| !facts.members.contains_key(&location.storage)) {
            self.unavailable.entry(location.storage).or_insert((location.node, 0)).1 += 1;
        }
    }

    /// Ends a scan. One that began with an unreconciled state has counted replicas that may not exist. `absent_path` returns the
    /// path of a volume that its running datanode does not report.
    pub(super) fn finish(&mut self, absent_path: impl Fn(BlockLocation) -> Option<Vec<u8>>, was_reconciling: bool) {
        self.margin = self.margin.filter(|_| !was_reconciling);
        let absent = std::mem::take(&mut self.unavailable).into_iter().filter_map(|(storage, (node, replicas))| {
            let path = absent_path(BlockLocation { node, storage })?;
            Some(v1::AbsentVolume { node: node.get(), storage: storage.as_bytes().to_vec(), path, replicas })
        });
        self.absent = absent.take(MAX_ABSENT).collect();
    }
}

#[derive(Debug, Default)]
pub(crate) struct Redundancy(Mutex<Option<ScanResult>>);

#[derive(Debug, Clone)]
struct ScanResult {
    counted: BlockCounts,
    counts: Counts,
    copies: usize,
    /// Datanodes that were to leave when the scan began. What needs the others was not counted.
    leaving: BTreeSet<NodeId>,
    /// Volumes that were drained during the whole scan, with the number of scans in a row that no block has needed them.
    volumes: BTreeMap<StorageId, u32>,
    at: Instant,
}

impl Redundancy {
    pub(super) fn clear(&self) {
        *self.0.lock() = None;
    }

    pub(super) fn set(
        &self,
        counted: BlockCounts,
        counts: Counts,
        copies: usize,
        (leaving, volumes): (BTreeSet<NodeId>, BTreeSet<StorageId>),
    ) {
        let mut last = self.0.lock();
        let clear_scans = |volume| {
            let before = last.as_ref().and_then(|last| last.volumes.get(&volume)).copied().unwrap_or(0);
            let is_clear = counts.volumes.get(&volume).is_none_or(|tally| tally.left() == 0);
            (volume, if is_clear { before.saturating_add(1) } else { 0 })
        };
        let volumes = volumes.into_iter().map(clear_scans).collect();
        *last = Some(ScanResult { counted, counts, copies, leaving, volumes, at: Instant::now() });
    }

    /// Discards the progress of a drain that has ended.
    pub(crate) fn forget_drain(&self, volume: StorageId) {
        if let Some(found) = self.0.lock().as_mut() {
            found.volumes.remove(&volume);
        }
    }

    /// Returns the progress of a drain. It is complete after two clear scans: a writer that got its targets earlier may allocate a block
    /// behind the first one.
    pub(crate) fn drain(&self, volume: StorageId) -> Option<v1::VolumeDrain> {
        let found = self.0.lock();
        let (found, clear_scans) = found.as_ref().and_then(|found| Some((found, *found.volumes.get(&volume)?)))?;
        let tally = found.counts.volumes.get(&volume).copied().unwrap_or_default();
        Some(v1::VolumeDrain {
            left: Some(tally.left()),
            stuck: tally.no_target + tally.no_source,
            complete: clear_scans >= 2,
        })
    }

    /// What was counted of a node, if a whole scan was made in this term.
    pub(crate) fn tally(&self, node: NodeId) -> Option<Tally> {
        let found = self.0.lock();
        Some(found.as_ref()?.counts.tallies.get(&node).copied().unwrap_or_default())
    }

    /// The same of a node that is to leave, if a whole scan was made since then.
    pub(crate) fn drain_tally(&self, node: NodeId) -> Option<Tally> {
        let is_counted = |found: &ScanResult| found.leaving.contains(&node);
        let counted = self.0.lock().as_ref().is_some_and(is_counted);
        if counted { self.tally(node) } else { None }
    }

    /// Some of the blocks that held back a node that is to leave, what does not end by itself first.
    pub(crate) fn held(&self, node: NodeId) -> Vec<BlockId> {
        let found = self.0.lock();
        let held = found.as_ref().and_then(|found| found.counts.held.get(&node));
        held.into_iter().flatten().map(|held| held.block).collect()
    }

    /// Returns the numbers of blocks that are in too few racks, and that maintenance has exposed. Both are 0 before the first scan.
    pub(crate) fn crowded_and_exposed(&self) -> [u64; 2] {
        let found = self.0.lock();
        found.as_ref().map_or([0; 2], |found| [found.counted.crowded, found.counted.exposed])
    }

    /// Returns the bytes of replicas that no file refers to, in blocks that are in use.
    pub(crate) fn overwritten_bytes(&self) -> u64 {
        self.0.lock().as_ref().map_or(0, |found| found.counted.overwritten)
    }

    /// Returns whether the last scan has found blocks that compaction can free.
    pub(super) fn has_sparse_blocks(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|found| found.counted.has_sparse_blocks)
    }

    pub(crate) fn wire(&self) -> Option<v1::Redundancy> {
        let found = self.0.lock();
        let found = found.as_ref()?;
        Some(v1::Redundancy {
            scanned_blocks: found.counted.blocks,
            under_replicated: found.counted.under_replicated,
            corrupt_replicas: found.counted.corrupt_replicas,
            missing: found.counted.missing,
            pending_copies: found.copies as u64,
            scan_age_ms: u64::try_from(found.at.elapsed().as_millis()).unwrap_or(u64::MAX),
            margin: found.counted.margin.map(wire::margin),
            absent_volumes: found.counted.absent.clone(),
            ..v1::Redundancy::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_of_lost_datanodes_do_not_count_against_the_limit_of_absent_ones() {
        let volumes = (0..=u8::MAX).map(|id| (StorageId::from_bytes([id; 16]), (NodeId::new(id.into()), 1)));
        let mut counts = BlockCounts { unavailable: volumes.collect(), ..BlockCounts::default() };
        counts.finish(|volume| (volume.node.get() >= 100).then(Vec::new), false);
        assert_eq!((counts.absent.len(), counts.absent[0].node), (MAX_ABSENT, 100));
    }

    #[test]
    fn a_scan_from_before_a_datanode_was_to_leave_does_not_count_for_it() {
        let (scanned, node) = (Redundancy::default(), NodeId::new(7));
        assert_eq!((scanned.tally(node), scanned.drain_tally(node)), (None, None));
        let counts =
            || Counts { tallies: [(node, Tally { replicas: 59, ..Tally::default() })].into(), ..Counts::default() };
        scanned.set(BlockCounts::default(), counts(), 0, Default::default());
        assert_eq!(scanned.tally(node).map(|tally| tally.replicas), Some(59));
        assert_eq!(scanned.drain_tally(node), None);
        scanned.set(BlockCounts::default(), counts(), 0, ([node].into(), BTreeSet::new()));
        assert_eq!(scanned.drain_tally(node).map(|tally| tally.left()), Some(0));
    }

    #[test]
    fn drain_of_a_volume_is_complete_after_two_clear_scans_in_a_row() {
        let (scanned, volume) = (Redundancy::default(), StorageId::from_bytes([1; 16]));
        let complete_after_scan = |waiting| {
            let counts =
                Counts { volumes: [(volume, Tally { waiting, ..Tally::default() })].into(), ..Counts::default() };
            scanned.set(BlockCounts::default(), counts, 0, (BTreeSet::new(), [volume].into()));
            scanned.drain(volume).expect("it was scanned").complete
        };
        assert_eq!([0, 1, 0, 0].map(complete_after_scan), [false, false, false, true]);
        scanned.forget_drain(volume);
        assert_eq!(scanned.drain(volume), None);
    }
}
