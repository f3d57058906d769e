use proptest::prelude::*;
use types::{InodeId, NodeId};

use super::*;
use crate::planning::placement::Candidate;

const CAPACITY: u64 = 1000;

fn location(id: u8) -> BlockLocation {
    BlockLocation { node: NodeId::new(100 + u64::from(id)), storage: StorageId::from_bytes([id; 16]) }
}

fn block(number: u32) -> BlockId {
    BlockId::new(InodeId::new(9), number)
}

/// Returns volume `id` on host `id`, in one of two racks.
fn volume(id: u8, free: u64) -> VolumeFacts {
    let candidate = Candidate {
        location: location(id),
        host: format!("dn{id}"),
        rack: format!("/r{}", id % 2),
        medium: Default::default(),
        capacity: ByteSize::new(CAPACITY),
        free: ByteSize::new(free),
        writers: 0,
    };
    VolumeFacts { candidate, liveness: Liveness::Alive }
}

fn facts(members: impl IntoIterator<Item = VolumeFacts>) -> ClusterFacts {
    let members = members.into_iter().map(|member| (member.candidate.location.storage, member)).collect();
    ClusterFacts { members, ..ClusterFacts::default() }
}

fn row(replicas: &[u8], length: u64) -> BlockRow {
    BlockRow {
        generation: GenStamp::FIRST,
        length: ByteSize::new(length),
        state: BlockState::Committed,
        wanted: u8::try_from(replicas.len()).expect("the value is in range"),
        replicas: replicas.iter().map(|id| location(*id)).collect(),
        bad: Vec::new(),
        leaving: Vec::new(),
        live: ByteSize::new(length),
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

fn used_bytes(rows: &[BlockRow]) -> BTreeMap<StorageId, u64> {
    let mut used = BTreeMap::new();
    rows.iter().for_each(|row| add_block_usage(row, &mut used));
    used
}

/// Runs one planning pass over all blocks. Returns the moves with their row indexes, and the plan.
fn plan(rows: &[BlockRow], facts: &ClusterFacts, threshold: u32) -> (Vec<(usize, BalanceMove)>, BalancePlanner) {
    let mut plan = BalancePlanner::new(facts, &used_bytes(rows), threshold);
    let moves = rows
        .iter()
        .enumerate()
        .filter_map(|(index, row)| {
            Some((index, plan.consider(block(u32::try_from(index).expect("the value is in range")), row, facts)?))
        })
        .collect();
    (moves, plan)
}

#[test]
fn volumes_on_one_disk_share_its_free_space() {
    let rows = vec![row(&[1], 10); 90];
    let mut facts = facts([volume(1, 100), volume(2, 200), volume(3, 200)]);
    assert_eq!(plan(&rows, &facts, 1).0.len(), 20);
    facts.disks = [2, 3].map(|id| (location(id).storage, 7)).into();
    assert_eq!(plan(&rows, &facts, 1).0.len(), 10);
}

#[test]
fn temporarily_unavailable_nodes_are_awaited() {
    let with_liveness = |id, liveness| VolumeFacts { liveness, ..volume(id, 500) };
    let mut unreported = volume(3, 0);
    unreported.candidate.capacity = ByteSize::ZERO;
    let dead = with_liveness(5, Liveness::Dead);
    let mut facts = facts([
        volume(1, 500),
        with_liveness(2, Liveness::Suspect),
        unreported,
        with_liveness(4, Liveness::Held),
        dead,
        volume(6, 0),
    ]);
    let node = |id| location(id).node;
    assert_eq!(awaited(&facts), BTreeSet::from([node(2), node(3), node(4)]));
    facts.node_states.insert(node(2), Availability::Draining);
    assert_eq!(awaited(&facts), BTreeSet::from([node(3), node(4)]));
}

fn apply_moves(rows: &mut [BlockRow], moves: &[(usize, BalanceMove)]) {
    for (index, planned_move) in moves {
        rows[*index].replicas.retain(|location| *location != planned_move.source);
        rows[*index].replicas.push(planned_move.target);
    }
}

#[test]
fn empty_volume_receives_its_share() {
    let facts = facts((1..=3).map(|id| volume(id, 400)).chain([volume(4, CAPACITY)]));
    let mut rows: Vec<BlockRow> = (0..60).map(|_| row(&[1, 2, 3], 10)).collect();
    let (moves, planner) = plan(&rows, &facts, 50);
    assert!(planner.is_even());
    assert_eq!(planner.mean(), 450_000);
    assert!(moves.iter().all(|(_, planned_move)| planned_move.target == location(4)));
    let bytes: u64 = moves.iter().map(|(_, planned_move)| planned_move.length.get()).sum();
    assert!((400..=450).contains(&bytes), "the volume must receive only its share: {bytes}");
    apply_moves(&mut rows, &moves);
    assert_eq!(plan(&rows, &facts, 50).0, [], "a balanced cluster needs no moves");
}

#[test]
fn volumes_within_threshold_need_no_moves() {
    let facts = facts((1..=2).map(|id| volume(id, 400)));
    let rows: Vec<BlockRow> = (0..52).map(|index| row(&[if index < 27 { 1 } else { 2 }], 10)).collect();
    let (moves, planner) = plan(&rows, &facts, 50);
    assert!(moves.is_empty() && planner.is_even());
    assert!(!plan(&rows, &facts, 9).0.is_empty(), "27 to 25 of 100 is 1% from the mean");
}

#[test]
fn only_healthy_blocks_move() {
    let healthy_cluster = facts((1..=4).map(|id| volume(id, 400)));
    let rows: Vec<BlockRow> = (0..60).map(|_| row(&[1, 2, 3], 10)).collect();
    let used = used_bytes(&rows);
    let plan_move =
        |row: &BlockRow, facts: &ClusterFacts| BalancePlanner::new(facts, &used, 50).consider(block(0), row, facts);
    let healthy_row = row(&[1, 2, 3], 10);
    assert!(plan_move(&healthy_row, &healthy_cluster).is_some());
    let under_replicated_row = BlockRow { wanted: 4, ..healthy_row.clone() };
    let corrupt_row = BlockRow { bad: vec![location(4)], ..healthy_row.clone() };
    let leaving_row = BlockRow { leaving: vec![location(4)], ..healthy_row.clone() };
    let open_row = BlockRow { state: BlockState::Writing, ..healthy_row.clone() };
    let empty_row = BlockRow { length: ByteSize::ZERO, ..healthy_row.clone() };
    for row in [under_replicated_row, corrupt_row, leaving_row, open_row, empty_row] {
        assert_eq!(plan_move(&row, &healthy_cluster), None, "{row:?}");
    }
    let planned_move = plan_move(&healthy_row, &healthy_cluster).expect("a move is planned");
    assert!(is_sound(&planned_move, &healthy_row, &healthy_cluster));
    let mut with_suspect = healthy_cluster.clone();
    with_suspect.members.get_mut(&location(4).storage).expect("the volume exists").liveness = Liveness::Suspect;
    let mut with_draining = healthy_cluster.clone();
    with_draining.node_states.insert(location(4).node, Availability::Draining);
    for facts in [&with_suspect, &with_draining] {
        assert_eq!(plan_move(&healthy_row, facts), None);
        assert!(!is_sound(&planned_move, &healthy_row, facts), "the earlier plan is stale");
    }
    assert!(!is_sound(
        &planned_move,
        &BlockRow { generation: GenStamp::new(2), ..healthy_row.clone() },
        &healthy_cluster
    ));
}

#[test]
fn source_is_kept_if_another_replica_is_lost() {
    let mut facts = facts((1..=4).map(|id| volume(id, 400)));
    let block_row = row(&[1, 2, 3], 10);
    assert!(may_remove_source(&block_row, location(1).storage, location(4), &facts));
    facts.members.get_mut(&location(2).storage).expect("the volume exists").liveness = Liveness::Dead;
    assert!(!may_remove_source(&block_row, location(1).storage, location(4), &facts));
}

#[test]
fn suspect_replica_does_not_cover_rack_of_source() {
    let mut facts = facts((1..=4).map(|id| volume(id, 400)));
    let may_move = |facts: &ClusterFacts| respects_placement(&row(&[1, 2, 3], 10), location(1), location(4), facts);
    assert!(may_move(&facts));
    facts.members.get_mut(&location(3).storage).expect("the volume exists").liveness = Liveness::Suspect;
    assert!(!may_move(&facts));
}

/// Generates up to eight volumes on six hosts, some unavailable, and blocks with replicas on distinct hosts.
fn cluster_and_blocks() -> impl Strategy<Value = (ClusterFacts, Vec<BlockRow>)> {
    let liveness = prop_oneof![6 => Just(Liveness::Alive), 1 => Just(Liveness::Suspect), 1 => Just(Liveness::Dead)];
    let members = prop::collection::vec((0_u8..6, 0_u8..3, 0..CAPACITY, liveness, 0_u8..10), 2..8);
    let blocks = prop::collection::vec((prop::collection::vec(0_u8..8, 1..4), 1_u64..40), 0..80);
    (members, blocks).prop_map(|(members, blocks)| {
        let mut node_states = BTreeMap::new();
        let members: Vec<VolumeFacts> = (0..)
            .zip(&members)
            .map(|(id, (host, rack, free, liveness, service))| {
                if *service == 0 {
                    node_states.insert(location(id).node, Availability::Draining);
                }
                let VolumeFacts { candidate, .. } = volume(id, *free);
                let candidate = Candidate { host: format!("dn{host}"), rack: format!("/r{rack}"), ..candidate };
                VolumeFacts { candidate, liveness: *liveness }
            })
            .collect();
        let count = members.len();
        let facts = ClusterFacts { node_states, ..facts(members) };
        let host = |id: &u8| facts.members[&location(*id).storage].candidate.host.clone();
        let rows = blocks.into_iter().map(|(ids, length)| {
            let mut hosts = BTreeSet::new();
            let ids: Vec<u8> =
                ids.into_iter().filter(|id| usize::from(*id) < count).filter(|id| hosts.insert(host(id))).collect();
            row(&ids, length)
        });
        let rows = rows.filter(|row| !row.replicas.is_empty()).collect();
        (facts, rows)
    })
}

proptest! {
    #[test]
    fn moves_keep_copies_hosts_and_racks((facts, mut rows) in cluster_and_blocks(), threshold in 1_u32..200) {
        let candidate = |replica: &BlockLocation| &facts.members[&replica.storage].candidate;
        let racks = |row: &BlockRow| row.replicas.iter().map(|replica| &candidate(replica).rack).collect::<BTreeSet<_>>().len();
        let before = rows.clone();
        let (moves, _) = plan(&rows, &facts, threshold);
        for (index, planned_move) in &moves {
            prop_assert!(is_sound(planned_move, &rows[*index], &facts));
            prop_assert!(may_remove_source(&rows[*index], planned_move.source.storage, planned_move.target, &facts), "invariant 1");
        }
        apply_moves(&mut rows, &moves);
        for (before, after) in before.iter().zip(&rows) {
            prop_assert_eq!(before.replicas.len(), after.replicas.len(), "invariant 1");
            let hosts: BTreeSet<_> = after.replicas.iter().map(|replica| &candidate(replica).host).collect();
            prop_assert_eq!(hosts.len(), after.replicas.len(), "invariant 2");
            prop_assert!(racks(after) >= racks(before), "invariant 2");
        }
    }

    /// Checks invariant 3 over repeated rounds: no replica moves twice, free space is respected, and planning
    /// terminates.
    #[test]
    fn balancing_ends_and_moves_no_byte_twice((facts, mut rows) in cluster_and_blocks(), threshold in 1_u32..200) {
        let initial_rows = rows.clone();
        let imbalance = |rows: &[BlockRow]| -> u64 {
            BalancePlanner::new(&facts, &used_bytes(rows), threshold).volumes().map(|volume| volume.used.abs_diff(volume.share)).sum()
        };
        let mut received_bytes: BTreeMap<StorageId, u64> = BTreeMap::new();
        let mut rounds = 0;
        loop {
            let (moves, _) = plan(&rows, &facts, threshold);
            if moves.is_empty() {
                break;
            }
            let bytes: u64 = moves.iter().map(|(_, planned_move)| planned_move.length.get()).sum();
            let imbalance_before = imbalance(&rows);
            for (index, planned_move) in &moves {
                prop_assert!(initial_rows[*index].replicas.contains(&planned_move.source), "a replica moved twice");
                *received_bytes.entry(planned_move.target.storage).or_default() += planned_move.length.get();
            }
            apply_moves(&mut rows, &moves);
            prop_assert_eq!(imbalance(&rows), imbalance_before - 2 * bytes);
            rounds += 1;
            prop_assert!(rounds < 200);
        }
        for (storage, bytes) in received_bytes {
            // Every round sees the initial free space, as a leader does until the next heartbeat.
            prop_assert!(rounds > 1 || bytes <= facts.members[&storage].candidate.free.get());
        }
    }
}

#[test]
fn estimate_matches_plan_of_small_blocks() {
    let facts = facts((1..=5).map(|id| volume(id, CAPACITY)));
    let rows: Vec<_> = (0..2000).map(|index| row(&[1 + (index % 4) as u8], 1)).collect();
    for threshold in [10, 50, 200, 500] {
        let mut estimate = BalancePlanner::new(&facts, &used_bytes(&rows), threshold);
        assert_eq!(estimate.estimate_rest(), plan(&rows, &facts, threshold).0.len() as u64, "{threshold}");
        assert!(estimate.is_even());
    }
}
