//! Plans the next steps for a stripe.

use std::collections::BTreeSet;
use std::sync::Arc;

use types::{BlockId, NodeId, StripeId};

use super::health::margin;
use super::homes::{self, HomeVerdict};
use super::replacement::{lacking_replicas, released};
use super::retirement::{self, RetirementLimits, RetirementReason};
use crate::model::erasures::Erasures;
use crate::model::margin::Margin;
use crate::model::stripe::{Column, Stripe};
use crate::model::{BlockLocation, BlockRow};
use crate::planning::availability;
use crate::planning::placement::{self, Candidate};
use crate::planning::repair::{self, ClusterFacts, Liveness, Purpose, RepairStep, Urgency};
use crate::planning::sampler::SampleScope;

/// With at least this margin, the rebuild of a lost host is delayed.
const COMFORTABLE_MARGIN: i8 = 2;
/// Retirements run side by side only if the cluster has this multiple of the space that the replicas of each take.
const RETIREMENT_HEADROOM: u64 = 4;
/// Spreads the targets; any number does.
const SEED: u64 = 0x5791_9e5e;

/// Everything outside the state that the plan for a stripe depends on.
#[derive(Debug, Clone)]
pub struct StripeFacts {
    pub facts: Arc<ClusterFacts>,
    /// Like `facts`, except that a host is dead only after the longer rebuild delay.
    pub delayed: Arc<ClusterFacts>,
    pub limits: RetirementLimits,
    /// Stripes whose parity was found to be wrong.
    pub distrusted: BTreeSet<StripeId>,
    /// Set if the cluster level allows descriptions beside the parity.
    pub describes: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StripeStep {
    MoveColumn {
        from: BlockLocation,
        to: BlockLocation,
    },
    /// Copies a block from one of its replicas, best first.
    Copy {
        block: BlockId,
        sources: Vec<BlockLocation>,
        target: BlockLocation,
    },
    /// Copies a member from one of the datanodes that can decode it, best first.
    Decode {
        block: BlockId,
        decoders: Vec<NodeId>,
        target: BlockLocation,
    },
    /// Computes a parity block again.
    Encode {
        index: usize,
        target: BlockLocation,
    },
    DropBad {
        block: BlockId,
        replica: BlockLocation,
    },
    /// Removes the replicas of these blocks that are not at their homes.
    Trim {
        blocks: Vec<BlockId>,
    },
    Retire,
}

impl StripeStep {
    /// Returns the block of a step that adds or removes one replica of a member.
    pub const fn member(&self) -> Option<BlockId> {
        match *self {
            Self::Copy { block, .. } | Self::Decode { block, .. } | Self::DropBad { block, .. } => Some(block),
            Self::MoveColumn { .. } | Self::Encode { .. } | Self::Trim { .. } | Self::Retire => None,
        }
    }
}

/// The reason why a stripe that should be dissolved cannot be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StuckReason {
    /// A live member can be neither read nor decoded.
    LostData,
    /// Too few hosts or racks are in service for the replicas that take the place of the stripe.
    TooFewHosts,
    NoSpace,
}

/// The work that a stripe needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StripeWork {
    pub urgency: Urgency,
    /// Steps that rely on the intact chunks of damaged replicas. They may fail each time, so they are tried less often.
    pub salvage: Vec<StripeStep>,
    /// Steps that bring the columns to their homes. They can run at the same time.
    pub repair: Vec<StripeStep>,
    /// Set if the steps only serve racks or media, and should run at the pace of a balance.
    pub is_optional: bool,
    /// The reason to dissolve the stripe, and the steps that give its live members their replicas.
    pub retirement: Option<(RetirementReason, Vec<StripeStep>)>,
    /// Set if the retirement can wait for new stripes to take the members. With lost columns or wrong parity, replicas come first.
    pub is_replaceable: bool,
    /// Set if the replicas for the retirement take much of the free space. Two such retirements could block each other.
    pub needs_most_space: bool,
    pub stuck: Option<StuckReason>,
}

impl StripeWork {
    /// Returns whether any step is possible now.
    pub fn has_steps(&self) -> bool {
        !self.repair.is_empty() || self.retirement.as_ref().is_some_and(|(_, steps)| !steps.is_empty())
    }
}

pub fn plan(
    stripe: &Stripe,
    StripeFacts { facts, delayed, limits, distrusted, describes }: &StripeFacts,
) -> StripeWork {
    let margin = margin(stripe, facts);
    let mut work = StripeWork {
        urgency: Urgency::from_margin(margin),
        salvage: Vec::new(),
        repair: Vec::new(),
        is_optional: false,
        retirement: None,
        is_replaceable: false,
        needs_most_space: false,
        stuck: None,
    };
    if stripe.live_members().next().is_none() {
        work.retirement = Some((RetirementReason::DeadData, vec![StripeStep::Retire]));
        return work;
    }
    let facts_of_homes = if margin.hosts >= COMFORTABLE_MARGIN { delayed } else { facts };
    let planner = StripeRepairPlanner { stripe, facts, margin, erasures: Erasures::of(stripe, facts) };
    let verdict = homes::examine(stripe, facts_of_homes, repair::block_seed(stripe.id.parity_block(0), SEED));
    let has_lost_blocks = stripe.blocks().any(|(block, _)| planner.erasures.is_lost(*block));
    let is_irreparable =
        verdict == HomeVerdict::NoHost || distrusted.contains(&stripe.id) || has_lost_blocks || planner.has_gap();
    let reason = is_irreparable.then_some(RetirementReason::Irreparable);
    let reason = reason.or_else(|| retirement::reason(stripe, facts_of_homes, limits));
    if let Some(reason) = reason {
        planner.plan_retirement(reason, &mut work);
    }
    work.is_replaceable = work.retirement.as_ref().is_some_and(|(_, steps)| *steps != [StripeStep::Retire])
        && work.urgency.live > stripe.code.parity()
        && !distrusted.contains(&stripe.id)
        && retirement::goal(stripe, facts).stage.code.is_some();
    match verdict {
        HomeVerdict::Move { from, to, is_urgent } if is_urgent || reason.is_none() => {
            work.repair.push(StripeStep::MoveColumn { from, to });
            work.is_optional = !is_urgent;
        }
        _ => work.repair.extend(stripe.columns.iter().flat_map(|column| planner.bring_home(column))),
    }
    if work.repair.is_empty() && reason.is_none() && !(*describes && stripe.undescribed().next().is_some()) {
        work.repair.extend(planner.trim());
    }
    if has_lost_blocks {
        work.salvage = planner.salvage();
    }
    work.stuck = (reason.is_some() && !work.has_steps()).then(|| planner.stuck_reason());
    work
}

/// Returns whether a member is dead and has no replica, which happens if it was deleted before a restore. It is not rebuilt.
fn is_gap(row: &BlockRow) -> bool {
    row.dead_at.is_some() && row.replicas.is_empty() && row.bad.is_empty()
}

struct StripeRepairPlanner<'a> {
    stripe: &'a Stripe,
    facts: &'a ClusterFacts,
    margin: Margin,
    erasures: Erasures,
}

impl StripeRepairPlanner<'_> {
    fn is_running(&self, location: &BlockLocation) -> bool {
        self.facts.counted(location).is_some_and(|member| member.liveness <= Liveness::Held)
    }

    fn has_gap(&self) -> bool {
        self.stripe.members().any(|(_, row)| is_gap(row))
    }

    /// Returns a step for each block that has no replica at the column's home (invariant 2).
    fn bring_home(&self, column: &Column) -> Vec<StripeStep> {
        if !self.is_running(&column.home) {
            return Vec::new();
        }
        let step = |(block, row): &(BlockId, BlockRow)| match row.is_listed_on(column.home.storage) {
            false => self.restore(*block, row, column.home),
            // A damaged replica stays until it has a replacement, which therefore needs another volume first.
            true if self.erasures.contains(*block) => self.restore(*block, row, self.refuge(*block, row, column)?),
            true => {
                let has_copy = availability::dependable(row, self.facts).next().is_some();
                let drop = StripeStep::DropBad { block: *block, replica: column.home };
                (has_copy && row.bad.contains(&column.home)).then_some(drop)
            }
        };
        column.blocks.iter().filter(|(_, row)| !row.replicas.contains(&column.home)).filter_map(step).collect()
    }

    /// Chooses a volume for a block outside its home, if possible on a host that no other column depends on.
    fn refuge(&self, block: BlockId, row: &BlockRow, column: &Column) -> Option<BlockLocation> {
        let others = self.stripe.columns.iter().filter(|other| other.home != column.home);
        let occupied: Vec<NodeId> = others.map(|other| other.home.node).collect();
        let seed = repair::block_seed(block, SEED);
        let fits = |volume: &Candidate| volume.free >= row.length && !row.is_listed_on(volume.location.storage);
        let is_occupied = |volume: &Candidate| occupied.contains(&volume.location.node);
        let sampled =
            self.facts.sample(None, &SampleScope::ANYWHERE, seed, |volume| fits(volume) && !is_occupied(volume));
        let search = || {
            let fitting = self.facts.available().filter(|volume| fits(volume));
            fitting.min_by_key(|volume| (is_occupied(volume), placement::draw(volume, seed)))
        };
        sampled.or_else(search).map(|volume| volume.location)
    }

    /// Returns the step that creates a replica of a block, if the block can be read or computed now. Any K columns suffice.
    fn restore(&self, block: BlockId, row: &BlockRow, target: BlockLocation) -> Option<StripeStep> {
        if !self.erasures.contains(block) {
            return Some(StripeStep::Copy { block, sources: self.facts.all_sources(row), target });
        }
        if self.stripe.id.has_parity(block) {
            let has_all_data =
                !self.has_gap() && self.stripe.members().all(|(member, _)| !self.erasures.is_lost(*member));
            return has_all_data.then_some(StripeStep::Encode { index: block.number() as usize, target });
        }
        self.decode(block, target).filter(|_| !self.erasures.is_lost(block) && !is_gap(row))
    }

    fn decode(&self, block: BlockId, target: BlockLocation) -> Option<StripeStep> {
        let decoders: Vec<NodeId> =
            self.facts.sources(self.stripe.decoders()).into_iter().map(|location| location.node).collect();
        (!decoders.is_empty()).then_some(StripeStep::Decode { block, decoders, target })
    }

    /// Returns a step for each lost member that could be decoded if its damaged sources had their damage in different chunks.
    fn salvage(&self) -> Vec<StripeStep> {
        let hopeless = Erasures::unless(self.stripe, |row| !self.facts.all_sources(row).is_empty());
        let mut steps = Vec::new();
        for column in self.stripe.data() {
            for (block, row) in &column.blocks {
                if self.erasures.is_lost(*block) && !hopeless.is_lost(*block) && !is_gap(row) {
                    let home =
                        Some(column.home).filter(|home| self.is_running(home) && !row.is_listed_on(home.storage));
                    let target = home.or_else(|| self.refuge(*block, row, column));
                    steps.extend(target.and_then(|target| self.decode(*block, target)));
                }
            }
        }
        steps
    }

    /// Returns the removal of surplus replicas, if invariant 3 and the margins allow it.
    fn trim(&self) -> Option<StripeStep> {
        let is_complete = |column: &Column| {
            self.is_running(&column.home) && column.blocks.iter().all(|(_, row)| row.replicas.contains(&column.home))
        };
        let surplus = self.stripe.blocks().filter(|(_, row)| row.surplus() > 0);
        let blocks: Vec<BlockId> = surplus.map(|(block, _)| *block).collect();
        let may_trim = !blocks.is_empty() && self.stripe.columns.iter().all(is_complete) && self.trim_keeps_margins();
        may_trim.then_some(StripeStep::Trim { blocks })
    }

    fn trim_keeps_margins(&self) -> bool {
        let mut trimmed = self.stripe.clone();
        for Column { home, blocks } in &mut trimmed.columns {
            blocks.iter_mut().for_each(|(_, row)| row.replicas = vec![*home]);
        }
        let after = Margin::of_stripe(&trimmed, |location| availability::dependable_domain(location, self.facts));
        after != Margin::LOST
            && self.stripe.live_members().all(|(_, row)| {
                let before = availability::margin(row, self.facts).most(self.margin);
                after.keeps(before, self.facts.wanted_margin(row))
            })
    }

    /// Plans the steps that give the live members their replicas, and at last the retirement (invariant 4).
    fn plan_retirement(&self, reason: RetirementReason, work: &mut StripeWork) {
        let purpose = if reason == RetirementReason::DeadData { Purpose::FreeingSpace } else { Purpose::Protection };
        let mut steps = Vec::new();
        let mut needed = 0;
        let mut short = Vec::new();
        for column in self.stripe.data() {
            for (block, row) in column.blocks.iter().filter(|(_, row)| row.dead_at.is_none()) {
                let lacking = lacking_replicas(row, self.margin, self.facts);
                if lacking > 0 {
                    needed += lacking as u64 * row.length.get();
                    short.push(row);
                    steps.extend(self.add_replica((*block, &released(row)), column, purpose));
                }
            }
        }
        work.needs_most_space = self.facts.room_summary(purpose).total / RETIREMENT_HEADROOM < needed;
        let fits = match purpose {
            // A retirement that stopped halfway would keep the reserves from all other work.
            Purpose::FreeingSpace => self.has_room_for_copies(&short, needed),
            Purpose::Protection => !work.needs_most_space,
        };
        let steps = match needed {
            0 => vec![StripeStep::Retire],
            _ if fits => steps,
            _ => Vec::new(),
        };
        work.retirement = Some((reason, steps));
    }

    /// Returns whether further replicas of these blocks could take `needed` bytes, including the work reserves. A volume holds one of each at most.
    fn has_room_for_copies(&self, rows: &[&BlockRow], mut needed: u64) -> bool {
        let usable = |volume: &Candidate| {
            let absent = rows.iter().filter(|row| !row.replicas.contains(&volume.location));
            self.facts.usable_space(volume, Purpose::FreeingSpace).get().min(absent.map(|row| row.length.get()).sum())
        };
        self.facts.available().any(|volume| {
            needed = needed.saturating_sub(usable(volume));
            needed == 0
        })
    }

    fn add_replica(&self, (block, row): (BlockId, &BlockRow), column: &Column, purpose: Purpose) -> Option<StripeStep> {
        if self.erasures.contains(block) {
            return self.restore(block, row, self.refuge(block, row, column)?);
        }
        match repair::plan_for(purpose, (block, row), self.facts, SEED)?.1 {
            RepairStep::Copy { sources, target } => Some(StripeStep::Copy { block, sources, target }),
            RepairStep::DropBad { replica } => Some(StripeStep::DropBad { block, replica }),
            RepairStep::RemoveExcess { .. } => None,
        }
    }

    fn stuck_reason(&self) -> StuckReason {
        if self.erasures.lost_members(self.stripe).next().is_some() {
            return StuckReason::LostData;
        }
        let has_hosts = |count: usize| {
            let mut hosts = BTreeSet::new();
            self.facts.available().any(|volume| hosts.insert(&volume.host) && hosts.len() >= count)
        };
        let lacks_hosts = |row: &BlockRow| {
            let released = released(row);
            let health = repair::health(&released, self.facts);
            // A member that has all its replicas and still needs the stripe lacks a rack, or a host that is away.
            !has_hosts(health.wanted) || (!health.short() && lacking_replicas(row, self.margin, self.facts) > 0)
        };
        if self.stripe.live_members().any(|(_, row)| lacks_hosts(row)) {
            StuckReason::TooFewHosts
        } else {
            StuckReason::NoSpace
        }
    }
}
