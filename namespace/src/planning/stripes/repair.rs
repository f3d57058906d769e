//! Plans the next steps for a stripe.

use std::collections::BTreeSet;

use types::{BlockId, NodeId, StripeId};

use super::health::{Erasures, margin};
use super::homes::{self, HomeVerdict};
use super::replacement::lacking_replicas;
use super::retirement::{self, RetirementLimits, RetirementReason};
use crate::model::stripe::{Column, Stripe};
use crate::model::{BlockLocation, BlockRow};
use crate::planning::placement;
use crate::planning::repair::{self, Facts, Liveness, RepairStep, Urgency};

/// With at least this margin, the rebuild of a lost host is delayed.
const COMFORTABLE_MARGIN: i8 = 2;
/// A retirement begins only if the cluster has this multiple of the space that its replicas take.
const RETIREMENT_HEADROOM: u64 = 4;
/// Spreads the targets; any number does.
const SEED: u64 = 0x5791_9e5e;

/// Everything outside the state that the plan for a stripe depends on.
#[derive(Debug, Clone)]
pub struct StripeFacts {
    pub facts: Facts,
    /// The same, except that a host is dead only after the longer rebuild delay.
    pub delayed: Facts,
    pub limits: RetirementLimits,
    /// Stripes whose parity was found to be wrong.
    pub distrusted: BTreeSet<StripeId>,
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

/// The work that a stripe needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StripeWork {
    pub urgency: Urgency,
    /// Steps that bring the columns to their homes. They can run at the same time.
    pub repair: Vec<StripeStep>,
    /// Set if the steps only serve racks or media, and should run at the pace of a balance.
    pub is_optional: bool,
    /// The reason to dissolve the stripe, and the steps that give its live members their replicas.
    pub retirement: Option<(RetirementReason, Vec<StripeStep>)>,
    /// Set if the retirement can wait for new stripes to take the members. With lost columns or wrong parity, replicas come first.
    pub is_replaceable: bool,
}

impl StripeWork {
    /// Returns whether any step is possible now.
    pub fn has_steps(&self) -> bool {
        !self.repair.is_empty() || self.retirement.as_ref().is_some_and(|(_, steps)| !steps.is_empty())
    }

    /// Returns whether the stripe should be dissolved, and no step towards that is possible.
    pub fn is_stuck(&self) -> bool {
        self.retirement.is_some() && !self.has_steps()
    }
}

pub fn plan(stripe: &Stripe, StripeFacts { facts, delayed, limits, distrusted }: &StripeFacts) -> StripeWork {
    let margin = margin(stripe, facts, |location| facts.live(location).is_some());
    let urgency = Urgency { tidying: false, live: usize::try_from(margin + 1).unwrap_or(0), racks: 1 };
    let mut work =
        StripeWork { urgency, repair: Vec::new(), is_optional: false, retirement: None, is_replaceable: false };
    if stripe.live_members().next().is_none() {
        work.retirement = Some((RetirementReason::DeadData, vec![StripeStep::Retire]));
        return work;
    }
    let facts_of_homes = if margin >= COMFORTABLE_MARGIN { delayed } else { facts };
    let planner = Planner { stripe, facts, erasures: Erasures::of(stripe, facts) };
    let verdict = homes::examine(stripe, facts_of_homes, repair::turns(stripe.id.parity_block(0), SEED));
    let is_irreparable = verdict == HomeVerdict::NoHost
        || distrusted.contains(&stripe.id)
        || stripe.blocks().any(|(block, _)| planner.erasures.is_lost(*block));
    let reason = is_irreparable.then_some(RetirementReason::Irreparable);
    let reason = reason.or_else(|| retirement::reason(stripe, facts_of_homes, limits));
    work.retirement = reason.map(|reason| (reason, planner.replicate()));
    work.is_replaceable = work.retirement.as_ref().is_some_and(|(_, steps)| *steps != [StripeStep::Retire])
        && urgency.live > stripe.code.parity()
        && !distrusted.contains(&stripe.id)
        && retirement::goal(stripe, facts).stage.code.is_some();
    match verdict {
        HomeVerdict::Move { from, to, is_urgent } if is_urgent || reason.is_none() => {
            work.repair.push(StripeStep::MoveColumn { from, to });
            work.is_optional = !is_urgent;
        }
        _ => work.repair.extend(stripe.columns.iter().flat_map(|column| planner.bring_home(column))),
    }
    if work.repair.is_empty() && reason.is_none() {
        work.repair.extend(planner.trim());
    }
    work
}

struct Planner<'a> {
    stripe: &'a Stripe,
    facts: &'a Facts,
    erasures: Erasures,
}

impl Planner<'_> {
    fn is_running(&self, location: &BlockLocation) -> bool {
        self.facts.counted(location).is_some_and(|member| member.liveness <= Liveness::Held)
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
                row.bad.contains(&column.home).then_some(StripeStep::DropBad { block: *block, replica: column.home })
            }
        };
        column.blocks.iter().filter(|(_, row)| !row.replicas.contains(&column.home)).filter_map(step).collect()
    }

    /// Chooses a volume for a block outside its home, if possible on a host that no other column depends on.
    fn refuge(&self, block: BlockId, row: &BlockRow, column: &Column) -> Option<BlockLocation> {
        let others = self.stripe.columns.iter().filter(|other| other.home != column.home);
        let occupied: Vec<NodeId> = others.map(|other| other.home.node).collect();
        let seed = repair::turns(block, SEED);
        homes::available(self.facts)
            .filter(|volume| volume.free >= row.length && !row.is_listed_on(volume.location.storage))
            .min_by_key(|volume| (occupied.contains(&volume.location.node), placement::draw(volume, seed)))
            .map(|volume| volume.location)
    }

    /// Returns the step that creates a replica of a block, if the block can be read or computed now.
    fn restore(&self, block: BlockId, row: &BlockRow, target: BlockLocation) -> Option<StripeStep> {
        if !self.erasures.contains(block) {
            return Some(StripeStep::Copy { block, sources: self.facts.sources(&row.replicas), target });
        }
        if self.stripe.id.has_parity(block) {
            let has_all_data = self.stripe.members().all(|(member, _)| !self.erasures.contains(*member));
            return has_all_data.then_some(StripeStep::Encode { index: block.number() as usize, target });
        }
        let decoders = self.facts.sources(self.stripe.decoders()).into_iter().map(|location| location.node).collect();
        (!self.erasures.is_lost(block)).then_some(StripeStep::Decode { block, decoders, target })
    }

    /// Returns the removal of surplus replicas, if invariant 3 allows it.
    fn trim(&self) -> Option<StripeStep> {
        let is_complete = |column: &Column| {
            self.is_running(&column.home) && column.blocks.iter().all(|(_, row)| row.replicas.contains(&column.home))
        };
        let surplus = self.stripe.blocks().filter(|(_, row)| row.surplus() > 0);
        let blocks: Vec<BlockId> = surplus.map(|(block, _)| *block).collect();
        (!blocks.is_empty() && self.stripe.columns.iter().all(is_complete)).then_some(StripeStep::Trim { blocks })
    }

    /// Returns the steps that give the live members all their replicas, and at last the retirement (invariant 4).
    fn replicate(&self) -> Vec<StripeStep> {
        let (mut steps, mut needed) = (Vec::new(), 0);
        for column in self.stripe.data() {
            for (block, row) in column.blocks.iter().filter(|(_, row)| row.dead_at.is_none()) {
                let lacking = lacking_replicas(row, self.facts);
                if lacking > 0 {
                    needed += lacking as u64 * row.length.get();
                    steps.extend(self.add_replica(*block, &BlockRow { stripe: None, ..row.clone() }, column));
                }
            }
        }
        let free: u64 = homes::available(self.facts).map(|volume| volume.free.get()).sum();
        match needed {
            0 => vec![StripeStep::Retire],
            _ if free / RETIREMENT_HEADROOM < needed => Vec::new(),
            _ => steps,
        }
    }

    fn add_replica(&self, block: BlockId, row: &BlockRow, column: &Column) -> Option<StripeStep> {
        if self.erasures.contains(block) {
            return self.restore(block, row, self.refuge(block, row, column)?);
        }
        match repair::plan(block, row, self.facts, SEED)?.1 {
            RepairStep::Copy { sources, target } => Some(StripeStep::Copy { block, sources, target }),
            RepairStep::DropBad { replica } => Some(StripeStep::DropBad { block, replica }),
            _ => None,
        }
    }
}
