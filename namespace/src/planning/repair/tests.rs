mod drain;

use std::collections::BTreeSet;

use proptest::prelude::*;
use types::{ByteSize, GenStamp, InodeId, NodeId, StorageId};

use super::*;

const BLOCK: BlockId = BlockId::new(InodeId::new(9), 0);

fn location(id: u8) -> BlockLocation {
    BlockLocation { node: NodeId::new(100 + u64::from(id)), storage: StorageId::from_bytes([id; 16]) }
}

fn member(id: u8, host: u8, liveness: Liveness) -> VolumeFacts {
    let candidate = Candidate {
        location: location(id),
        host: format!("dn{host}"),
        rack: format!("/r{}", host % 2),
        medium: Default::default(),
        capacity: ByteSize::new(1000),
        free: ByteSize::new(500),
        writers: u32::from(id),
    };
    VolumeFacts { candidate, liveness }
}

fn facts(members: &[(u8, Liveness)]) -> ClusterFacts {
    let members = members.iter().map(|(id, liveness)| (location(*id).storage, member(*id, *id, *liveness)));
    ClusterFacts { members: members.collect(), ..ClusterFacts::default() }
}

fn row(replicas: &[u8], bad: &[u8], leaving: &[u8]) -> BlockRow {
    let list = |ids: &[u8]| ids.iter().map(|id| location(*id)).collect();
    BlockRow {
        generation: GenStamp::FIRST,
        length: ByteSize::new(10),
        state: BlockState::Committed,
        wanted: 3,
        replicas: list(replicas),
        bad: list(bad),
        leaving: list(leaving),
        live: ByteSize::new(10),
        recovery: None,
        spread: None,
        preserved: None,
        class: None,
        committed_at: None,
        stripe: None,
        dead_at: None,
        delete_at: None,
        was_coded: None,
        described_on: None,
        cipher: None,
        former: None,
    }
}

fn next_step(row: &BlockRow, facts: &ClusterFacts) -> Option<RepairStep> {
    plan(BLOCK, row, facts, 1).map(|(_, step)| step)
}

use Liveness::{Alive, Dead, Suspect};

#[test]
fn lost_replica_is_copied_from_least_busy_source() {
    let facts = facts(&[(1, Dead), (2, Alive), (3, Alive), (4, Alive)]);
    let expected = RepairStep::Copy { sources: vec![location(2), location(3)], target: location(4) };
    assert_eq!(next_step(&row(&[1, 2, 3], &[], &[]), &facts), Some(expected));
}

#[test]
fn suspect_counts_but_is_last_source_and_no_target() {
    let members = [(1, Suspect), (2, Alive), (3, Suspect), (4, Alive)];
    assert_eq!(next_step(&row(&[1, 2, 4], &[], &[]), &facts(&members)), None);
    let expected = RepairStep::Copy { sources: vec![location(2), location(1)], target: location(4) };
    assert_eq!(next_step(&row(&[1, 2], &[], &[]), &facts(&members)), Some(expected));
}

#[test]
fn healthy_unreadable_and_open_blocks_get_no_plan() {
    let cluster = facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)]);
    assert_eq!(next_step(&row(&[1, 2, 3], &[], &[]), &cluster), None);
    assert_eq!(next_step(&row(&[], &[1, 2], &[]), &cluster), None);
    assert_eq!(next_step(&row(&[5], &[], &[]), &cluster), None);
    let open_row = BlockRow { state: BlockState::Writing, ..row(&[1], &[], &[]) };
    assert_eq!(next_step(&open_row, &cluster), None);
}

fn with_former(replicas: &[u8], former: u8) -> BlockRow {
    BlockRow { former: Some(vec![location(former)]), ..row(replicas, &[], &[]) }
}

#[test]
fn former_replica_is_completed_if_no_other_volume_fits() {
    let copy = |sources: &[u8], target| {
        Some(RepairStep::Copy { sources: sources.iter().copied().map(location).collect(), target: location(target) })
    };
    let row = with_former(&[1, 2], 3);
    assert_eq!(next_step(&row, &facts(&[(1, Alive), (2, Alive), (3, Alive)])), copy(&[1, 2], 3));
    assert_eq!(next_step(&row, &facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)])), copy(&[1, 2, 3], 4));
    assert_eq!(next_step(&row, &facts(&[(1, Alive), (2, Alive), (3, Suspect)])), None);
    assert_eq!(salvage(BLOCK, &row, &facts(&[(1, Dead), (2, Dead), (3, Alive)]), 1), copy(&[], 3));
}

#[test]
fn former_replica_is_dropped_only_at_the_full_margin() {
    let cluster = |fourth| facts(&[(1, Alive), (2, Alive), (3, Dead), (4, fourth), (6, Alive)]);
    assert_eq!(
        next_step(&with_former(&[1, 2, 4], 3), &cluster(Alive)),
        Some(RepairStep::DropBad { replica: location(3) })
    );
    assert_eq!(next_step(&with_former(&[1, 2, 4], 3), &cluster(Suspect)), None);
    let one_rack = facts(&[(2, Alive), (3, Dead), (4, Alive), (6, Alive)]);
    assert_eq!(next_step(&with_former(&[2, 4, 6], 3), &one_rack), None);
}

#[test]
fn volume_with_pending_deletion_gets_no_copy() {
    let facts = facts(&[(1, Alive), (2, Alive), (3, Alive)]);
    assert_eq!(next_step(&row(&[1, 2], &[], &[3]), &facts), None);
}

#[test]
fn damaged_replica_is_dropped_to_free_only_target() {
    let three_nodes = facts(&[(1, Alive), (2, Alive), (3, Alive)]);
    assert_eq!(next_step(&row(&[1, 2], &[3], &[]), &three_nodes), Some(RepairStep::DropBad { replica: location(3) }));
    let four_nodes = facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)]);
    assert!(
        matches!(next_step(&row(&[1, 2], &[3], &[]), &four_nodes), Some(RepairStep::Copy { target, .. }) if target == location(4))
    );
}

#[test]
fn dead_surplus_replica_is_removed_first() {
    let facts = facts(&[(1, Dead), (2, Alive), (3, Alive), (4, Alive), (5, Alive)]);
    let remove = |id| Some(RepairStep::RemoveExcess { replica: location(id) });
    assert_eq!(next_step(&row(&[1, 2, 3, 4], &[], &[]), &facts), remove(1));
    // Hosts 3 and 5 share a rack with no other; 2 and 4 share the other one.
    assert!(matches!(next_step(&row(&[2, 3, 4, 5], &[], &[]), &facts), Some(RepairStep::RemoveExcess { .. })));
}

#[test]
fn surplus_replicas_leave_the_disk_with_the_least_room() {
    let mut cluster = facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)]);
    for id in 1..=4 {
        let candidate = &mut cluster.members.get_mut(&location(id).storage).expect("the volume exists").candidate;
        (candidate.capacity, candidate.free) = (ByteSize::gib(250), ByteSize::gib(50));
    }
    // This disk is nearly empty, but so small that it fills up first.
    let small_volume = &mut cluster.members.get_mut(&location(3).storage).expect("the volume exists").candidate;
    (small_volume.capacity, small_volume.free) = (ByteSize::mib(300), ByteSize::mib(270));
    let removed_replica = |facts: &ClusterFacts, seed| match plan(BLOCK, &row(&[1, 2, 3, 4], &[], &[]), facts, seed) {
        Some((_, RepairStep::RemoveExcess { replica })) => replica,
        other => panic!("{other:?}"),
    };
    assert!((0..20).all(|seed| removed_replica(&cluster, seed) == location(3)));
    cluster.members.get_mut(&location(3).storage).expect("the volume exists").candidate.free = ByteSize::gib(60);
    let removed_volumes: BTreeSet<_> = (0..20).map(|seed| removed_replica(&cluster, seed).storage).collect();
    assert!(removed_volumes.len() > 1, "equal disks must share the load");
}

#[test]
fn block_in_fewer_racks_than_its_rule_is_crowded() {
    let cluster = facts(&[(1, Alive), (2, Alive), (3, Alive)]);
    let spread = |spread| BlockRow { spread, ..row(&[1, 2, 3], &[], &[]) };
    assert!(is_crowded(&spread(Some(SpreadRule::Spread)), &cluster), "two racks for three replicas");
    assert!(!is_crowded(&spread(Some(SpreadRule::TwoRacks)), &cluster) && !is_crowded(&spread(None), &cluster));
    assert!(is_crowded(&spread(None), &ClusterFacts { policy: SpreadRule::Spread, ..cluster.clone() }));
    let under_replicated_row = BlockRow { spread: Some(SpreadRule::Spread), ..row(&[1, 2], &[], &[]) };
    assert!(!is_crowded(&under_replicated_row, &cluster), "under-replication takes precedence");
}

#[test]
fn blocks_most_at_risk_sort_first() {
    let facts = facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive), (5, Alive)]);
    let urgency = |row: &BlockRow| plan(BLOCK, row, &facts, 1).expect("a repair is planned").0;
    let one_replica = urgency(&row(&[1], &[], &[]));
    let two_on_a_rack = urgency(&row(&[1, 3], &[], &[]));
    let two_replicas = urgency(&row(&[1, 2], &[], &[]));
    let cleanup = urgency(&row(&[1, 2, 3, 4], &[], &[]));
    assert!(one_replica < two_on_a_rack && two_on_a_rack < two_replicas && two_replicas < cleanup);
}

/// The copy to another rack comes first, and then the removal from the shared rack (invariant 5).
#[test]
fn replicas_that_share_one_rack_are_spread() {
    let cluster = facts(&[(1, Alive), (2, Alive), (3, Alive), (5, Alive)]);
    let (urgency, step) = plan(BLOCK, &row(&[1, 3, 5], &[], &[]), &cluster, 1).expect("a repair is planned");
    assert_eq!(step, RepairStep::Copy { sources: vec![location(1), location(3), location(5)], target: location(2) });
    let under_replicated_urgency = plan(BLOCK, &row(&[1, 2], &[], &[]), &cluster, 1).expect("a repair is planned").0;
    let cleanup = plan(BLOCK, &row(&[1, 2, 3, 5], &[], &[]), &cluster, 1).expect("a repair is planned");
    assert!(under_replicated_urgency < urgency && urgency < cleanup.0, "under-replication must be more urgent");
    assert!(matches!(cleanup.1, RepairStep::RemoveExcess { replica } if replica != location(2)), "{cleanup:?}");
    assert_eq!(next_step_for(&[1, 2, 5], &cluster), None, "two racks are enough");
    let single_rack = facts(&[(1, Alive), (3, Alive), (5, Alive), (7, Alive)]);
    assert_eq!(next_step_for(&[1, 3, 5], &single_rack), None, "there is no other rack");
    let with_suspect = facts(&[(1, Alive), (2, Suspect), (3, Alive), (5, Alive)]);
    assert_eq!(next_step_for(&[1, 3, 5], &with_suspect), None, "the other rack has no available target");
}

fn next_step_for(replicas: &[u8], facts: &ClusterFacts) -> Option<RepairStep> {
    next_step(&row(replicas, &[], &[]), facts)
}

#[test]
fn spread_rule_needs_one_rack_per_replica() {
    let mut cluster = facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)]);
    cluster.members.get_mut(&location(4).storage).expect("the volume exists").candidate.rack = "/third".to_owned();
    assert_eq!(next_step_for(&[1, 2, 3], &cluster), None);
    cluster.policy = SpreadRule::Spread;
    assert!(
        matches!(next_step_for(&[1, 2, 3], &cluster), Some(RepairStep::Copy { target, .. }) if target == location(4))
    );
    assert!(
        matches!(next_step_for(&[1, 2, 3, 4], &cluster), Some(RepairStep::RemoveExcess { replica }) if [1, 3].map(location).contains(&replica))
    );
}

#[test]
fn block_rule_overrides_cluster_rule() {
    let mut cluster = facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)]);
    cluster.members.get_mut(&location(4).storage).expect("the volume exists").candidate.rack = "/third".to_owned();
    let with_spread = |spread| BlockRow { spread, ..row(&[1, 2, 3], &[], &[]) };
    let is_spread = |step| matches!(step, Some(RepairStep::Copy { target, .. }) if target == location(4));
    assert!(is_spread(next_step(&with_spread(Some(SpreadRule::Spread)), &cluster)));
    assert_eq!(next_step(&with_spread(Some(SpreadRule::TwoRacks)), &cluster), None);
    cluster.policy = SpreadRule::Spread;
    assert!(
        is_spread(next_step(&with_spread(None), &cluster))
            && is_spread(next_step(&with_spread(Some(SpreadRule::Spread)), &cluster))
    );
    assert_eq!(
        next_step(&with_spread(Some(SpreadRule::TwoRacks)), &cluster),
        None,
        "the block's own rule needs only two racks"
    );
}

#[test]
fn full_volume_gets_no_copy() {
    let mut cluster = facts(&[(1, Alive), (2, Alive), (3, Alive)]);
    assert!(next_step_for(&[1, 2], &cluster).is_some());
    cluster.members.get_mut(&location(3).storage).expect("the volume exists").candidate.free = ByteSize::new(9);
    assert_eq!(next_step_for(&[1, 2], &cluster), None, "the block has 10 bytes");
}

/// A renamed host or a moved disk must not hide a missing copy.
#[test]
fn two_replicas_on_one_host_count_once() {
    let members = [(1, 1), (2, 1), (3, 3), (4, 4)];
    let members = members.map(|(id, host)| (location(id).storage, member(id, host, Alive)));
    let facts = ClusterFacts { members: members.into_iter().collect(), ..ClusterFacts::default() };
    let three_replicas = row(&[1, 2, 3], &[], &[]);
    assert_eq!(health(&three_replicas, &facts).counted, 2);
    assert!(
        matches!(next_step(&three_replicas, &facts), Some(RepairStep::Copy { target, .. }) if target == location(4))
    );
    let four_replicas = row(&[1, 2, 3, 4], &[], &[]);
    assert!(
        matches!(next_step(&four_replicas, &facts), Some(RepairStep::RemoveExcess { replica }) if [1, 2].map(location).contains(&replica))
    );
}

#[test]
fn health_distinguishes_missing_from_short() {
    let facts = facts(&[(1, Alive), (2, Dead)]);
    let health = health(&row(&[1, 2], &[3], &[]), &facts);
    assert_eq!(health, Health { wanted: 3, live: 1, counted: 1, unreachable: 1, bad: 1 });
    assert!(health.short() && !health.missing());
}

fn liveness() -> impl Strategy<Value = Liveness> {
    prop_oneof![3 => Just(Alive), 1 => Just(Suspect), 1 => Just(Dead)]
}

/// Generates up to ten storages on six hosts, and a block with replicas on some of them.
fn cluster_and_block() -> impl Strategy<Value = (ClusterFacts, BlockRow)> {
    let members = prop::collection::vec((0_u8..6, liveness()), 1..10);
    let lists = prop::collection::vec(0_u8..5, 10);
    let rules = prop::sample::select(vec![None, Some(SpreadRule::TwoRacks), Some(SpreadRule::Spread)]);
    (members, lists, 1_u8..4, rules).prop_map(|(members, lists, wanted, spread)| {
        let in_list = |list: u8| (0..10).filter(|id| lists[usize::from(*id)] == list).collect::<Vec<u8>>();
        let members =
            (0..).zip(&members).map(|(id, (host, liveness))| (location(id).storage, member(id, *host, *liveness)));
        let row = BlockRow { wanted, spread, ..row(&in_list(0), &in_list(1), &in_list(2)) };
        (ClusterFacts { members: members.collect(), ..ClusterFacts::default() }, row)
    })
}

/// Returns whether the sources of a copy are all good replicas, and after them only damaged ones.
fn are_valid_sources(sources: &[BlockLocation], good_replicas: &[BlockLocation], row: &BlockRow) -> bool {
    let Some((first, last)) = sources.split_at_checked(good_replicas.len()) else { return false };
    good_replicas.iter().all(|replica| first.contains(replica)) && last.iter().all(|replica| row.bad.contains(replica))
}

proptest! {
    #[test]
    fn plans_satisfy_invariants((facts, row) in cluster_and_block(), seed: u64) {
        let is_live = |location: &BlockLocation| facts.live(location).is_some();
        let good_replicas: Vec<_> = row.replicas.iter().copied().filter(is_live).collect();
        let member = |replica: &BlockLocation| &facts.members[&replica.storage];
        match plan(BLOCK, &row, &facts, seed).map(|(_, step)| step) {
            None => {}
            Some(RepairStep::RemoveExcess { replica }) => {
                let survivors = good_replicas.iter().filter(|other| **other != replica);
                prop_assert!(count_hosts(survivors.map(member)) >= usize::from(row.wanted), "invariant 1");
                prop_assert!(row.replicas.contains(&replica));
            }
            Some(RepairStep::DropBad { replica }) => {
                prop_assert!(!good_replicas.is_empty() && row.bad.contains(&replica), "invariant 1");
            }
            Some(RepairStep::Copy { sources, target }) => {
                let rack = |replica: &BlockLocation| &facts.members[&replica.storage].candidate.rack;
                let racks: BTreeSet<_> = good_replicas.iter().map(rack).collect();
                let is_spread = good_replicas.len() == usize::from(row.wanted)
                    && racks.len() < facts.rule(&row).racks(good_replicas.len())
                    && !racks.contains(rack(&target));
                prop_assert!(count_hosts(good_replicas.iter().map(member)) < usize::from(row.wanted) || is_spread, "invariant 5");
                prop_assert!(are_valid_sources(&sources, &good_replicas, &row), "{sources:?}");
                let host = |replica: &BlockLocation| &facts.members[&replica.storage].candidate.host;
                prop_assert!(good_replicas.iter().all(|replica| host(replica) != host(&target)), "invariant 2");
                let listed_replicas = || row.replicas.iter().chain(&row.bad).chain(&row.leaving);
                prop_assert!(listed_replicas().all(|replica| replica.storage != target.storage), "invariant 3");
                prop_assert_eq!(facts.members[&target.storage].liveness, Alive);
            }
        }
    }

    /// Applying plans repeatedly terminates, and leaves as many copies as the hosts allow.
    #[test]
    fn repair_terminates((facts, row) in cluster_and_block(), seed: u64) {
        let mut row = row;
        for _ in 0..60 {
            match plan(BLOCK, &row, &facts, seed).map(|(_, step)| step) {
                None => break,
                Some(RepairStep::Copy { target, .. }) => row.replicas.push(target),
                Some(RepairStep::DropBad { replica }) => row.bad.retain(|other| *other != replica),
                Some(RepairStep::RemoveExcess { replica }) => row.replicas.retain(|other| *other != replica),
            }
        }
        prop_assert_eq!(plan(BLOCK, &row, &facts, seed), None);
        let live = health(&row, &facts).live;
        let hosts: BTreeSet<_> = facts.members.values().filter(|member| member.liveness == Alive
            && row.leaving.iter().all(|replica| replica.storage != member.candidate.location.storage))
            .map(|member| &member.candidate.host).collect();
        // Damaged replicas make room only once a good one can be verified.
        let waits_for_suspect = !row.bad.is_empty() && availability::dependable(&row, &facts).next().is_none();
        prop_assert!(live == 0 || waits_for_suspect || live >= usize::from(row.wanted).min(hosts.len()));
    }
}

#[test]
fn unusual_replication_is_satisfied_by_all_hosts() {
    let cluster = |last| facts(&[(1, Alive), (2, last)]);
    for (wanted, replicas, last, expected) in [
        (10, &[1, 2][..], Alive, true),
        (3, &[1, 2], Alive, false),
        (10, &[1], Alive, false),
        (10, &[1], Dead, false),
        (10, &[1, 2], Dead, false),
        (10, &[1, 2, 3], Alive, false),
    ] {
        let row = BlockRow { wanted, ..row(replicas, &[], &[]) };
        assert_eq!(is_on_every_host(&row, &cluster(last)), expected, "{wanted}, {replicas:?}, {last:?}");
    }
}
