//! Draws volumes at random, in a time that hardly depends on their number.
//!
//! The weights are the same as in the exact search in module `placement`. Drawing until a volume is acceptable
//! therefore has the same distribution as ranking all acceptable volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use types::StorageId;

use crate::model::SpreadRule;
use crate::planning::placement::{self, Candidate, Neighbour};

/// The volumes that are drawn before the caller falls back to the exact search.
const DRAWS: u64 = 32;

/// The part of a cluster from which a volume is drawn.
#[derive(Debug, Clone)]
pub(super) enum SampleScope<'a> {
    Host(&'a str),
    Racks(BTreeSet<&'a str>),
    OutsideRacks(BTreeSet<&'a str>),
}

impl SampleScope<'_> {
    pub(super) const ANYWHERE: Self = Self::OutsideRacks(BTreeSet::new());
}

/// Volumes as consecutive intervals with the lengths of their weights, ordered so that each rack and host is one interval.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct VolumeSampler {
    /// The end of each volume's interval.
    volumes: Vec<(u128, StorageId)>,
    /// With the number of hosts in each.
    racks: BTreeMap<String, (Range<u128>, usize)>,
    hosts: BTreeMap<String, Range<u128>>,
    free: u128,
    most_free_on_host: u128,
}

impl VolumeSampler {
    pub(super) fn new<'a>(volumes: impl Iterator<Item = &'a Candidate>) -> Self {
        let mut hosts: BTreeMap<(&str, &str), Vec<&Candidate>> = BTreeMap::new();
        let mut volumes: Vec<&Candidate> = volumes.collect();
        volumes.sort_by_key(|volume| volume.location.node);
        for node in volumes.chunk_by(|one, other| one.location.node == other.location.node) {
            hosts.entry((&node[0].rack, &node[0].host)).or_default().extend(node);
        }
        let mut sampler = Self::default();
        hosts.into_iter().for_each(|((rack, host), volumes)| sampler.add_host(rack, host, &volumes));
        sampler
    }

    fn add_host(&mut self, rack: &str, host: &str, volumes: &[&Candidate]) {
        let start = self.end();
        for volume in volumes {
            let weight = (volume.free.get() / (1 + u64::from(volume.writers))).max(1);
            self.volumes.push((self.end() + u128::from(weight), volume.location.storage));
        }
        let end = self.end();
        self.hosts.insert(host.to_owned(), start..end);
        let (interval, hosts) = self.racks.entry(rack.to_owned()).or_insert((start..end, 0));
        interval.end = end;
        *hosts += 1;
        let free = volumes.iter().map(|volume| u128::from(volume.free.get())).sum();
        self.free += free;
        self.most_free_on_host = self.most_free_on_host.max(free);
    }

    fn end(&self) -> u128 {
        self.volumes.last().map_or(0, |(end, _)| *end)
    }

    pub(super) fn racks(&self) -> usize {
        self.racks.len()
    }

    pub(super) fn has_rack_outside(&self, racks: &BTreeSet<&str>) -> bool {
        self.racks.keys().any(|rack| !racks.contains(rack.as_str()))
    }

    /// Returns whether a host has so much of the free space that it must get one of the replicas of every block.
    pub(super) const fn has_dominant_host(&self, replicas: usize) -> bool {
        replicas > 1 && self.most_free_on_host * replicas as u128 >= self.free
    }

    /// Returns the racks that a rule prefers for the next replica, among those with an unused host.
    pub(super) fn best_racks<'a>(&self, neighbours: &[Neighbour<'a>], rule: SpreadRule) -> SampleScope<'a> {
        let used: BTreeSet<&str> = neighbours.iter().map(|neighbour| neighbour.rack).collect();
        let penalty = |rack: &str| {
            let taken = neighbours.iter().filter(|other| other.rack == rack && self.hosts.contains_key(other.host));
            (self.racks.get(rack)?.1 > taken.count()).then(|| placement::rack_penalty(Some(rack), neighbours, rule))
        };
        let elsewhere = self.has_rack_outside(&used).then(|| placement::rack_penalty(None, neighbours, rule));
        let least = used.iter().copied().filter_map(penalty).chain(elsewhere).min();
        let (best, worse) = used.into_iter().partition(|rack| penalty(rack) == least);
        if elsewhere == least { SampleScope::OutsideRacks(worse) } else { SampleScope::Racks(best) }
    }

    /// Returns a few independent draws, or none if the scope has no volume.
    pub(super) fn draws(&self, scope: &SampleScope<'_>, seed: u64) -> impl Iterator<Item = StorageId> {
        let intervals = self.intervals(scope);
        let total: u128 = intervals.iter().map(|interval| interval.end - interval.start).sum();
        (0..DRAWS).map_while(move |attempt| {
            let random = placement::mix(placement::mix(seed) ^ !attempt);
            let mut offset = ((u128::from(random) << 64) | u128::from(placement::mix(random))).checked_rem(total)?;
            for interval in &intervals {
                let point = interval.start + offset;
                if point < interval.end {
                    return Some(self.volumes[self.volumes.partition_point(|(end, _)| *end <= point)].1);
                }
                offset = point - interval.end;
            }
            None
        })
    }

    fn intervals(&self, scope: &SampleScope<'_>) -> Vec<Range<u128>> {
        let of_rack = |rack: &&str| self.racks.get(*rack).map(|(interval, _)| interval.clone());
        match scope {
            SampleScope::Host(host) => Vec::from_iter(self.hosts.get(*host).cloned()),
            SampleScope::Racks(racks) => racks.iter().filter_map(of_rack).collect(),
            SampleScope::OutsideRacks(racks) => {
                // The intervals of racks are in the order of their names.
                let mut gaps = Vec::new();
                let mut start = 0;
                for rack in racks.iter().filter_map(of_rack) {
                    gaps.push(start..rack.start);
                    start = rack.end;
                }
                gaps.push(start..self.end());
                gaps
            }
        }
    }
}
