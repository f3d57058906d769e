//! Tests of repair with datanodes that are draining or in maintenance.

use super::*;
use std::cmp::Reverse;

use crate::model::ServiceState;
use crate::planning::repair::drain::{
    self, DrainBlocker, DrainCounts, DrainExplanation, DrainReason, DrainTally, MAX_LISTED_BLOCKERS,
};
use types::Timestamp;

use Availability::{Draining, InService, Maintenance};

fn node(id: u8) -> NodeId {
    location(id).node
}

fn with_states(mut facts: ClusterFacts, node_states: &[(u8, Availability)]) -> ClusterFacts {
    facts.node_states = node_states.iter().map(|(id, state)| (node(*id), *state)).collect();
    facts
}

#[test]
fn draining_replica_is_copied_and_kept_while_live() {
    let nodes = [(1, Alive), (2, Alive), (3, Alive), (4, Alive)];
    let cluster = with_states(facts(&nodes), &[(1, Draining)]);
    let all_sources = vec![location(1), location(2), location(3)];
    let copy = RepairStep::Copy { sources: all_sources, target: location(4) };
    assert_eq!(
        next_step(&row(&[1, 2, 3], &[], &[]), &cluster),
        Some(copy),
        "a draining replica is a source but does not count"
    );
    assert_eq!(next_step(&row(&[1, 2, 3, 4], &[], &[]), &cluster), None, "a draining replica must not be removed");
    let with_dead_node = with_states(facts(&[(1, Dead), (2, Alive), (3, Alive), (4, Alive)]), &[(1, Draining)]);
    assert_eq!(
        next_step(&row(&[1, 2, 3, 4], &[], &[]), &with_dead_node),
        Some(RepairStep::RemoveExcess { replica: location(1) })
    );
    let in_service = facts(&nodes);
    assert!(matches!(next_step(&row(&[1, 2, 3, 4], &[], &[]), &in_service), Some(RepairStep::RemoveExcess { .. })));
}

#[test]
fn draining_node_gets_no_copy() {
    let facts = with_states(facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)]), &[(4, Draining)]);
    let copy = RepairStep::Copy { sources: vec![location(1), location(2)], target: location(3) };
    assert_eq!(next_step(&row(&[1, 2], &[], &[]), &facts), Some(copy));
    assert_eq!(next_step(&row(&[1, 2, 3], &[], &[]), &facts), None);
}

#[test]
fn maintenance_causes_neither_copy_nor_removal() {
    let in_maintenance = with_states(facts(&[(1, Dead), (2, Alive), (3, Alive), (4, Alive)]), &[(1, Maintenance)]);
    assert_eq!(next_step(&row(&[1, 2, 3], &[], &[]), &in_maintenance), None);
    let four_live =
        with_states(facts(&[(1, Dead), (2, Alive), (3, Alive), (4, Alive), (5, Alive)]), &[(1, Maintenance)]);
    assert_eq!(next_step(&row(&[1, 2, 3, 4], &[], &[]), &four_live), None, "one of four may be permanently lost");
    assert!(matches!(next_step(&row(&[1, 2, 3, 4, 5], &[], &[]), &four_live), Some(RepairStep::RemoveExcess { .. })));
    let copy = RepairStep::Copy { sources: vec![location(2)], target: location(4) };
    let two_live = with_states(facts(&[(1, Dead), (2, Alive), (4, Alive)]), &[(1, Maintenance)]);
    assert_eq!(next_step(&row(&[1, 2], &[], &[]), &two_live), Some(copy), "other losses are still repaired");
    assert_eq!(
        health(&row(&[1], &[], &[]), &in_maintenance),
        Health { wanted: 3, live: 0, counted: 1, unreachable: 1, bad: 0 }
    );
}

#[test]
fn replica_in_maintenance_counts_for_its_rack() {
    let mut cluster = facts(&[(1, Dead), (2, Alive), (3, Alive), (4, Alive), (5, Alive)]);
    let mut set_rack = |id, name: &str| {
        cluster.members.get_mut(&location(id).storage).expect("the volume exists").candidate.rack = name.to_owned()
    };
    (1..=4).for_each(|id| set_rack(id, if id == 1 { "/away" } else { "/here" }));
    set_rack(5, "/there");
    let in_maintenance = with_states(cluster.clone(), &[(1, Maintenance)]);
    assert_eq!(
        next_step(&row(&[1, 2, 3, 4], &[], &[]), &in_maintenance),
        None,
        "a node in maintenance is expected to return"
    );
    let expected_copy =
        Some(RepairStep::Copy { sources: vec![location(2), location(3), location(4)], target: location(5) });
    assert_eq!(next_step(&row(&[2, 3, 4], &[], &[]), &in_maintenance), expected_copy);
}

#[test]
fn maintenance_expires() {
    let service = ServiceState::Maintenance { until: Timestamp::from_nanos(10) };
    assert_eq!(service.availability_at(Timestamp::from_nanos(9)), Maintenance);
    assert_eq!(service.availability_at(Timestamp::from_nanos(10)), InService);
    for (service, expected) in [
        (ServiceState::InService, InService),
        (ServiceState::Decommissioning, Draining),
        (ServiceState::Decommissioned, Draining),
    ] {
        assert_eq!(service.availability_at(Timestamp::EPOCH), expected);
    }
}

#[test]
fn drain_blockers_are_counted_by_reason() {
    let nodes = [(1, Alive), (2, Alive), (3, Alive), (4, Alive)];
    let cluster = with_states(facts(&nodes), &[(1, Draining)]);
    let reason_for = |row: &BlockRow, facts: &ClusterFacts| drain::blocking_reason(BLOCK, row, facts);
    assert_eq!(reason_for(&row(&[1, 2, 3], &[], &[]), &cluster), Some(DrainReason::Waiting));
    assert_eq!(reason_for(&row(&[1, 2, 3, 4], &[], &[]), &cluster), None);
    let open_row = BlockRow { state: BlockState::Writing, ..row(&[1, 2, 3], &[], &[]) };
    assert_eq!(reason_for(&open_row, &cluster), Some(DrainReason::Written));
    let three_nodes = with_states(facts(&nodes[..3]), &[(1, Draining)]);
    assert_eq!(reason_for(&row(&[1, 2, 3], &[], &[]), &three_nodes), Some(DrainReason::NoTarget));
    let unreachable = with_states(facts(&[(1, Dead), (2, Alive)]), &[(1, Draining)]);
    assert_eq!(reason_for(&row(&[1], &[], &[]), &unreachable), Some(DrainReason::NoSource));
    let mut counts = DrainCounts::default();
    for row in [row(&[1, 2, 3], &[], &[]), open_row, row(&[1], &[], &[]), row(&[2, 3, 4], &[], &[])] {
        counts.add(BLOCK, &row, &cluster);
    }
    let expected_tally = DrainTally { replicas: 3, last: 1, written: 1, waiting: 2, ..DrainTally::default() };
    assert_eq!((counts.tallies[&node(1)], expected_tally.left()), (expected_tally, 3));
    assert_eq!(counts.tallies[&node(2)], DrainTally { replicas: 3, ..DrainTally::default() });
    assert!(!counts.blockers.contains_key(&node(2)), "node 2 is not draining");
}

#[test]
fn block_depends_on_its_only_readable_node() {
    let facts = facts(&[(1, Alive), (2, Alive), (3, Dead), (4, Dead)]);
    let depends = |replicas: &[u8], id| drain::depends_on(&row(replicas, &[], &[]), &facts, node(id));
    assert!(depends(&[1], 1) && depends(&[1, 3], 1) && depends(&[3, 4], 3), "the node itself may be unreachable");
    assert!(!depends(&[1, 2], 1) && !depends(&[2], 1) && !depends(&[2, 3], 3));
    let corrupt_row = row(&[1], &[2], &[]);
    assert!(drain::depends_on(&corrupt_row, &facts, node(1)), "a damaged replica does not count");
    let depends_in_state = |state| drain::depends_on(&BlockRow { state, ..row(&[1], &[], &[]) }, &facts, node(1));
    assert!(depends_in_state(BlockState::Writing) && !depends_in_state(BlockState::Pending));
}

#[test]
fn listed_blockers_are_bounded_and_worst_first() {
    let cluster = with_states(
        facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive), (9, Dead)]),
        &[(1, Draining), (9, Draining)],
    );
    let open_row = BlockRow { state: BlockState::Writing, ..row(&[1], &[], &[]) };
    let mut counts = DrainCounts::default();
    let block = |number: usize| BlockId::new(InodeId::new(9), u32::try_from(number).expect("the value is in range"));
    for number in 0..2 * MAX_LISTED_BLOCKERS {
        counts.add(block(number), &row(&[1, 2, 3], &[], &[]), &cluster);
    }
    counts.add(block(50), &open_row, &cluster);
    counts.add(block(51), &row(&[9], &[], &[]), &cluster);
    let blocker = |reason, number| DrainBlocker { reason: Reverse(reason), block: block(number) };
    assert_eq!(counts.tallies[&node(1)].left(), 2 * MAX_LISTED_BLOCKERS as u64 + 1);
    let blockers: Vec<DrainBlocker> = counts.blockers[&node(1)].iter().copied().collect();
    let waiting_blockers = (0..MAX_LISTED_BLOCKERS - 1).map(|number| blocker(DrainReason::Waiting, number));
    assert_eq!(blockers, [blocker(DrainReason::Written, 50)].into_iter().chain(waiting_blockers).collect::<Vec<_>>());
    assert_eq!(counts.blockers[&node(9)].iter().copied().collect::<Vec<_>>(), [blocker(DrainReason::NoSource, 51)]);
}

#[test]
fn drain_blocker_is_explained() {
    let nodes = [(1, Alive), (2, Alive), (3, Alive)];
    let draining_cluster = |members: &[(u8, Liveness)]| with_states(facts(members), &[(1, Draining)]);
    let reason_for = |row: &BlockRow, facts: &ClusterFacts| drain::explain(BLOCK, row, facts, node(1));
    let explanation = |reason| DrainExplanation { reason, last: false, lacks_room: false, dead_nodes: Vec::new() };
    let healthy_row = row(&[1, 2, 3], &[], &[]);
    assert_eq!(
        reason_for(&healthy_row, &draining_cluster(&nodes)),
        Some(explanation(DrainReason::NoTarget)),
        "every host has a replica"
    );
    let mut with_full_volume = draining_cluster(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)]);
    with_full_volume.members.get_mut(&location(4).storage).expect("the volume exists").candidate.free =
        ByteSize::new(9);
    assert_eq!(
        reason_for(&healthy_row, &with_full_volume),
        Some(DrainExplanation { lacks_room: true, ..explanation(DrainReason::NoTarget) })
    );
    let with_dead_nodes = draining_cluster(&[(1, Dead), (2, Alive), (3, Dead)]);
    let no_source = DrainExplanation { dead_nodes: vec![node(1), node(3)], ..explanation(DrainReason::NoSource) };
    assert_eq!(reason_for(&row(&[1, 3], &[], &[]), &with_dead_nodes), Some(no_source));
    assert_eq!(
        reason_for(&row(&[1], &[], &[]), &draining_cluster(&nodes)),
        Some(DrainExplanation { last: true, ..explanation(DrainReason::Waiting) })
    );
    let open_row = BlockRow { state: BlockState::Writing, ..row(&[1], &[], &[]) };
    assert_eq!(
        reason_for(&open_row, &draining_cluster(&nodes)),
        Some(explanation(DrainReason::Written)),
        "the block is not committed"
    );
    assert_eq!(drain::explain(BLOCK, &healthy_row, &draining_cluster(&nodes), node(2)), None, "node 2 is not draining");
    assert_eq!(reason_for(&row(&[2], &[], &[]), &draining_cluster(&nodes)), None, "the node has no replica");
}

#[test]
fn drained_volume_can_copy_to_its_own_host() {
    let mut facts = facts(&[(1, Alive), (2, Alive), (3, Alive), (4, Alive)]);
    let host = facts.members[&location(1).storage].candidate.host.clone();
    facts.members.get_mut(&location(4).storage).expect("the volume exists").candidate.host = host;
    let mut row = row(&[1, 2, 3], &[], &[]);
    assert_eq!(plan(BLOCK, &row, &facts, 0), None);
    facts.draining_volumes.insert(location(1).storage);
    let blocker_count = |row: &BlockRow| {
        let mut counts = DrainCounts::default();
        counts.add(BLOCK, row, &facts);
        counts.volumes[&location(1).storage].left()
    };
    assert!(
        matches!(plan(BLOCK, &row, &facts, 0), Some((_, RepairStep::Copy { target, .. })) if target == location(4))
    );
    assert_eq!(blocker_count(&row), 1);
    row.replicas.push(location(4));
    assert_eq!((plan(BLOCK, &row, &facts, 0), blocker_count(&row)), (None, 0));
}

fn node_states() -> impl Strategy<Value = Vec<Availability>> {
    prop::collection::vec(prop_oneof![3 => Just(InService), 2 => Just(Draining), 1 => Just(Maintenance)], 10)
}

/// Like [`cluster_and_block`], but with datanodes that are draining or in maintenance.
fn drain_case() -> impl Strategy<Value = (ClusterFacts, BlockRow)> {
    (cluster_and_block(), node_states()).prop_map(|((facts, row), node_states)| {
        let node_states: Vec<(u8, Availability)> = (0..10).zip(node_states).collect();
        (with_states(facts, &node_states), row)
    })
}

proptest! {
    /// If a stop is declared safe, each block that was readable has a replica on a running datanode that is not in maintenance.
    #[test]
    fn approved_stops_leave_every_block_readable((facts, row) in drain_case(), stopping_nodes in prop::collection::btree_set(0..10_u8, 0..4)) {
        let stopping_nodes: BTreeSet<_> = stopping_nodes.into_iter().map(node).collect();
        let is_running = |replica: &&BlockLocation| facts.members.get(&replica.storage).is_some_and(|member| member.liveness <= Liveness::Held);
        let (stopped_replicas, others): (Vec<&BlockLocation>, Vec<_>) = row.replicas.iter().filter(is_running).partition(|replica| stopping_nodes.contains(&replica.node));
        let survives = others.iter().any(|replica| facts.node_availability(replica.node) != Maintenance);
        prop_assert_eq!(availability::becomes_unreadable(&row, &facts, &stopping_nodes), !stopped_replicas.is_empty() && !survives);
    }

    /// A block that counts as neither short nor missing has its replicas on as many hosts, none of which is dead or leaves.
    #[test]
    fn healthy_blocks_have_their_replicas((facts, row) in drain_case()) {
        let health = health(&row, &facts);
        let members = row.replicas.iter().filter_map(|replica| facts.members.get(&replica.storage));
        let reliable = members.filter(|member| match facts.node_availability(member.candidate.location.node) {
            InService => member.liveness != Dead,
            other => other == Maintenance,
        });
        let hosts: BTreeSet<_> = reliable.map(|member| &member.candidate.host).collect();
        prop_assert_eq!(health.short(), hosts.len() < usize::from(row.wanted));
    }

    #[test]
    fn plans_satisfy_invariants_during_drain((facts, row) in drain_case(), seed: u64) {
        let state_of = |replica: &BlockLocation| facts.node_availability(replica.node);
        let live_replicas: Vec<_> = row.replicas.iter().copied().filter(|replica| facts.live(replica).is_some()).collect();
        let is_not_draining = |replica: &&BlockLocation| state_of(replica) != Draining;
        match plan(BLOCK, &row, &facts, seed).map(|(_, step)| step) {
            None => {}
            Some(RepairStep::RemoveExcess { replica }) => {
                let survivor_count = live_replicas.iter().filter(is_not_draining).filter(|other| **other != replica).count();
                prop_assert!(survivor_count >= usize::from(row.wanted), "invariant 1");
                let is_draining = state_of(&replica) == Draining;
                prop_assert!(!(is_draining && live_replicas.contains(&replica)), "a live draining replica is kept as a source");
            }
            Some(RepairStep::DropBad { replica }) => {
                prop_assert!(!live_replicas.is_empty() && row.bad.contains(&replica), "invariant 1");
            }
            Some(RepairStep::Copy { sources, target }) => {
                let counted_volumes = || row.replicas.iter().filter_map(|replica| facts.counted(replica));
                let racks: BTreeSet<_> = counted_volumes().map(|member| &member.candidate.rack).collect();
                let is_spread = racks.len() < facts.rule(&row).racks(row.wanted.into())
                    && !racks.contains(&facts.members[&target.storage].candidate.rack);
                prop_assert!(count_hosts(counted_volumes()) < usize::from(row.wanted) || is_spread, "invariants 4 and 5");
                prop_assert!(are_valid_sources(&sources, &live_replicas, &row), "{sources:?}");
                let host = |replica: &BlockLocation| &facts.members[&replica.storage].candidate.host;
                prop_assert!(live_replicas.iter().all(|replica| host(replica) != host(&target)), "invariant 2");
                prop_assert_eq!((state_of(&target), facts.members[&target.storage].liveness), (InService, Alive));
            }
        }
    }

    /// Once repair has no more steps, each block either no longer needs the draining nodes or has a valid reason.
    #[test]
    fn drain_terminates_and_explains_remaining_blocks((facts, row) in drain_case(), seed: u64) {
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
        let host_count = count_hosts(row.replicas.iter().filter_map(|replica| facts.counted(replica)));
        let live_volumes: Vec<_> = row.replicas.iter().filter_map(|replica| facts.live(replica)).collect();
        let is_occupied = |member: &&VolumeFacts| {
            let hosts = row.replicas.iter().filter_map(|replica| facts.counted(replica).or(facts.live(replica)));
            hosts.into_iter().any(|other| other.candidate.host == member.candidate.host)
                || row.bad.iter().chain(&row.leaving).any(|replica| replica.storage == member.candidate.location.storage)
        };
        let available_volumes = facts.members.values().filter(|member| {
            member.liveness == Alive && facts.node_availability(member.candidate.location.node) == InService
        });
        match drain::blocking_reason(BLOCK, &row, &facts) {
            None => prop_assert!(host_count >= usize::from(row.wanted)),
            Some(DrainReason::NoSource) => prop_assert!(live_volumes.is_empty() && host_count < usize::from(row.wanted)),
            Some(DrainReason::NoTarget) => {
                prop_assert!(host_count < usize::from(row.wanted) && available_volumes.filter(|member| !is_occupied(member)).count() == 0);
            }
            Some(reason @ (DrainReason::Written | DrainReason::Waiting)) => prop_assert!(false, "{:?} although nothing is left to do", reason),
        }
    }
}
