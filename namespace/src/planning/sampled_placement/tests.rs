use std::cell::Cell;
use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use types::{BlockId, ByteSize, GenStamp, InodeId, NodeId, StorageId};

use super::*;
use crate::model::{BlockRow, BlockState};
use crate::planning::repair::{self, Liveness, RepairStep, VolumeFacts};

/// Returns a cluster with these numbers of hosts in its racks, and 12 volumes in each host. The odd hosts have three times the space.
fn cluster(racks: &[usize]) -> ClusterFacts {
    let hosts = racks.iter().enumerate().flat_map(|(rack, hosts)| std::iter::repeat_n(rack, *hosts));
    let volumes = (0_u64..).zip(hosts).flat_map(|(host, rack)| (0..12).map(move |volume| (host, rack, volume)));
    let members = volumes.map(|(host, rack, volume)| {
        let storage = StorageId::from_bytes(u128::from(host * 12 + volume).to_be_bytes());
        let candidate = Candidate {
            location: BlockLocation { node: NodeId::new(host), storage },
            host: format!("host{host}"),
            rack: format!("/rack{rack}"),
            medium: if rack == 0 { Medium::Ssd } else { Medium::Hdd },
            capacity: ByteSize::gib(4),
            free: ByteSize::gib(1 + host % 2 * 2),
            writers: 0,
        };
        (storage, VolumeFacts { candidate, liveness: Liveness::Alive })
    });
    ClusterFacts { members: members.collect(), ..ClusterFacts::default() }.frozen()
}

fn neighbours<'a>(facts: &'a ClusterFacts, targets: &[BlockLocation]) -> Vec<Neighbour<'a>> {
    let volumes = targets.iter().map(|target| &facts.members[&target.storage].candidate);
    volumes.map(|volume| Neighbour { host: &volume.host, rack: &volume.rack }).collect()
}

#[test]
fn few_volumes_are_examined_at_any_size() {
    for racks in [vec![5, 5], vec![1000], vec![1; 1000], vec![20; 50], vec![998, 2]] {
        let facts = cluster(&racks);
        let examined = Cell::new(0);
        let count = |_: &Candidate| examined.replace(examined.get() + 1) < u32::MAX;
        let placed = (0..500).filter_map(|seed| sample(&facts, (3, None), None, SpreadRule::TwoRacks, seed, count));
        assert_eq!((placed.count(), examined.get()), (500, 1500), "{racks:?}");
    }
}

#[test]
fn volumes_are_chosen_in_proportion_to_their_free_space() {
    let facts = cluster(&[10; 4]);
    let mut counts = BTreeMap::new();
    for seed in 0..16_000 {
        let targets =
            sample(&facts, (1, None), None, SpreadRule::TwoRacks, seed, |_| true).expect("all volumes have free space");
        *counts.entry(targets[0].node.get()).or_insert(0_u64) += 1;
    }
    assert_eq!(counts.len(), 40);
    assert!(counts.iter().all(|(host, count)| count.abs_diff(200 + host % 2 * 400) < 90), "{counts:?}");
}

#[test]
fn first_replica_is_on_the_host_of_the_writer_if_that_is_acceptable() {
    let facts = cluster(&[10; 4]);
    let first = |excluded: &str| {
        let targets =
            sample(&facts, (3, None), Some("host7"), SpreadRule::TwoRacks, 1, |volume| volume.host != excluded);
        targets.expect("all volumes have free space")[0].node.get()
    };
    assert_eq!(first("host8"), 7);
    assert_ne!(first("host7"), 7);
}

#[test]
fn medium_in_one_rack_is_left_to_the_exact_search() {
    let facts = cluster(&[10; 4]);
    let is_sampled = |medium| sample(&facts, (3, Some(medium)), None, SpreadRule::TwoRacks, 1, |_| true).is_some();
    assert_eq!([Medium::Ssd, Medium::Hdd, Medium::Archive].map(is_sampled), [false, true, true]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_target_is_in_a_rack_that_the_exact_search_could_choose(
        mut racks in proptest::collection::vec(1_usize..5, 0..5), want in 1_usize..6, is_spread: bool, seed: u64,
    ) {
        racks.push(12);
        let facts = cluster(&racks);
        let rule = if is_spread { SpreadRule::Spread } else { SpreadRule::TwoRacks };
        let Some(targets) = sample(&facts, (want, None), None, rule, seed, |_| true) else {
            return Err(TestCaseError::reject("all draws hit used hosts"));
        };
        let volumes: Vec<Candidate> = facts.available().cloned().collect();
        for count in 1..want {
            let existing = neighbours(&facts, &targets[..count]);
            let exact = placement::extend(&volumes, &existing, 1, None, rule, seed)[0];
            let row = BlockRow {
                spread: Some(rule),
                ..BlockRow::new(GenStamp::FIRST, BlockState::Committed, want as u8, targets[..count].to_vec())
            };
            let Some((_, RepairStep::Copy { target, .. })) = repair::plan(BlockId::new(InodeId::ROOT, 0), &row, &facts, seed) else {
                return Err(TestCaseError::fail("no copy is planned"));
            };
            // The fallback to a third rack shares less than the exact choice.
            let sharing = |rack| existing.iter().filter(|other| other.rack == rack).count();
            let penalty = |rack| placement::rack_penalty(Some(rack), &existing, rule);
            let exact = neighbours(&facts, &[exact])[0];
            for chosen in neighbours(&facts, &[targets[count], target]) {
                prop_assert!(existing.iter().all(|other| other.host != chosen.host));
                prop_assert!(penalty(chosen.rack) == penalty(exact.rack) || sharing(chosen.rack) <= sharing(exact.rack));
            }
        }
    }
}
