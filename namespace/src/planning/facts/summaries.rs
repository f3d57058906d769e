//! Summaries of all volumes, which frozen facts compute once, so that the plan for one block does not read every volume.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use types::storage_class::Medium;
use types::{ByteSize, NodeId, StorageId};

use super::{Availability, ClusterFacts, Liveness, Purpose, VolumeFacts};
use crate::model::SpreadRule;
use crate::planning::placement::{Candidate, Neighbour};
use crate::planning::sampler::{SampleScope, VolumeSampler};

/// Up to this number of volumes, planners rank all of them.
const MAX_RANKED: usize = 64;

/// One value for all volumes, and one for each medium.
type ByMedium<T> = [OnceLock<T>; Medium::ALL.len() + 1];

/// The cache of [`ClusterFacts::frozen`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct VolumeSummaries {
    samplers: ByMedium<VolumeSampler>,
    racks: ByMedium<RackCensus>,
    room: [OnceLock<RoomSummary>; 2],
    volume_of_node: OnceLock<BTreeMap<NodeId, StorageId>>,
}

/// The number of hosts in each rack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::planning) struct RackCensus {
    /// Hosts that stay in the cluster, whether or not they are running.
    pub(in crate::planning) staying: BTreeMap<String, usize>,
    /// The hosts of `staying` whose replicas count.
    pub(in crate::planning) counted: BTreeMap<String, usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::planning) struct RoomSummary {
    /// The bytes that the available volumes can take together.
    pub(in crate::planning) total: u64,
    /// No running volume in service can take more than this.
    pub(in crate::planning) largest: ByteSize,
}

fn slot(medium: Option<Medium>) -> usize {
    medium.map_or(0, |medium| medium as usize + 1)
}

impl ClusterFacts {
    /// Returns facts that cache their summaries, and whose planners sample large clusters. They must be frozen again after a change.
    #[must_use]
    pub fn frozen(self) -> Self {
        Self { summaries: Some(Arc::default()), ..self }
    }

    fn summary<T: Clone>(
        &self,
        cell: impl FnOnce(&VolumeSummaries) -> &OnceLock<T>,
        compute: impl FnOnce() -> T,
    ) -> Cow<'_, T> {
        match &self.summaries {
            Some(summaries) => Cow::Borrowed(cell(summaries).get_or_init(compute)),
            None => Cow::Owned(compute()),
        }
    }

    pub(in crate::planning) fn rack_census(&self, medium: Option<Medium>) -> Cow<'_, RackCensus> {
        let staying = || {
            let volumes = self.members.values().map(|member| &member.candidate);
            volumes.filter(|volume| {
                volume.has_medium(medium) && self.availability(volume.location) != Availability::Draining
            })
        };
        let count = || RackCensus {
            staying: hosts_by_rack(staying()),
            counted: hosts_by_rack(staying().filter(|volume| self.counted(&volume.location).is_some())),
        };
        self.summary(|summaries| &summaries.racks[slot(medium)], count)
    }

    /// Returns the number of racks with volumes that stay in the cluster.
    pub fn racks(&self) -> usize {
        self.rack_census(None).staying.len()
    }

    pub(in crate::planning) fn room_summary(&self, purpose: Purpose) -> RoomSummary {
        let is_target = |member: &&VolumeFacts| {
            member.liveness <= Liveness::Held && self.availability(member.candidate.location) == Availability::InService
        };
        let rooms = self.members.values().filter(is_target).map(|member| self.usable_space(&member.candidate, purpose));
        let sum = || RoomSummary {
            total: self.available().map(|volume| self.usable_space(volume, purpose).get()).fold(0, u64::saturating_add),
            largest: rooms.max().unwrap_or(ByteSize::ZERO),
        };
        *self.summary(|summaries| &summaries.room[purpose as usize], sum)
    }

    /// Returns any volume of a datanode that has not failed.
    pub(in crate::planning) fn volume_of_node(&self, node: NodeId) -> Option<&VolumeFacts> {
        let index =
            || self.members.iter().map(|(storage, member)| (member.candidate.location.node, *storage)).collect();
        self.members.get(self.summary(|summaries| &summaries.volume_of_node, index).get(&node)?)
    }

    /// Returns the sampler of the available volumes of a medium, or of all if it has none. Small clusters have no sampler.
    pub(in crate::planning) fn sampler(&self, medium: Option<Medium>) -> Option<&VolumeSampler> {
        let summaries = self.summaries.as_ref().filter(|_| self.members.len() > MAX_RANKED)?;
        let build = || VolumeSampler::new(self.available().filter(|volume| volume.has_medium(medium)));
        let sampler = summaries.samplers[slot(medium)].get_or_init(build);
        if medium.is_some() && sampler.racks() == 0 { self.sampler(None) } else { Some(sampler) }
    }

    /// Draws an available volume that is acceptable. `None` does not mean that there is none.
    pub(in crate::planning) fn sample(
        &self,
        medium: Option<Medium>,
        scope: &SampleScope<'_>,
        seed: u64,
        is_acceptable: impl Fn(&Candidate) -> bool,
    ) -> Option<&Candidate> {
        let draws = self.sampler(medium)?.draws(scope, seed);
        draws.filter_map(|storage| Some(&self.members.get(&storage)?.candidate)).find(|volume| is_acceptable(volume))
    }

    /// Draws the volume for one more replica, on another host and in the racks that a rule prefers.
    pub(in crate::planning) fn sample_beside(
        &self,
        medium: Option<Medium>,
        (neighbours, rule): (&[Neighbour<'_>], SpreadRule),
        seed: u64,
        is_acceptable: impl Fn(&Candidate) -> bool,
    ) -> Option<&Candidate> {
        let sampler = self.sampler(medium)?;
        let fits =
            |volume: &Candidate| neighbours.iter().all(|other| other.host != volume.host) && is_acceptable(volume);
        let draw = |rule| self.sample(medium, &sampler.best_racks(neighbours, rule), seed, fits);
        // If the rack of the second replica is full, a third rack protects at least as well.
        draw(rule).or_else(|| draw(SpreadRule::Spread))
    }
}

fn hosts_by_rack<'a>(volumes: impl Iterator<Item = &'a Candidate>) -> BTreeMap<String, usize> {
    let nodes: BTreeMap<NodeId, &Candidate> = volumes.map(|volume| (volume.location.node, volume)).collect();
    let mut racks: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for volume in nodes.into_values() {
        racks.entry(&volume.rack).or_default().insert(&volume.host);
    }
    racks.into_iter().map(|(rack, hosts)| (rack.to_owned(), hosts.len())).collect()
}
