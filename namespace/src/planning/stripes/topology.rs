//! Chooses the code that fits the hosts and racks of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use types::storage_class::{CodeChoice, ErasureCode, Medium};

use crate::model::class::StorageGoal;
use crate::model::margin::AUTO_PARITY;
use crate::planning::placement::Candidate;
use crate::planning::repair::{Availability, Facts, Member};

/// The reason why a block keeps its replicas although its class requests a code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CodingObstacle {
    TooFewHosts,
    TooFewRacks,
    /// There are not enough similar blocks on different hosts to fill a stripe.
    TooFewBlocks,
    /// No volumes have room for the parity.
    NoSpace,
    /// It lacks replicas, or has none on the medium of its class.
    NotInPlace,
    /// Its replicas tolerate more losses than the code.
    TooManyReplicas,
    TooLong,
}

/// Returns the volumes of a medium that stay in the cluster, whether or not they are running.
fn volumes(facts: &Facts, medium: Option<Medium>) -> impl Iterator<Item = &Member> {
    facts.members.values().filter(move |member| {
        member.candidate.has_medium(medium) && facts.availability(member.candidate.location) != Availability::Draining
    })
}

/// Returns the number of racks whose loss a stripe should survive.
pub(super) fn rack_losses(facts: &Facts, goal: &StorageGoal) -> usize {
    let wanted = if goal.ignores_racks { 0 } else { 1 + usize::from(goal.extra_racks) };
    let mut racks = BTreeSet::new();
    for member in volumes(facts, goal.stage.medium) {
        racks.insert(&member.candidate.rack);
        if racks.len() > wanted {
            break;
        }
    }
    racks.len().saturating_sub(1)
}

/// Returns the most columns of a stripe that one rack may hold.
pub(super) fn rack_limit(facts: &Facts, goal: &StorageGoal, parity: usize) -> usize {
    parity.checked_div(rack_losses(facts, goal)).map_or(usize::MAX, |limit| limit.max(1))
}

/// Returns the code for new stripes. With too few hosts or racks it has fewer data columns than requested, but never less parity.
pub fn choose_code(choice: CodeChoice, goal: &StorageGoal, facts: &Facts) -> Result<ErasureCode, CodingObstacle> {
    let counted =
        volumes(facts, goal.stage.medium).filter(|member| facts.counted(&member.candidate.location).is_some());
    let racks = hosts_by_rack(counted);
    let hosts: usize = racks.iter().sum();
    let (data, parity) = match (choice, hosts) {
        (CodeChoice::Fixed(code), _) => (code.data(), code.parity()),
        (CodeChoice::Auto, ..10) => (4, AUTO_PARITY),
        (CodeChoice::Auto, 10..15) => (6, 3),
        (CodeChoice::Auto, 15..) => (10, 4),
    };
    let narrowed = |columns: usize| ErasureCode::new(data.min(columns.saturating_sub(parity)), parity);
    narrowed(hosts).ok_or(CodingObstacle::TooFewHosts)?;
    narrowed(columns(&racks, rack_limit(facts, goal, parity))).ok_or(CodingObstacle::TooFewRacks)
}

/// Returns whether the racks could hold a stripe of this code if all their hosts were running.
pub(super) fn fits_racks(code: ErasureCode, goal: &StorageGoal, facts: &Facts) -> bool {
    let racks = hosts_by_rack(volumes(facts, goal.stage.medium));
    let limited = columns(&racks, rack_limit(facts, goal, code.parity()));
    limited >= code.width().min(racks.iter().sum())
}

fn hosts_by_rack<'a>(volumes: impl Iterator<Item = &'a Member>) -> Vec<usize> {
    let mut racks: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for Member { candidate, .. } in volumes {
        racks.entry(&candidate.rack).or_default().insert(&candidate.host);
    }
    racks.values().map(BTreeSet::len).collect()
}

fn columns(racks: &[usize], limit: usize) -> usize {
    racks.iter().map(|hosts| limit.min(*hosts)).sum()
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

    /// Returns whether another home on this volume keeps invariant 1.
    pub(super) fn admits(&self, volume: &Candidate) -> bool {
        !self.has_host(volume) && !self.is_rack_full(volume)
    }
}
