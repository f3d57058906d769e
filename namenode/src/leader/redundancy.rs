//! How redundant the blocks are, as the last whole scan found them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use namespace::availability;
use namespace::repair::drain::{Counts, Tally};
use namespace::repair::{self, Facts};
use namespace::row::{BlockRow, BlockState};
use namespace::stripe::Stripe;
use namespace::stripes::{self, Erasures};
use nonpoison::Mutex;
use proto::v1;
use types::{BlockId, NodeId, StorageId};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BlockCounts {
    blocks: u64,
    under_replicated: u64,
    corrupt_replicas: u64,
    missing: u64,
    crowded: u64,
    exposed: u64,
}

impl BlockCounts {
    pub(super) fn add(&mut self, row: &BlockRow, facts: &Facts) {
        let health = repair::health(row, facts);
        self.blocks += 1;
        self.corrupt_replicas += health.bad as u64;
        // A block being written has the replicas that its writer keeps.
        if row.state == BlockState::Committed {
            self.under_replicated += u64::from(health.short());
            self.missing += u64::from(health.missing());
            self.crowded += u64::from(repair::is_crowded(row, facts));
            self.exposed += u64::from(availability::is_exposed(row, facts));
        }
    }

    /// Counts the blocks of a stripe. Its margin takes the place of the count of replicas.
    pub(super) fn add_stripe(&mut self, stripe: &Stripe, facts: &Facts) {
        self.blocks += stripe.blocks().count() as u64;
        self.corrupt_replicas += stripe.blocks().map(|(_, row)| row.bad.len() as u64).sum::<u64>();
        self.missing += Erasures::of(stripe, facts).lost_members(stripe).count() as u64;
        if stripes::is_exposed(stripe, facts) {
            self.exposed += stripe.live_members().count() as u64;
        }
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
            stripes: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
