use std::collections::BTreeMap;

use proptest::prelude::*;
use types::{ByteSize, InodeId};

use super::*;
use crate::planning::facts::{Liveness, VolumeFacts};
use crate::planning::placement::Candidate;
use crate::tests::{location, locations};
use ReplicaCondition::{Damaged, Intact, Partial};

/// The volume of the leaving replica. The good ones are on the following volumes.
const LEAVING: u8 = 0;

/// The liveness of each volume and the true condition of its replica.
type Disks = [(Liveness, ReplicaCondition)];

fn facts(disks: &Disks) -> ClusterFacts {
    let member = |(id, (liveness, _)): (u8, &(Liveness, _))| {
        let candidate = Candidate {
            location: location(id),
            host: format!("dn{id}"),
            rack: "/r".to_owned(),
            medium: Default::default(),
            capacity: ByteSize::new(1000),
            free: ByteSize::new(500),
            writers: 0,
        };
        (location(id).storage, VolumeFacts { candidate, liveness: *liveness })
    };
    ClusterFacts { members: (0..).zip(disks).map(member).collect(), ..ClusterFacts::default() }
}

/// Follows the verdicts for a block that wants three replicas. Returns the last one and the number of replicas that were read.
fn settle(disks: &Disks, can_retain: bool) -> (DeletionVerdict, usize) {
    let good: Vec<u8> = (LEAVING + 1..disks.len() as u8).collect();
    let row = BlockRow {
        leaving: vec![location(LEAVING)],
        ..BlockRow::new(GenStamp::FIRST, BlockState::Committed, 3, locations(&good))
    };
    let block = BlockId::new(InodeId::new(9), 0);
    let leaving =
        LeavingReplica { block, location: location(LEAVING), generation: row.generation, row: &row, stripe: None };
    let mut known = BTreeMap::new();
    loop {
        let evidence = |storage| known.get(&storage).copied().map_or(ReplicaEvidence::Unknown, ReplicaEvidence::Found);
        match judge(&leaving, &facts(disks), can_retain, evidence) {
            DeletionVerdict::Verify(BlockLocation { storage, .. }) => {
                let (liveness, condition) = disks[usize::from(storage.as_bytes()[0])];
                assert_eq!(liveness, Liveness::Alive, "the check would get no answer");
                assert_eq!(known.insert(storage, condition), None, "a replica is read twice");
            }
            verdict => return (verdict, known.len()),
        }
    }
}

const fn alive(condition: ReplicaCondition) -> (Liveness, ReplicaCondition) {
    (Liveness::Alive, condition)
}

#[test]
fn replica_of_a_healthy_block_costs_one_read() {
    assert_eq!(settle(&[alive(Intact); 4], true), (DeletionVerdict::Delete, 1));
}

/// Checks invariant 3.
#[test]
fn damaged_replica_makes_room_while_its_block_is_short() {
    assert_eq!(settle(&[alive(Damaged), alive(Intact)], true).0, DeletionVerdict::Delete);
    assert_eq!(settle(&[alive(Damaged), alive(Damaged)], true).0, DeletionVerdict::Retain(Damaged));
}

fn any_disk() -> impl Strategy<Value = (Liveness, ReplicaCondition)> {
    let liveness = prop_oneof![4 => Just(Liveness::Alive), 1 => Just(Liveness::Suspect), 1 => Just(Liveness::Dead)];
    (liveness, prop_oneof![3 => Just(Intact), 1 => Just(Damaged), 1 => Just(Partial)])
}

proptest! {
    /// Checks invariants 1 and 2, and that no replica is kept without a reason.
    #[test]
    fn replica_goes_exactly_if_its_block_can_spare_it(
        disks in prop::collection::vec(any_disk(), 1..6), can_retain in any::<bool>(),
    ) {
        let ((liveness, condition), others) = (disks[0], &disks[1..]);
        let running = others.iter().filter(|(liveness, _)| *liveness == Liveness::Alive).count();
        let can_spare = others.contains(&alive(Intact)) && (running >= 3 || condition != Intact || !can_retain);
        let expected = match liveness {
            Liveness::Alive if can_spare => DeletionVerdict::Delete,
            Liveness::Alive if can_retain => DeletionVerdict::Retain(condition),
            _ => DeletionVerdict::Withhold,
        };
        prop_assert_eq!(settle(&disks, can_retain).0, expected);
    }
}
