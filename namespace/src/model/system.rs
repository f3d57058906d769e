//! The system row, which holds the cluster-wide counters.

use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{BlockId, ClusterId, ClusterLevel, GenStamp, InodeId, NodeId, SessionId, StripeId, Timestamp};

use crate::model::block::BlockRow;
use crate::model::precondition::Precondition;
use crate::model::snapshot::SnapshotTotals;

/// The id, clock and counters of the cluster. Nearly every command writes this row.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SystemRow {
    /// The cluster id. It is `None` only before `Format`, when the row is not stored.
    #[n(0)]
    pub(crate) cluster: Option<ClusterId>,
    /// The latest time of any applied command since the last rewind.
    #[n(1)]
    pub(crate) time: Timestamp,
    #[n(2)]
    pub(crate) next_inode: InodeId,
    #[n(3)]
    pub(crate) next_session: SessionId,
    #[n(4)]
    pub(crate) next_node: NodeId,
    #[n(5)]
    pub(crate) blocks: u64,
    #[n(6)]
    pub(crate) sessions: u64,
    /// The group whose members are superusers.
    #[n(7)]
    pub(crate) supergroup: Option<u32>,
    /// The number of directories with a policy (module `directory_policy`); absent rather than zero.
    #[n(8)]
    pub(crate) policies: Option<u64>,
    #[n(9)]
    pub(crate) level: ClusterLevel,
    /// The lowest generation of new blocks, if a restore has raised it above [`GenStamp::FIRST`]. Needs level 2.
    #[n(10)]
    pub(crate) first_generation: Option<GenStamp>,
    /// The number of delegated directories; absent rather than zero. Needs level 2.
    #[n(11)]
    pub(crate) delegations: Option<u64>,
    /// The snapshot counters, or `None` while there are no snapshots. Needs level 3.
    #[n(12)]
    pub(crate) snapshots: Option<SnapshotTotals>,
    /// The number of directories with versioning; absent rather than zero. Needs level 3.
    #[n(13)]
    pub(crate) versioned_buckets: Option<u64>,
    /// The number of write journals; absent rather than zero. Needs level 3.
    #[n(14)]
    pub(crate) journals: Option<u64>,
    /// The coverage of the replica index, or `None` while no block is indexed. Needs level 4.
    #[n(15)]
    pub(crate) replica_index: Option<IndexCoverage>,
    /// The number of named keys that were ever created; absent rather than zero. Needs level 4.
    #[n(16)]
    pub(crate) encryption_keys: Option<u32>,
    /// The number of change feeds; absent rather than zero. Needs level 4.
    #[n(17)]
    pub(crate) feeds: Option<u32>,
    /// Absent until the time is set back. Needs level 5.
    #[n(18)]
    pub(crate) rewinds: Option<TimeRewinds>,
    /// The lowest inode number that was allocated since the last restore. Needs level 5.
    #[n(19)]
    pub(crate) first_inode: Option<InodeId>,
    /// Two ids that were recently found marked, which saves the reads of a burst from one user (module `id_marks`). Needs level 5.
    #[n(20)]
    pub(crate) marked_ids: Option<[u32; 2]>,
    /// Present, and `true`, once any directory has required its encryption key. Until then, no command looks for one. Needs level 5.
    #[n(21)]
    pub(crate) has_required_keys: Option<bool>,
    /// The number of open files that still owe a `written` event; absent rather than zero. Needs level 5.
    #[n(22)]
    pub(crate) unreported_files: Option<u64>,
    /// The number of transfers whose result has not been reported; absent rather than zero. Needs level 5.
    #[n(23)]
    pub(crate) transfers: Option<u32>,
}

/// The history of the commands that have set the time back.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct TimeRewinds {
    #[n(0)]
    pub(crate) total_nanos: u64,
    /// The times of the state before the latest rewinds, newest first.
    #[n(1)]
    pub(crate) former_times: Vec<Timestamp>,
    /// The highest time that any rewind has left.
    #[n(2)]
    pub(crate) highest_time: Timestamp,
    /// The time that the latest rewind has set.
    #[n(3)]
    pub(crate) latest_target: Timestamp,
}

/// The blocks that the replica index contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct IndexCoverage {
    /// The last indexed block while the index is being built, or `None` once it is complete.
    #[n(0)]
    pub(crate) until: Option<BlockId>,
}

impl IndexCoverage {
    pub(crate) const COMPLETE: Self = Self { until: None };

    pub(crate) fn contains(self, block: BlockId) -> bool {
        self.until.is_none_or(|until| block <= until)
    }
}

impl SystemRow {
    /// The cluster level from which the generation of a new block follows the time.
    const TIMED_GENERATIONS: ClusterLevel = ClusterLevel::new(5);
    /// Times before this number of microseconds, in January 1970, come from a clock that was never set.
    const FIRST_REAL_TIME: u64 = 1_000_000_000_000;

    /// Each former time costs a read in the lookups of results that are not found.
    const MAX_FORMER_TIMES: usize = 4;

    /// Returns the time of a command that was stamped `requested`. It is never before that of the previous command.
    pub(crate) fn time_of_command(&self, requested: Timestamp) -> Timestamp {
        // While the clock is behind, a precondition must still see that one change came after another.
        let is_ticking = requested < self.time && self.level >= Precondition::SINCE;
        self.time.saturating_add(Duration::from_nanos(is_ticking.into())).max(requested)
    }

    /// Returns whether a block was written before the last restore.
    ///
    /// Its generation usually shows that. But a stripe can be adopted from a history whose clocks were ahead after the backup, and whose
    /// generations therefore exceed those of the restore. Inode numbers, which name stripes, do not follow the clocks.
    pub(crate) fn is_restored(&self, row: &BlockRow) -> bool {
        let is_old_stripe = |(stripe, first): (StripeId, InodeId)| stripe.parity_block(0).inode() < first;
        self.first_generation.is_some_and(|first| row.generation < first)
            || row.stripe.zip(self.first_inode).is_some_and(is_old_stripe)
    }

    /// Sets the time back.
    pub(crate) fn rewind(&mut self, to: Timestamp) {
        let rewinds = self.rewinds.get_or_insert_default();
        rewinds.total_nanos = rewinds.total_nanos.saturating_add(self.time.nanos().saturating_sub(to.nanos()));
        rewinds.former_times.insert(0, self.time);
        rewinds.former_times.truncate(Self::MAX_FORMER_TIMES);
        rewinds.highest_time = rewinds.highest_time.max(self.time);
        rewinds.latest_target = to;
        self.time = to;
    }

    /// Returns a number of nanoseconds that follows `time`, and keeps rising across rewinds.
    pub(crate) fn stamp_at(&self, time: Timestamp) -> u64 {
        time.nanos().saturating_add(self.rewinds.as_ref().map_or(0, |rewinds| rewinds.total_nanos))
    }

    /// Returns the generation that follows from the time of a block's allocation: its stamp in microseconds.
    pub(crate) fn generation_at(&self, time: Timestamp) -> GenStamp {
        let microseconds = self.stamp_at(time) / 1000;
        let is_timed = self.level >= Self::TIMED_GENERATIONS && microseconds > Self::FIRST_REAL_TIME;
        if is_timed { GenStamp::new(microseconds) } else { GenStamp::FIRST }
    }
}
