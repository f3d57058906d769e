use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use types::storage_class::{CodeChoice, ErasureCode, Medium};
use types::{BlockId, ByteSize, GenStamp, InodeId};

use super::*;
use crate::model::class::StorageGoal;
use crate::model::stripe::{MAX_MEMBERS, padded};
use crate::model::{BlockRow, BlockState, SpreadRule};
use crate::planning::placement::{self, Candidate};
use crate::planning::repair::{ClusterFacts, Liveness, VolumeFacts};
use crate::tests::location;

const MIB: u64 = 1 << 20;

/// Returns a cluster with this many hosts in each rack.
fn cluster(racks: &[u8]) -> ClusterFacts {
    let hosts = racks.iter().enumerate().flat_map(|(rack, hosts)| (0..*hosts).map(move |_| rack));
    let member = |(id, rack): (u8, usize)| {
        let host = format!("dn{id}");
        let rack = format!("/r{rack}");
        let size = ByteSize::new(1 << 40);
        let candidate = Candidate {
            location: location(id),
            host,
            rack,
            medium: Medium::Hdd,
            capacity: size,
            free: size,
            writers: 0,
        };
        (location(id).storage, VolumeFacts { candidate, liveness: Liveness::Alive })
    };
    ClusterFacts { members: (1..).zip(hosts).map(member).collect(), ..ClusterFacts::default() }
}

fn code(choice: &str, racks: &[u8], ignores_racks: bool) -> Result<String, CodingObstacle> {
    let goal = StorageGoal { ignores_racks, ..StorageGoal::default() };
    choose_code(choice.parse::<CodeChoice>().expect("a code"), &goal, &cluster(racks)).map(|code| code.to_string())
}

/// Places blocks as writers do, and groups them.
fn grouped(
    lengths: &[u64],
    code: ErasureCode,
    facts: &ClusterFacts,
) -> (Vec<StripePlan>, usize, BTreeMap<BlockId, BlockRow>) {
    let volumes: Vec<Candidate> = facts.members.values().map(|member| member.candidate.clone()).collect();
    let block = |(inode, length): (u64, &u64)| {
        let replicas = placement::place(&volumes, 3, None, SpreadRule::TwoRacks, inode);
        let row = BlockRow::new(GenStamp::FIRST, BlockState::Committed, 3, replicas);
        (BlockId::new(InodeId::new(inode), 0), BlockRow { length: ByteSize::new(*length), ..row })
    };
    let rows: BTreeMap<BlockId, BlockRow> = (2..).zip(lengths).map(block).collect();
    let candidates =
        rows.iter().map(|(block, row)| CodingCandidate::new(*block, row, code, facts).expect("the block is healthy"));
    let (plans, left) = group(candidates.collect(), (StorageGoal::default(), code), facts, 7);
    (plans, left.len(), rows)
}

#[test]
fn auto_grows_with_the_hosts() {
    assert_eq!(code("auto", &[3], false), Err(CodingObstacle::TooFewHosts));
    for (hosts, expected) in [(4, "2+2"), (5, "3+2"), (6, "4+2"), (9, "4+2"), (10, "6+3"), (14, "6+3"), (15, "10+4")] {
        assert_eq!(code("auto", &[hosts], false).as_deref(), Ok(expected));
    }
}

#[test]
fn small_cluster_gets_fewer_data_columns_but_all_parity() {
    assert_eq!(code("6+3", &[7], false).as_deref(), Ok("4+3"));
    assert_eq!(code("6+3", &[5], false), Err(CodingObstacle::TooFewHosts));
}

#[test]
fn rack_holds_no_more_columns_than_may_be_lost() {
    assert_eq!(code("6+3", &[3, 3, 3], false).as_deref(), Ok("6+3"));
    assert_eq!(code("6+3", &[5, 5], false).as_deref(), Ok("3+3"));
    assert_eq!(code("6+3", &[8, 1], false), Err(CodingObstacle::TooFewRacks));
    assert_eq!(code("6+3", &[8, 1], true).as_deref(), Ok("6+3"));
}

#[test]
fn uniform_blocks_are_coded_without_padding() {
    let code = ErasureCode::new(6, 3).expect("allowed");
    for (length, count) in [(128 * MIB, 600), (64 << 10, 2000)] {
        let (plans, left, _) = grouped(&vec![length; count], code, &cluster(&[9]));
        let (data, columns) =
            plans.iter().fold((0, 0), |(data, columns), plan| (data + plan.bytes, columns + plan.column_length.get()));
        assert!(left < count / 50, "{left} blocks of {length} bytes are left");
        assert!(columns * 6 <= data + data / 50, "{columns} bytes in each column for {data}");
    }
}

#[test]
fn parity_needs_room_on_other_hosts() {
    let mut facts = cluster(&[4]);
    let (plans, ..) = grouped(&[MIB; 2], ErasureCode::new(2, 2).expect("allowed"), &facts);
    let homes = parity_homes(&plans[0], &facts, 1).expect("two hosts are free");
    facts.members.get_mut(&homes[0].storage).expect("a volume").candidate.free = ByteSize::new(MIB);
    assert_eq!(parity_homes(&plans[0], &facts, 1), Err(CodingObstacle::NoSpace));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn stripes_are_full_and_spread(
        lengths in prop::collection::vec(prop_oneof![1..MIB / 4, 1..200 * MIB, Just(128 * MIB)], 0..200),
        racks in prop::collection::vec(2..6_u8, 1..5),
    ) {
        let facts = cluster(&racks);
        let Ok(code) = choose_code(CodeChoice::Auto, &StorageGoal::default(), &facts) else { return Ok(()) };
        let (plans, left, rows) = grouped(&lengths, code, &facts);
        let mut used = BTreeSet::new();
        for plan in &plans {
            let homes = [plan.homes.clone(), parity_homes(plan, &facts, 3).expect("parity targets exist")].concat();
            let volumes = || homes.iter().map(|home| &facts.members[&home.storage].candidate);
            prop_assert_eq!(volumes().map(|volume| &volume.host).collect::<BTreeSet<_>>().len(), code.width());
            let in_rack = |rack: &String| volumes().filter(|volume| volume.rack == *rack).count();
            prop_assert!(racks.len() == 1 || volumes().all(|volume| in_rack(&volume.rack) <= code.parity()));
            prop_assert!(plan.members.iter().flatten().count() <= MAX_MEMBERS);
            let mut filled = 0;
            for (home, members) in plan.homes.iter().zip(&plan.members) {
                prop_assert!(members.iter().all(|block| rows[block].replicas.contains(home) && used.insert(*block)));
                let length: u64 = members.iter().map(|block| padded(rows[block].length)).sum();
                prop_assert!(length <= plan.column_length.get());
                filled += length;
            }
            prop_assert!(filled * 100 >= 95 * plan.column_length.get() * code.data() as u64);
        }
        prop_assert_eq!(used.len() + left, lengths.len());
    }
}
