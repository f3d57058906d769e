//! Places a new block in a large cluster by drawing its volumes, under the rules of module `placement`.

use std::collections::BTreeSet;

use types::storage_class::Medium;

use crate::model::{BlockLocation, SpreadRule};
use crate::planning::facts::ClusterFacts;
use crate::planning::placement::{self, Candidate, Neighbour};
use crate::planning::sampler::SampleScope;

/// Returns `want` acceptable volumes that are alive and in service, best first, or `None` if only the exact search can decide.
pub fn sample(
    facts: &ClusterFacts,
    (want, medium): (usize, Option<Medium>),
    writer_host: Option<&str>,
    rule: SpreadRule,
    mut seed: u64,
    is_acceptable: impl Fn(&Candidate) -> bool,
) -> Option<Vec<BlockLocation>> {
    if facts.sampler(medium)?.has_dominant_host(want) {
        return None;
    }
    let mut local = writer_host.and_then(|host| facts.sample(medium, &SampleScope::Host(host), seed, &is_acceptable));
    let mut neighbours = Vec::new();
    let mut targets = Vec::new();
    while targets.len() < want {
        seed = placement::mix(!seed);
        let volume = local.take().or_else(|| facts.sample_beside(medium, (&neighbours, rule), seed, &is_acceptable))?;
        neighbours.push(Neighbour { host: &volume.host, rack: &volume.rack });
        targets.push(volume.location);
    }
    // Another rack outweighs the medium.
    let racks: BTreeSet<&str> = neighbours.iter().map(|neighbour| neighbour.rack).collect();
    (racks.len() >= rule.racks(want).min(facts.sampler(None)?.racks())).then_some(targets)
}

#[cfg(test)]
mod tests;
