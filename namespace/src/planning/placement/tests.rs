use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

fn candidate(id: u8, rack: &str) -> Candidate {
    Candidate {
        location: BlockLocation { node: NodeId::new(100 + u64::from(id)), storage: StorageId::from_bytes([id; 16]) },
        host: format!("dn{id}"),
        rack: rack.to_owned(),
        medium: Default::default(),
        capacity: ByteSize::new(1000),
        free: ByteSize::new(1000),
        writers: 0,
    }
}

fn ids(locations: &[BlockLocation]) -> Vec<u64> {
    locations.iter().map(|location| location.node.get() - 100).collect()
}

#[test]
fn first_replica_is_on_writer_host() {
    let candidates: Vec<_> = (1..=5).map(|id| candidate(id, "/r")).collect();
    for seed in 0..50 {
        assert_eq!(ids(&place(&candidates, 3, Some("dn4"), SpreadRule::TwoRacks, seed))[0], 4);
    }
    assert_eq!(place(&candidates, 3, Some("elsewhere"), SpreadRule::TwoRacks, 1).len(), 3);
}

#[test]
fn second_and_third_replica_share_another_rack() {
    let candidates: Vec<_> = (1..=9).map(|id| candidate(id, ["/a", "/b", "/c"][usize::from(id % 3)])).collect();
    let rack = |id: u64| id % 3;
    for seed in 0..50 {
        let targets = ids(&place(&candidates, 3, None, SpreadRule::TwoRacks, seed));
        assert_ne!(rack(targets[0]), rack(targets[1]));
        assert_eq!(rack(targets[1]), rack(targets[2]));
    }
}

#[test]
fn spread_rule_uses_all_racks() {
    let candidates: Vec<_> = (1..=9).map(|id| candidate(id, ["/a", "/b", "/c"][usize::from(id % 3)])).collect();
    for seed in 0..50 {
        let targets = ids(&place(&candidates, 5, None, SpreadRule::Spread, seed));
        let racks = |count: usize| targets[..count].iter().map(|id| id % 3).collect::<BTreeSet<_>>().len();
        assert_eq!((racks(2), racks(3), racks(5)), (2, 3, 3), "{targets:?}");
    }
}

/// Under every rule, a replica survives the loss of one rack if the cluster has at least two.
#[test]
fn replicas_span_at_least_two_racks() {
    for racks in 2..5_u8 {
        let candidates: Vec<_> = (1..=8).map(|id| candidate(id, &format!("/r{}", id % racks))).collect();
        for (policy, replicas) in [(SpreadRule::TwoRacks, 2), (SpreadRule::TwoRacks, 3), (SpreadRule::Spread, 3)] {
            for seed in 0..50 {
                let targets = ids(&place(&candidates, replicas, Some("dn5"), policy, seed));
                let used_racks: BTreeSet<_> = targets.iter().map(|id| id % u64::from(racks)).collect();
                assert_eq!(
                    used_racks.len(),
                    policy.racks(replicas).min(racks.into()),
                    "{policy:?} of {racks}: {targets:?}"
                );
            }
        }
    }
}

/// Counts the replicas that each candidate gets of 4,000 blocks.
fn replica_counts(candidates: &[Candidate], replicas: usize) -> Vec<usize> {
    let targets: Vec<u64> =
        (0..4000).flat_map(|seed| ids(&place(candidates, replicas, None, SpreadRule::TwoRacks, seed))).collect();
    (1..=candidates.len() as u64).map(|id| targets.iter().filter(|other| **other == id).count()).collect()
}

#[test]
fn shares_follow_free_space_and_load() {
    let mut candidates: Vec<_> = (1..=4).map(|id| candidate(id, "/r")).collect();
    candidates[0].free = ByteSize::new(500);
    candidates[1].writers = 1;
    let shares = replica_counts(&candidates, 1);
    let is_close = |(share, expected): (&usize, usize)| share.abs_diff(expected) < 100;
    assert!(shares.iter().zip([667, 667, 1333, 1333]).all(is_close), "{shares:?}");
}

#[test]
fn new_disk_does_not_starve_others() {
    let mut candidates: Vec<_> = (1..=5).map(|id| candidate(id, "/r")).collect();
    for (candidate, free) in candidates.iter_mut().zip([780, 800, 1000, 800, 790]) {
        candidate.free = ByteSize::new(free);
    }
    let shares = replica_counts(&candidates, 3);
    assert!(shares.iter().all(|share| (2100..2900).contains(share)), "{shares:?}");
}

#[test]
fn equal_volumes_are_chosen_evenly() {
    let candidates: Vec<_> = (1..=6).map(|id| candidate(id, "/r")).collect();
    let mut first_choice_counts = [0; 7];
    for seed in 0..600 {
        first_choice_counts[usize::try_from(ids(&place(&candidates, 1, None, SpreadRule::TwoRacks, seed))[0])
            .expect("the value is in range")] += 1;
    }
    assert!(first_choice_counts[1..].iter().all(|count| (50..150).contains(count)), "{first_choice_counts:?}");
}

proptest! {
    #[test]
    fn no_two_replicas_share_a_host(
        hosts in prop::collection::vec((0_u8..6, 0_u8..3, 0_u64..1000, 0_u32..3), 0..12),
        replicas in 0_usize..6,
        seed: u64,
    ) {
        let candidates: Vec<_> = (0..).zip(&hosts).map(|(id, (host, rack, free, writers))| Candidate {
            host: format!("dn{host}"),
            free: ByteSize::new(*free),
            writers: *writers,
            ..candidate(id, &format!("/r{rack}"))
        }).collect();
        let targets = place(&candidates, replicas, Some("dn0"), SpreadRule::TwoRacks, seed);
        let host_of = |location: &BlockLocation| {
            candidates.iter().find(|candidate| candidate.location == *location).expect("the target is a candidate").host.clone()
        };
        let used_hosts: BTreeSet<_> = targets.iter().map(host_of).collect();
        let all_hosts: BTreeSet<_> = candidates.iter().map(|candidate| candidate.host.clone()).collect();
        prop_assert_eq!(used_hosts.len(), targets.len());
        prop_assert_eq!(targets.len(), replicas.min(all_hosts.len()), "the host count limits the targets");
        prop_assert_eq!(&targets, &place(&candidates, replicas, Some("dn0"), SpreadRule::TwoRacks, seed));
        let mut reversed = candidates.clone();
        reversed.reverse();
        prop_assert_eq!(&targets, &place(&reversed, replicas, Some("dn0"), SpreadRule::TwoRacks, seed), "the order of candidates does not matter");
    }
}
