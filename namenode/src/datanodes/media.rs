//! Determines the medium of a volume, and places new blocks on a preferred medium.

use std::collections::BTreeSet;

use namespace::placement::{self, Candidate, Neighbour, Policy};
use namespace::row::BlockLocation;
use proto::v1;
use types::storage_class::Medium;

/// Returns the reported medium of a volume, or the default if it is missing or unknown.
pub(super) fn volume_medium(volume: Option<&v1::VolumeDetails>) -> Medium {
    volume.and_then(|volume| proto::medium(volume.medium, "VolumeDetails.medium").ok()?).unwrap_or_default()
}

/// Like [`placement::place`], but prefers `medium` as long as that reduces neither the replica count nor the rack
/// spread.
pub(super) fn place(
    candidates: &[Candidate],
    (replicas, medium): (usize, Option<Medium>),
    writer_host: Option<&str>,
    policy: Policy,
    seed: u64,
) -> Vec<BlockLocation> {
    let unconstrained = placement::place(candidates, replicas, writer_host, policy, seed);
    if medium.is_none() {
        return unconstrained;
    }
    let racks = |targets: &[BlockLocation]| {
        neighbours(candidates, targets).iter().map(|neighbour| neighbour.rack).collect::<BTreeSet<_>>().len()
    };
    let needed_racks = racks(&unconstrained).min(policy.racks(replicas));
    let matching: Vec<_> = candidates.iter().filter(|candidate| Some(candidate.medium) == medium).cloned().collect();
    let preferred = placement::place(&matching, replicas, writer_host, policy, seed);
    let mut completed = (1..=preferred.len()).rev().map(|count| {
        let existing = neighbours(candidates, &preferred[..count]);
        let others = placement::extend(candidates, &existing, replicas - count, writer_host, policy, seed);
        [&preferred[..count], &others].concat()
    });
    completed.find(|targets| racks(targets) >= needed_racks).unwrap_or(unconstrained)
}

fn neighbours<'a>(candidates: &'a [Candidate], targets: &[BlockLocation]) -> Vec<Neighbour<'a>> {
    let chosen = targets.iter().filter_map(|target| candidates.iter().find(|candidate| candidate.location == *target));
    chosen.map(|candidate| Neighbour { host: &candidate.host, rack: &candidate.rack }).collect()
}

#[cfg(test)]
mod tests {
    use Medium::{Archive, Hdd, Ssd};
    use types::{ByteSize, NodeId, StorageId};

    use super::*;

    /// Places three replicas on volumes that are given as host, rack and medium. Returns, for many seeds, the numbers of replicas on
    /// SSD and of racks.
    fn outcomes(volumes: &[(u8, u8, Medium)]) -> BTreeSet<(usize, usize)> {
        let candidate = |(index, (host, rack, medium)): (u8, &(u8, u8, Medium))| Candidate {
            location: BlockLocation { node: NodeId::new((*host).into()), storage: StorageId::from_bytes([index; 16]) },
            host: format!("host{host}"),
            rack: format!("/rack{rack}"),
            medium: *medium,
            capacity: ByteSize::mib(100),
            free: ByteSize::mib(100),
            writers: 0,
        };
        let candidates: Vec<_> = (0..).zip(volumes).map(candidate).collect();
        let outcome = |seed| {
            let targets = place(&candidates, (3, Some(Ssd)), Some("host1"), Policy::TwoRacks, seed);
            let chosen: Vec<_> = candidates.iter().filter(|candidate| targets.contains(&candidate.location)).collect();
            assert_eq!(chosen.iter().map(|candidate| &candidate.host).collect::<BTreeSet<_>>().len(), 3);
            let racks: BTreeSet<_> = chosen.iter().map(|candidate| &candidate.rack).collect();
            (chosen.iter().filter(|candidate| candidate.medium == Ssd).count(), racks.len())
        };
        (0..100).map(outcome).collect()
    }

    #[test]
    fn all_replicas_use_the_medium_if_enough_hosts_have_it() {
        let volumes = [(1, 1, Hdd), (2, 1, Ssd), (2, 1, Hdd), (3, 1, Ssd), (3, 1, Archive), (4, 1, Ssd)];
        assert_eq!(outcomes(&volumes), [(3, 1)].into());
    }

    #[test]
    fn other_media_take_the_remaining_replicas() {
        assert_eq!(outcomes(&[(1, 1, Hdd), (2, 1, Hdd), (3, 1, Hdd), (4, 1, Ssd), (4, 1, Hdd)]), [(1, 1)].into());
        assert_eq!(outcomes(&[(1, 1, Hdd), (2, 1, Hdd), (3, 1, Archive)]), [(0, 1)].into());
    }

    #[test]
    fn second_rack_outweighs_the_medium() {
        assert_eq!(outcomes(&[(1, 1, Ssd), (2, 1, Ssd), (3, 1, Ssd), (4, 2, Hdd), (5, 2, Hdd)]), [(2, 2)].into());
    }

    #[test]
    fn unreported_and_unknown_media_count_as_hdd() {
        let volume = |medium| v1::VolumeDetails { medium, ..Default::default() };
        assert_eq!([0, 1, 3, 99].map(|medium| volume_medium(Some(&volume(medium)))), [Hdd, Ssd, Archive, Hdd]);
        assert_eq!(volume_medium(None), Hdd);
    }
}
