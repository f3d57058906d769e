//! The leader's unreplicated erasure coding state: counts for operators, and the stripes with a parity mismatch.

use std::collections::{BTreeMap, BTreeSet};

use namespace::class::ClassTable;
use namespace::repair::ClusterFacts;
use namespace::row::{BlockRow, BlockState};
use namespace::stripe::{Column, Stripe};
use namespace::stripes::{self, CodingObstacle, StripeWork, StuckReason};
use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use proto::v1::coding_backlog::Reason;
use types::StripeId;
use types::storage_class::{ClassId, ErasureCode};

/// The maximum number of stripes recorded as having wrong parity. An entry is removed when its stripe is retired.
const MAX_DISTRUSTED: usize = 10_000;

/// A number of blocks and the sum of their lengths.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BlockTotal {
    blocks: u64,
    bytes: u64,
}

impl BlockTotal {
    pub(super) const fn add(&mut self, blocks: usize, bytes: u64) {
        self.blocks += blocks as u64;
        self.bytes += bytes;
    }

    /// Removes at most `part`, and returns the removed amount.
    fn take(&mut self, part: Self) -> Self {
        let taken = Self { blocks: part.blocks.min(self.blocks), bytes: part.bytes.min(self.bytes) };
        *self = Self { blocks: self.blocks - taken.blocks, bytes: self.bytes - taken.bytes };
        taken
    }
}

/// The blocks that a coding pass could not convert, by class and reason.
pub(super) type Obstacles = BTreeMap<(ClassId, CodingObstacle), BlockTotal>;

/// The counts of one scan.
#[derive(Debug, Clone, Default)]
pub(super) struct StripeCounts {
    margins: BTreeMap<(ErasureCode, i8), u64>,
    /// Blocks that are due to be coded.
    due: BTreeMap<ClassId, BlockTotal>,
    /// Stripes with dead members whose retirement makes progress.
    freeing: u64,
    summary: v1::StripeSummary,
}

impl StripeCounts {
    pub(super) fn add_block(&mut self, row: &BlockRow, facts: &ClusterFacts) {
        if row.state != BlockState::Committed {
            return;
        }
        let goal = facts.goal(row);
        if goal.stage.code.is_some() {
            self.due.entry(goal.class).or_default().add(1, row.length.get());
        }
        self.summary.misplaced_bytes += row.length.get() * facts.misplaced(row, goal.stage.medium).count() as u64;
    }

    fn add_space(&mut self, stripe: &Stripe, work: &StripeWork, facts: &ClusterFacts) {
        let summary = &mut self.summary;
        let (live, dead) = stripe.live_and_dead_bytes();
        let unused: u64 = stripe.live_members().map(|(_, row)| row.unused_bytes()).sum();
        summary.live_bytes += live;
        summary.unused_bytes += unused;
        summary.dead_bytes += dead;
        summary.parity_bytes += stripe.parity().iter().map(Column::bytes).sum::<u64>();
        summary.retiring += u64::from(work.retirement.is_some());
        self.freeing += u64::from(dead > 0 && work.retirement.is_some() && work.stuck.is_none());
        summary.undescribed += u64::from(live > 0 && stripe.undescribed().next().is_some());
        let medium = stripes::goal(stripe, facts).stage.medium;
        for (_, row) in stripe.blocks() {
            summary.surplus_bytes += row.length.get() * row.surplus() as u64;
            summary.misplaced_bytes += row.length.get() * facts.misplaced(row, medium).count() as u64;
        }
    }

    /// Counts a stripe at its full margin, because the survey reports its missing redundancy.
    pub(super) fn add_as_intact(&mut self, stripe: &Stripe, work: &StripeWork, facts: &ClusterFacts) {
        self.add_space(stripe, work, facts);
        if stripe.live_members().next().is_some() {
            *self.margins.entry((stripe.code, stripe.code.parity() as i8)).or_default() += 1;
        }
    }

    fn add_survey(&mut self, survey: &Self) {
        for (&(code, margin), count) in
            survey.margins.iter().filter(|((code, margin), _)| *margin < code.parity() as i8)
        {
            self.margins
                .entry((code, code.parity() as i8))
                .and_modify(|intact| *intact = intact.saturating_sub(*count));
            *self.margins.entry((code, margin)).or_default() += count;
        }
        self.margins.retain(|_, count| *count > 0);
        self.summary.stuck += survey.summary.stuck;
        self.summary.stuck_lost += survey.summary.stuck_lost;
        self.summary.stuck_hosts += survey.summary.stuck_hosts;
        self.summary.crowded += survey.summary.crowded;
        self.summary.in_maintenance += survey.summary.in_maintenance;
    }

    pub(super) fn add_stripe(&mut self, stripe: &Stripe, work: &StripeWork, facts: &ClusterFacts) {
        self.add_space(stripe, work, facts);
        let summary = &mut self.summary;
        summary.stuck += u64::from(work.stuck.is_some());
        summary.stuck_lost += u64::from(work.stuck == Some(StuckReason::LostData));
        summary.stuck_hosts += u64::from(work.stuck == Some(StuckReason::TooFewHosts));
        // A stripe without live members protects nothing.
        if stripe.live_members().next().is_some() {
            let margin = stripes::margin(stripe, facts);
            let full = stripes::full_margin(stripe, facts);
            *self.margins.entry((stripe.code, margin.hosts)).or_default() += 1;
            summary.crowded += u64::from(margin.hosts >= full.hosts && margin.racks < full.racks);
            summary.in_maintenance +=
                u64::from((1..full.hosts).contains(&margin.hosts) && stripes::lacks_only_maintenance(stripe, facts));
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct StripeStatus(Mutex<StripeStatusState>);

#[derive(Debug, Default)]
struct StripeStatusState {
    counts: StripeCounts,
    survey: StripeCounts,
    classes: ClassTable,
    obstacles: Obstacles,
    mismatches: u64,
    distrusted: BTreeSet<StripeId>,
    has_queue: bool,
}

impl StripeStatus {
    fn state(&self) -> MutexGuard<'_, StripeStatusState> {
        self.0.lock()
    }

    pub(super) fn clear(&self) {
        *self.state() = StripeStatusState::default();
    }

    pub(super) fn set_counts(&self, counts: StripeCounts, classes: ClassTable) {
        let mut state = self.state();
        state.counts = counts;
        state.classes = classes;
    }

    pub(super) fn set_survey(&self, counts: StripeCounts) {
        self.state().survey = counts;
    }

    pub(super) fn set_obstacles(&self, obstacles: Obstacles) {
        self.state().obstacles = obstacles;
    }

    pub(super) fn set_has_queue(&self, has_queue: bool) {
        self.state().has_queue = has_queue;
    }

    /// Returns whether planned stripes are queued for coding.
    pub(super) fn has_queue(&self) -> bool {
        self.state().has_queue
    }

    /// Returns whether the last scan has found retirements that will free space.
    pub(crate) fn is_freeing(&self) -> bool {
        self.state().counts.freeing > 0
    }

    /// Counts a parity mismatch. A committed stripe is also marked for retirement by repair.
    pub(super) fn record_mismatch(&self, committed: Option<StripeId>) {
        let mut state = self.state();
        state.mismatches += 1;
        if state.distrusted.len() < MAX_DISTRUSTED {
            state.distrusted.extend(committed);
        }
    }

    pub(super) fn forget(&self, stripe: StripeId) {
        self.state().distrusted.remove(&stripe);
    }

    pub(super) fn distrusted(&self) -> BTreeSet<StripeId> {
        self.state().distrusted.clone()
    }

    pub(crate) fn summary(&self) -> v1::StripeSummary {
        let state = self.state();
        let count = |((code, margin), count): (&(ErasureCode, i8), &u64)| v1::StripeCount {
            data: code.data() as u32,
            parity: code.parity() as u32,
            margin: (*margin).into(),
            count: *count,
        };
        let mut counts = state.counts.clone();
        counts.add_survey(&state.survey);
        v1::StripeSummary {
            stripes: counts.margins.iter().map(count).collect(),
            waiting: state.counts.due.iter().flat_map(|(class, due)| state.backlog(*class, *due)).collect(),
            mismatches: state.mismatches,
            ..counts.summary
        }
    }
}

impl StripeStatusState {
    /// Divides the due blocks of a class by the reasons that the last pass has found. The rest is queued.
    fn backlog(&self, class: ClassId, mut due: BlockTotal) -> impl Iterator<Item = v1::CodingBacklog> {
        let obstacles = self.obstacles.iter().filter(|((class_id, _), _)| *class_id == class);
        let mut parts: Vec<_> = obstacles.map(|((_, obstacle), total)| (reason(*obstacle), due.take(*total))).collect();
        parts.push((Reason::Queued, due));
        let name = self.classes.get(class).map(|class| class.name.clone()).unwrap_or_default();
        parts.into_iter().filter(|(_, total)| total.blocks > 0).map(move |(reason, BlockTotal { blocks, bytes })| {
            v1::CodingBacklog { class: name.clone(), reason: reason.into(), blocks, bytes }
        })
    }
}

const fn reason(obstacle: CodingObstacle) -> Reason {
    match obstacle {
        CodingObstacle::TooFewHosts => Reason::TooFewHosts,
        CodingObstacle::TooFewRacks => Reason::TooFewRacks,
        CodingObstacle::TooFewBlocks => Reason::TooFewBlocks,
        CodingObstacle::NoSpace => Reason::NoSpace,
        CodingObstacle::NotInPlace => Reason::NotInPlace,
        CodingObstacle::TooManyReplicas => Reason::TooManyReplicas,
        CodingObstacle::TooLong => Reason::TooLong,
    }
}
