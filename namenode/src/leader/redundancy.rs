//! The redundancy of all blocks, as measured by the latest scans.
//!
//! In a large cluster the counts are the sum of two scans: the survey covers the data on affected volumes, and the
//! audit covers the rest. A third, frequent pass adds the open blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use namespace::margin::Margin;
use namespace::query::OpenBlock;
use namespace::repair::drain::{DrainCounts, DrainTally};
use namespace::repair::{self, ClusterFacts};
use namespace::row::{BlockLocation, BlockRow, BlockState};
use namespace::stripe::{ProtectedData, Stripe};
use namespace::stripes::{self, Erasures};
use namespace::{availability, compaction};
use nonpoison::Mutex;
use proto::v1;
use types::{BlockId, NodeId, StorageId};

use crate::wire;

/// The maximum number of absent volumes in a report.
const MAX_ABSENT: usize = 64;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct BlockCounts {
    blocks: u64,
    under_replicated: u64,
    corrupt_replicas: u64,
    missing: u64,
    crowded: u64,
    exposed: u64,
    /// The lowest margin of any block that a file or a snapshot holds.
    margin: Option<Margin>,
    /// Whether a complete scan has no margin because it found no committed block.
    has_no_data: bool,
    /// The bytes of replicas that no file refers to, in blocks that are in use.
    overwritten: u64,
    has_sparse_blocks: bool,
    /// The number of unrepaired replicas on each failed or unknown volume.
    unavailable: BTreeMap<StorageId, (NodeId, u64)>,
    absent: Vec<v1::AbsentVolume>,
}

impl BlockCounts {
    pub(super) fn add(&mut self, row: &BlockRow, facts: &ClusterFacts) {
        self.add_row(row);
        if row.state == BlockState::Committed {
            self.add_redundancy(row, facts);
        }
    }

    /// Counts the missing replicas and the margin of a block with acknowledged bytes.
    pub(super) fn add_redundancy(&mut self, row: &BlockRow, facts: &ClusterFacts) {
        let health = repair::health(row, facts);
        self.under_replicated += u64::from(health.short() && !repair::is_on_every_host(row, facts));
        self.missing += u64::from(health.missing());
        self.crowded += u64::from(repair::is_crowded(row, facts));
        self.exposed += u64::from(availability::is_exposed(row, facts));
        self.add_margin(availability::margin(row, facts));
        if health.short() {
            self.add_unavailable(row, facts);
        }
    }

    /// Counts the blocks of a stripe, using its margin instead of replica counts.
    pub(super) fn add_stripe(&mut self, stripe: &Stripe, facts: &ClusterFacts) {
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

    /// Counts data as fully protected, because the survey reports its missing redundancy.
    pub(super) fn add_as_intact(&mut self, data: &ProtectedData, facts: &ClusterFacts) {
        data.blocks().for_each(|(_, row)| self.add_space(row));
        match data {
            ProtectedData::Block(_, row) if row.state == BlockState::Committed => {
                let Margin { hosts, racks } = facts.wanted_margin(row);
                self.add_margin(Margin { hosts, racks: facts.racks().saturating_sub(1).min(racks as usize) as i8 });
            }
            ProtectedData::Block(..) => {}
            ProtectedData::Stripe(stripe) => self.add_margin(stripes::full_margin(stripe, facts)),
        }
    }

    /// Adds the defects that another pass has found. A margin that is unknown stays so.
    fn add_defects(&mut self, other: &Self) {
        self.under_replicated += other.under_replicated;
        self.corrupt_replicas += other.corrupt_replicas;
        self.missing += other.missing;
        self.crowded += other.crowded;
        self.exposed += other.exposed;
        self.margin = self.margin.map(|margin| margin.least(other.margin.unwrap_or(margin)));
    }

    fn add_row(&mut self, row: &BlockRow) {
        self.add_space(row);
        self.corrupt_replicas += row.bad.len() as u64;
    }

    fn add_space(&mut self, row: &BlockRow) {
        self.blocks += 1;
        self.overwritten += row.unused_bytes() * row.replicas.len() as u64;
        self.has_sparse_blocks |= compaction::is_sparse(row);
    }

    fn add_margin(&mut self, margin: Margin) {
        self.margin = Some(self.margin.map_or(margin, |lowest| lowest.least(margin)));
    }

    fn add_unavailable(&mut self, row: &BlockRow, facts: &ClusterFacts) {
        for location in row.replicas.iter().filter(|location| !facts.members.contains_key(&location.storage)) {
            self.unavailable.entry(location.storage).or_insert((location.node, 0)).1 += 1;
        }
    }

    /// Finishes a scan. The margin is discarded if the scan began during reconciliation, because it counted replicas
    /// that may not exist. `absent_path` returns the path of a volume that its running datanode does not report.
    pub(super) fn finish(&mut self, absent_path: impl Fn(BlockLocation) -> Option<Vec<u8>>, was_reconciling: bool) {
        self.has_no_data = self.margin.is_none();
        self.margin = self.margin.filter(|_| !was_reconciling);
        let absent = std::mem::take(&mut self.unavailable).into_iter().filter_map(|(storage, (node, replicas))| {
            let path = absent_path(BlockLocation { node, storage })?;
            Some(v1::AbsentVolume { node: node.get(), storage: storage.as_bytes().to_vec(), path, replicas })
        });
        self.absent = absent.take(MAX_ABSENT).collect();
    }
}

#[derive(Debug, Default)]
pub(crate) struct RedundancyStatus(Mutex<ScanResults>);

#[derive(Debug, Default)]
struct ScanResults {
    audit: Option<(BlockCounts, Instant)>,
    tallies: BTreeMap<NodeId, DrainTally>,
    survey: Option<(BlockCounts, Instant)>,
    open: BlockCounts,
    /// The open blocks that repair has awaited since an earlier recall.
    overdue: Vec<OpenBlock>,
    /// Set while the survey of a new loss is incomplete.
    is_counting: bool,
    copies: usize,
    drains: DrainCounts,
    /// The datanodes and volumes that were draining throughout the last scan, each with the number of consecutive scans
    /// in which no block needed it.
    leaving: BTreeMap<NodeId, u32>,
    volumes: BTreeMap<StorageId, u32>,
}

/// A drain is complete after two clear scans: a writer that got its targets earlier may allocate a block behind the first one.
const CLEAR_SCANS: u32 = 2;

impl ScanResults {
    /// Returns the counts and their time. Before the first audit of a term, it returns them only if a survey has found a loss.
    fn counts(&self) -> Option<(BlockCounts, Instant)> {
        let loss = self.survey.as_ref().filter(|(survey, _)| survey.blocks > 0);
        let (mut counts, at) = self.audit.clone().or_else(|| loss.map(|(_, at)| (BlockCounts::default(), *at)))?;
        if let Some((survey, _)) = &self.survey {
            counts.add_defects(survey);
            counts.absent.clone_from(&survey.absent);
        }
        counts.add_defects(&self.open);
        if counts.has_no_data {
            counts.margin = self.open.margin;
        }
        Some((counts, at))
    }
}

fn count_clear_scans<K: Ord + Copy>(
    drained: &BTreeSet<K>,
    before: &BTreeMap<K, u32>,
    tallies: &BTreeMap<K, DrainTally>,
) -> BTreeMap<K, u32> {
    let count = |key: &K| match tallies.get(key).is_none_or(|tally| tally.left() == 0) {
        true => before.get(key).map_or(1, |scans| scans.saturating_add(1)),
        false => 0,
    };
    drained.iter().map(|key| (*key, count(key))).collect()
}

impl RedundancyStatus {
    pub(super) fn clear(&self) {
        *self.0.lock() = ScanResults::default();
    }

    /// Records an audit. If `is_full` is set, it covered all blocks and supersedes the survey.
    pub(super) fn set_audit(
        &self,
        counts: BlockCounts,
        tallies: BTreeMap<NodeId, DrainTally>,
        is_full: bool,
        copies: usize,
    ) {
        let mut results = self.0.lock();
        results.audit = Some((counts, Instant::now()));
        results.tallies = tallies;
        results.survey.take_if(|_| is_full);
        results.copies = copies;
    }

    pub(super) fn set_survey(&self, counts: BlockCounts, copies: usize) {
        let mut results = self.0.lock();
        results.survey = Some((counts, Instant::now()));
        results.copies = copies;
    }

    /// Records a pass over the open blocks.
    pub(super) fn set_open(&self, counts: BlockCounts, overdue: Vec<OpenBlock>) {
        let mut results = self.0.lock();
        results.open = counts;
        results.overdue = overdue;
    }

    /// Returns a sample of the open blocks that need repair, and whose writers do not follow a recall.
    pub(crate) fn overdue_open_blocks(&self) -> Vec<OpenBlock> {
        self.0.lock().overdue.clone()
    }

    pub(super) fn set_counting(&self, is_counting: bool) {
        self.0.lock().is_counting = is_counting;
    }

    /// Records a scan of all blocks of these datanodes and volumes. Returns the datanodes whose drain is complete.
    pub(super) fn set_drains(
        &self,
        counts: DrainCounts,
        leaving: &BTreeSet<NodeId>,
        volumes: &BTreeSet<StorageId>,
    ) -> Vec<NodeId> {
        let mut results = self.0.lock();
        results.leaving = count_clear_scans(leaving, &results.leaving, &counts.tallies);
        results.volumes = count_clear_scans(volumes, &results.volumes, &counts.volumes);
        results.drains = counts;
        results.leaving.iter().filter(|(_, scans)| **scans >= CLEAR_SCANS).map(|(node, _)| *node).collect()
    }

    /// Discards the progress of a drain that has ended.
    pub(crate) fn forget_drain(&self, volume: StorageId) {
        self.0.lock().volumes.remove(&volume);
    }

    /// Returns the progress of a drain.
    pub(crate) fn drain(&self, volume: StorageId) -> Option<v1::VolumeDrain> {
        let results = self.0.lock();
        let complete = *results.volumes.get(&volume)? >= CLEAR_SCANS;
        let tally = results.drains.volumes.get(&volume).copied().unwrap_or_default();
        Some(v1::VolumeDrain { left: Some(tally.left()), stuck: tally.no_target + tally.no_source, complete })
    }

    /// Returns the counts of a datanode, if an audit was completed in this term.
    pub(crate) fn tally(&self, node: NodeId) -> Option<DrainTally> {
        let results = self.0.lock();
        results.audit.as_ref().map(|_| results.tallies.get(&node).copied().unwrap_or_default())
    }

    /// Returns the counts of a decommissioning datanode, if a scan has covered it since the drain began.
    pub(crate) fn drain_tally(&self, node: NodeId) -> Option<DrainTally> {
        let results = self.0.lock();
        results.leaving.get(&node).map(|_| results.drains.tallies.get(&node).copied().unwrap_or_default())
    }

    /// Returns a sample of the blocks that delay the drain of a datanode, the stuck ones first.
    pub(crate) fn blocking_blocks(&self, node: NodeId) -> Vec<BlockId> {
        self.0.lock().drains.blockers.get(&node).into_iter().flatten().map(|held| held.block).collect()
    }

    /// Returns the numbers of blocks that are in too few racks, and that maintenance has exposed. Both are 0 before the first scan.
    pub(crate) fn crowded_and_exposed(&self) -> [u64; 2] {
        self.0.lock().counts().map_or([0; 2], |(counts, _)| [counts.crowded, counts.exposed])
    }

    /// Returns the bytes of replicas that no file refers to, in blocks that are in use.
    pub(crate) fn overwritten_bytes(&self) -> u64 {
        self.0.lock().audit.as_ref().map_or(0, |(counts, _)| counts.overwritten)
    }

    /// Returns whether the last audit has found blocks that compaction can free.
    pub(super) fn has_sparse_blocks(&self) -> bool {
        self.0.lock().audit.as_ref().is_some_and(|(counts, _)| counts.has_sparse_blocks)
    }

    pub(super) fn under_replicated(&self) -> usize {
        self.0.lock().counts().map_or(0, |(counts, _)| usize::try_from(counts.under_replicated).unwrap_or(usize::MAX))
    }

    pub(crate) fn to_wire(&self) -> Option<v1::Redundancy> {
        let results = self.0.lock();
        let (counts, at) = results.counts()?;
        Some(v1::Redundancy {
            scanned_blocks: counts.blocks,
            under_replicated: counts.under_replicated,
            corrupt_replicas: counts.corrupt_replicas,
            missing: counts.missing,
            pending_copies: results.copies as u64,
            scan_age_ms: u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX),
            margin: counts.margin.filter(|_| !results.is_counting).map(wire::margin),
            absent_volumes: counts.absent,
            counting: results.is_counting,
            ..v1::Redundancy::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_volumes_do_not_count_against_absent_limit() {
        let volumes = (0..=u8::MAX).map(|id| (StorageId::from_bytes([id; 16]), (NodeId::new(id.into()), 1)));
        let mut counts = BlockCounts { unavailable: volumes.collect(), ..BlockCounts::default() };
        counts.finish(|volume| (volume.node.get() >= 100).then(Vec::new), false);
        assert_eq!((counts.absent.len(), counts.absent[0].node), (MAX_ABSENT, 100));
    }

    #[test]
    fn scan_before_decommission_does_not_count_for_drain() {
        let status = RedundancyStatus::default();
        let node = NodeId::new(7);
        assert_eq!((status.tally(node), status.drain_tally(node)), (None, None));
        let counts = || DrainCounts {
            tallies: [(node, DrainTally { replicas: 59, ..DrainTally::default() })].into(),
            ..DrainCounts::default()
        };
        status.set_audit(BlockCounts::default(), counts().tallies, true, 0);
        status.set_drains(counts(), &BTreeSet::new(), &BTreeSet::new());
        assert_eq!(status.tally(node).map(|tally| tally.replicas), Some(59));
        assert_eq!(status.drain_tally(node), None);
        status.set_drains(counts(), &[node].into(), &BTreeSet::new());
        assert_eq!(status.drain_tally(node).map(|tally| tally.left()), Some(0));
    }

    #[test]
    fn survey_adds_to_audit_until_full_audit() {
        let status = RedundancyStatus::default();
        let counts = |under_replicated, hosts| BlockCounts {
            blocks: 9,
            under_replicated,
            margin: Some(Margin { hosts, racks: 0 }),
            ..BlockCounts::default()
        };
        let reported = || status.to_wire().map(|wire| (wire.under_replicated, wire.margin.map(|margin| margin.hosts)));
        status.set_survey(counts(5, 0), 0);
        assert_eq!(reported(), Some((5, None)));
        status.set_audit(counts(2, 1), BTreeMap::new(), false, 0);
        assert_eq!(reported(), Some((7, Some(0))));
        status.set_audit(counts(0, 2), BTreeMap::new(), true, 0);
        assert_eq!(reported(), Some((0, Some(2))));
        status.set_counting(true);
        assert_eq!(reported(), Some((0, None)));
    }

    #[test]
    fn volume_drain_needs_two_consecutive_clear_scans() {
        let status = RedundancyStatus::default();
        let volume = StorageId::from_bytes([1; 16]);
        let complete_after_scan = |waiting| {
            let counts = DrainCounts {
                volumes: [(volume, DrainTally { waiting, ..DrainTally::default() })].into(),
                ..DrainCounts::default()
            };
            status.set_drains(counts, &BTreeSet::new(), &[volume].into());
            status.drain(volume).expect("the volume was scanned").complete
        };
        assert_eq!([0, 1, 0, 0].map(complete_after_scan), [false, false, false, true]);
        status.forget_drain(volume);
        assert_eq!(status.drain(volume), None);
    }
}
