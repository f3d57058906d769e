//! Chooses the code that fits the hosts and racks of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use types::storage_class::{CodeChoice, ErasureCode};

use crate::model::class::StorageGoal;
use crate::model::margin::AUTO_PARITY;
use crate::planning::placement::Candidate;
use crate::planning::repair::ClusterFacts;
use crate::planning::sampler::SampleScope;

/// The reason why a block keeps its replicas although its class requests a code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CodingObstacle {
    TooFewHosts,
    TooFewRacks,
    /// There are not enough similar blocks on different hosts to fill a stripe.
    TooFewBlocks,
    /// No volumes have room for the parity.
    NoSpace,
    /// The block lacks replicas, or has none on the medium of its class.
    NotInPlace,
    /// The replicas of the block tolerate more losses than the code.
    TooManyReplicas,
    TooLong,
}

/// Returns the number of racks whose loss a stripe should survive.
pub(super) fn rack_losses(facts: &ClusterFacts, goal: &StorageGoal) -> usize {
    let wanted = if goal.ignores_racks { 0 } else { 1 + usize::from(goal.extra_racks) };
    facts.rack_census(goal.stage.medium).staying.len().saturating_sub(1).min(wanted)
}

/// Returns the most columns of a stripe that one rack may hold.
pub(super) fn rack_limit(facts: &ClusterFacts, goal: &StorageGoal, parity: usize) -> usize {
    parity.checked_div(rack_losses(facts, goal)).map_or(usize::MAX, |limit| limit.max(1))
}

/// Returns the code for new stripes. With too few hosts or racks it has fewer data columns than requested, but never less parity.
pub fn choose_code(
    choice: CodeChoice,
    goal: &StorageGoal,
    facts: &ClusterFacts,
) -> Result<ErasureCode, CodingObstacle> {
    let racks = &facts.rack_census(goal.stage.medium).counted;
    let hosts: usize = racks.values().sum();
    let (data, parity) = match (choice, hosts) {
        (CodeChoice::Fixed(code), _) => (code.data(), code.parity()),
        (CodeChoice::Auto, ..10) => (4, AUTO_PARITY),
        (CodeChoice::Auto, 10..15) => (6, 3),
        (CodeChoice::Auto, 15..) => (10, 4),
    };
    let narrowed = |columns: usize| ErasureCode::new(data.min(columns.saturating_sub(parity)), parity);
    narrowed(hosts).ok_or(CodingObstacle::TooFewHosts)?;
    narrowed(columns(racks, rack_limit(facts, goal, parity))).ok_or(CodingObstacle::TooFewRacks)
}

/// Returns whether the racks could hold a stripe of this code if all their hosts were running.
pub(super) fn fits_racks(code: ErasureCode, goal: &StorageGoal, facts: &ClusterFacts) -> bool {
    let racks = &facts.rack_census(goal.stage.medium).staying;
    let limited = columns(racks, rack_limit(facts, goal, code.parity()));
    limited >= code.width().min(racks.values().sum())
}

fn columns(racks: &BTreeMap<String, usize>, limit: usize) -> usize {
    racks.values().map(|hosts| limit.min(*hosts)).sum()
}

/// The hosts and racks that the homes of a stripe occupy.
#[derive(Debug)]
pub(super) struct Occupancy<'a> {
    homes: Vec<&'a Candidate>,
    rack_limit: usize,
}

impl<'a> Occupancy<'a> {
    pub(super) fn new(homes: impl IntoIterator<Item = &'a Candidate>, rack_limit: usize) -> Self {
        Self { homes: homes.into_iter().collect(), rack_limit }
    }

    pub(super) fn add(&mut self, home: &'a Candidate) {
        self.homes.push(home);
    }

    pub(super) fn has_host(&self, volume: &Candidate) -> bool {
        self.homes.iter().any(|home| home.host == volume.host)
    }

    pub(super) fn is_rack_full(&self, volume: &Candidate) -> bool {
        self.homes.iter().filter(|home| home.rack == volume.rack).count() >= self.rack_limit
    }

    /// Returns the racks that are not full, or all if every rack is.
    pub(super) fn best_racks(&self, facts: &ClusterFacts) -> SampleScope<'a> {
        let Some(sampler) = facts.sampler(None) else { return SampleScope::ANYWHERE };
        let full: BTreeSet<&str> =
            self.homes.iter().filter(|home| self.is_rack_full(home)).map(|home| home.rack.as_str()).collect();
        if sampler.has_rack_outside(&full) { SampleScope::OutsideRacks(full) } else { SampleScope::ANYWHERE }
    }

    /// Returns whether another home on this volume keeps invariant 1.
    pub(super) fn admits(&self, volume: &Candidate) -> bool {
        !self.has_host(volume) && !self.is_rack_full(volume)
    }
}
