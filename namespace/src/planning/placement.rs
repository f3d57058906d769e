//! Chooses where the replicas of a block go: a pure function over an ordered score.
//!
//! No host gets two replicas. The first goes to the writer's host if that is a datanode, and the second to another
//! rack. Depending on the [`SpreadRule`], the third goes to the rack of the second, so that the block crosses racks
//! once, or to a third rack. Further replicas go to the least used racks. Losing a rack thus loses at most two of three
//! replicas, or one.
//!
//! Within these rules the choice is random, weighted by free space: all volumes share the load, and fill up at the same time.

use std::collections::BTreeMap;

use types::storage_class::Medium;
use types::{ByteSize, NodeId, StorageId};

use crate::model::{BlockLocation, SpreadRule};

/// A storage that may take a replica. The caller leaves out those that are dead, failed or without room for a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub location: BlockLocation,
    pub host: String,
    pub rack: String,
    pub medium: Medium,
    pub capacity: ByteSize,
    pub free: ByteSize,
    /// The number of blocks that are being written to it.
    pub writers: u32,
}

impl Candidate {
    /// Returns whether the volume has this medium, or none is requested.
    pub fn has_medium(&self, medium: Option<Medium>) -> bool {
        medium.is_none_or(|medium| medium == self.medium)
    }
}

/// The host and rack of an existing or already chosen replica, which constrain further choices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Neighbour<'a> {
    pub host: &'a str,
    pub rack: &'a str,
}

/// Chooses at most `count` locations, best first; fewer when there are not enough hosts. `seed` is the source of
/// randomness.
pub fn place(
    candidates: &[Candidate],
    count: usize,
    writer_host: Option<&str>,
    policy: SpreadRule,
    seed: u64,
) -> Vec<BlockLocation> {
    extend(candidates, &[], count, writer_host, policy, seed)
}

/// Chooses at most `count` locations in addition to the existing replicas.
pub fn extend(
    candidates: &[Candidate],
    existing: &[Neighbour<'_>],
    count: usize,
    writer_host: Option<&str>,
    rule: SpreadRule,
    seed: u64,
) -> Vec<BlockLocation> {
    let mut neighbours = existing.to_vec();
    let mut targets = Vec::with_capacity(count.min(candidates.len()));
    for remaining in (1..=count).rev() {
        let is_on_unused_host = |candidate: &&Candidate| neighbours.iter().all(|other| other.host != candidate.host);
        let eligible_candidates = || candidates.iter().filter(is_on_unused_host);
        let dominant = dominant_host(eligible_candidates(), remaining);
        let best = eligible_candidates().min_by_key(|candidate| Score {
            is_remote: neighbours.is_empty() && writer_host.is_some_and(|host| host != candidate.host),
            rack: rack_penalty(Some(&candidate.rack), &neighbours, rule),
            off_dominant_host: dominant != Some(&candidate.host),
            draw: draw(candidate, seed),
            id: (candidate.location.node, candidate.location.storage),
        });
        let Some(best) = best else { break };
        neighbours.push(Neighbour { host: &best.host, rack: &best.rack });
        targets.push(best.location);
    }
    targets
}

/// The rank of a candidate. Lower is better, and earlier fields outweigh later ones.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    /// Whether the candidate is not on the writer's host. Set only for the first replica.
    is_remote: bool,
    rack: usize,
    off_dominant_host: bool,
    draw: u64,
    id: (NodeId, StorageId),
}

/// Returns the host with so much free space that it needs a replica of every block to fill up with the others. Returns
/// `None` if there is none, or if every host gets a replica anyway.
fn dominant_host<'a>(candidates: impl Iterator<Item = &'a Candidate>, replicas: usize) -> Option<&'a str> {
    if replicas < 2 {
        return None;
    }
    let mut free_by_host: BTreeMap<&str, u128> = BTreeMap::new();
    for candidate in candidates {
        *free_by_host.entry(&candidate.host).or_default() += u128::from(candidate.free.get());
    }
    let (host, free) = free_by_host.iter().max_by_key(|(_, free)| **free)?;
    (free_by_host.len() > replicas && free * replicas as u128 >= free_by_host.values().sum()).then_some(*host)
}

/// Weighted rendezvous hashing: a candidate has the lowest draw with a probability that is proportional to its weight.
pub(super) fn draw(candidate: &Candidate, seed: u64) -> u64 {
    let weight = candidate.free.get().max(1) as f64 / (1.0 + f64::from(candidate.writers));
    let uniform = ((location_hash(candidate.location, seed) >> 11) + 1) as f64 / (1_u64 << 53) as f64;
    // Non-negative floats have the order of their bits.
    (uniform.ln().abs() / weight).to_bits()
}

/// Returns the penalty of a rack, given the existing replicas; 0 is best. `None` stands for a rack without any of them.
pub(super) fn rack_penalty(rack: Option<&str>, neighbours: &[Neighbour<'_>], rule: SpreadRule) -> usize {
    let replicas_in_rack = neighbours.iter().filter(|other| Some(other.rack) == rack).count();
    match (rule, neighbours) {
        (SpreadRule::TwoRacks, [first, second]) if first.rack != second.rack => usize::from(rack != Some(second.rack)),
        _ => replicas_in_rack,
    }
}

/// Hashes a location with a seed (FNV-1a, then a finalizer).
pub(super) fn location_hash(location: BlockLocation, seed: u64) -> u64 {
    let bytes = seed.to_be_bytes().into_iter().chain(location.node.get().to_be_bytes());
    let bytes = bytes.chain(*location.storage.as_bytes());
    let hash = bytes
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
    mix(hash)
}

/// Returns a number of which each bit depends on every bit of the input.
pub(super) const fn mix(hash: u64) -> u64 {
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}

#[cfg(test)]
mod tests;
