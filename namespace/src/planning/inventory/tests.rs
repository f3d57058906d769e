use proptest::prelude::*;
use types::{InodeId, NodeId};

use super::*;
use crate::model::BlockLocation;
use crate::planning::placement::Candidate;
use crate::planning::repair::{Liveness, VolumeFacts};

const SCANNED_VOLUME: StorageId = StorageId::from_bytes([1; 16]);

fn location(id: u8) -> BlockLocation {
    BlockLocation { node: NodeId::new(100 + u64::from(id)), storage: StorageId::from_bytes([id; 16]) }
}

fn block(inode: u64) -> BlockId {
    BlockId::new(InodeId::new(inode), 0)
}

fn stored_replica(inode: u64, generation: u64, length: u64) -> Stored {
    Stored { block: block(inode), generation: GenStamp::new(generation), length: ByteSize::new(length) }
}

fn kept_state(generation: u64, length: u64) -> ExpectedState {
    ExpectedState::Kept { generation: GenStamp::new(generation), length: ByteSize::new(length), bad: false }
}

fn row(replicas: &[u8], bad: &[u8], leaving: &[u8]) -> BlockRow {
    let list = |ids: &[u8]| ids.iter().map(|id| location(*id)).collect();
    BlockRow {
        generation: GenStamp::new(2),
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

/// Returns facts in which storages 1 to 5 have the given liveness.
fn facts(liveness: [Liveness; 5]) -> ClusterFacts {
    let member = |(id, liveness): (u8, Liveness)| {
        let candidate = Candidate {
            location: location(id),
            host: format!("dn{id}"),
            rack: "/r".to_owned(),
            medium: Default::default(),
            capacity: ByteSize::new(1000),
            free: ByteSize::new(500),
            writers: 0,
        };
        (location(id).storage, VolumeFacts { candidate, liveness })
    };
    ClusterFacts { members: (1..=5).zip(liveness).map(member).collect(), ..ClusterFacts::default() }
}

const ALIVE: [Liveness; 5] = [Liveness::Alive; 5];

fn verdict_for_unexpected(row: Option<&BlockRow>, stored: Stored) -> InventoryVerdict {
    judge(expected_replica(row), SCANNED_VOLUME, &Difference::Unexpected(stored), &facts(ALIVE))
}

fn expected_replica(row: Option<&BlockRow>) -> ExpectedReplica<'_> {
    row.map_or(ExpectedReplica::Removed, ExpectedReplica::Row)
}

#[test]
fn page_reports_missing_replicas_only_in_its_range() {
    let expected = BTreeMap::from([
        (block(1), kept_state(1, 5)),
        (block(2), kept_state(1, 5)),
        (block(3), ExpectedState::Leaving { generation: GenStamp::new(2) }),
        (block(4), kept_state(1, 5)),
        (block(9), kept_state(1, 5)),
    ]);
    let page = InventorySlice {
        after: Some(block(1)),
        stored: vec![stored_replica(3, 2, 7), stored_replica(4, 1, 6)],
        until: Some(block(5)),
    };
    assert_eq!(
        compare(&expected, &page),
        [Difference::Unexpected(stored_replica(4, 1, 6)), Difference::Missing(block(2))],
        "blocks 1 and 9 are outside the page"
    );
    let last = InventorySlice { after: Some(block(5)), stored: vec![], until: None };
    assert_eq!(compare(&expected, &last), [Difference::Missing(block(9))]);
    let empty_page = InventorySlice { after: Some(block(5)), stored: vec![], until: Some(block(1)) };
    assert_eq!(compare(&expected, &empty_page), [], "an empty range has no differences");
}

#[test]
fn unlisted_replica_of_a_restored_block_is_adopted() {
    let row = row(&[2, 3, 4], &[], &[]);
    let verdict = |expected, stored| judge(expected, SCANNED_VOLUME, &Difference::Unexpected(stored), &facts(ALIVE));
    assert_eq!(verdict(ExpectedReplica::Row(&row), stored_replica(1, 2, 10)), InventoryVerdict::Drop);
    assert_eq!(verdict(ExpectedReplica::Restored(&row), stored_replica(1, 2, 10)), InventoryVerdict::Adopt);
    assert_eq!(
        verdict(ExpectedReplica::Restored(&row), stored_replica(1, 1, 7)),
        InventoryVerdict::Drop,
        "an older generation"
    );
}

#[test]
fn missing_listed_replica_is_rechecked() {
    let check = InventoryVerdict::Check { generation: GenStamp::new(2), length: ByteSize::new(10) };
    let verdict_for_missing = |row: Option<&BlockRow>| {
        judge(expected_replica(row), SCANNED_VOLUME, &Difference::Missing(block(1)), &facts(ALIVE))
    };
    assert_eq!(verdict_for_missing(Some(&row(&[1, 2, 3], &[], &[]))), check);
    assert_eq!(verdict_for_missing(Some(&row(&[2, 3], &[], &[1]))), InventoryVerdict::Wait, "already abandoned");
    assert_eq!(
        verdict_for_missing(Some(&row(&[2, 3], &[1], &[]))),
        InventoryVerdict::Wait,
        "already marked as corrupt"
    );
    assert_eq!(verdict_for_missing(None), InventoryVerdict::Leave, "the file was removed meanwhile");
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[1, 2, 3], &[], &[])), stored_replica(1, 2, 9)),
        check,
        "truncated replica"
    );
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[1, 2, 3], &[], &[])), stored_replica(1, 1, 10)),
        check,
        "stale generation"
    );
}

#[test]
fn orphan_is_adopted_if_needed_and_otherwise_dropped() {
    assert_eq!(verdict_for_unexpected(None, stored_replica(1, 1, 1)), InventoryVerdict::Drop);
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[2, 3, 4], &[], &[])), stored_replica(1, 2, 10)),
        InventoryVerdict::Drop
    );
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[2, 3], &[], &[])), stored_replica(1, 2, 10)),
        InventoryVerdict::Adopt
    );
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[2, 3], &[], &[])), stored_replica(1, 1, 10)),
        InventoryVerdict::Wait,
        "the block is under-replicated"
    );
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[2, 3, 4], &[], &[])), stored_replica(1, 1, 10)),
        InventoryVerdict::Drop,
        "stale replica of a healthy block"
    );
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[2, 3, 4], &[], &[])), stored_replica(1, 3, 10)),
        InventoryVerdict::Wait,
        "newer generation"
    );
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[2, 3, 4], &[], &[1])), stored_replica(1, 1, 10)),
        InventoryVerdict::Wait,
        "already being deleted"
    );
    assert_eq!(
        verdict_for_unexpected(Some(&row(&[2, 3, 4], &[1], &[])), stored_replica(1, 1, 10)),
        InventoryVerdict::Leave,
        "repair handles damaged replicas"
    );
    let open_row = BlockRow { state: BlockState::Writing, ..row(&[2, 3, 4], &[], &[]) };
    assert_eq!(verdict_for_unexpected(Some(&open_row), stored_replica(1, 1, 10)), InventoryVerdict::Wait);
}

/// Checks invariant 4.
#[test]
fn replica_of_unallocated_inode_is_left_alone() {
    for difference in [Difference::Unexpected(stored_replica(1, 1, 1)), Difference::Missing(block(1))] {
        assert_eq!(
            judge(ExpectedReplica::NeverAllocated, SCANNED_VOLUME, &difference, &facts(ALIVE)),
            InventoryVerdict::Leave
        );
    }
}

fn liveness() -> impl Strategy<Value = Liveness> {
    prop_oneof![Just(Liveness::Alive), Just(Liveness::Suspect), Just(Liveness::Dead)]
}

fn any_row() -> impl Strategy<Value = BlockRow> {
    (prop::collection::vec(0_u8..4, 5), 1_u8..4, any::<bool>(), 1_u64..4).prop_map(
        |(roles, wanted, writing, generation)| {
            let with_role =
                |role| (1..=5_u8).zip(&roles).filter(|(_, r)| **r == role).map(|(id, _)| id).collect::<Vec<_>>();
            let state = if writing { BlockState::Writing } else { BlockState::Committed };
            BlockRow {
                wanted,
                state,
                generation: GenStamp::new(generation),
                ..row(&with_role(1), &with_role(2), &with_role(3))
            }
        },
    )
}

proptest! {
    /// Checks invariants 1 and 2 for arbitrary rows and replicas.
    #[test]
    fn listed_or_needed_replicas_are_never_dropped(
        row in any_row(), alive in prop::array::uniform5(liveness()), generation in 1_u64..4, length in 9_u64..12,
    ) {
        let facts = facts(alive);
        let disk_replica = stored_replica(1, generation, length);
        let verdict = judge(ExpectedReplica::Row(&row), SCANNED_VOLUME, &Difference::Unexpected(disk_replica), &facts);
        let other_good_count = row.replicas.iter().filter(|replica| {
            replica.storage != SCANNED_VOLUME && facts.members[&replica.storage].liveness != Liveness::Dead
        }).count();
        let is_listed = [&row.replicas, &row.bad, &row.leaving].iter().any(|list| contains_storage(list, SCANNED_VOLUME));
        match verdict {
            InventoryVerdict::Drop => {
                prop_assert!(!is_listed && row.state == BlockState::Committed);
                prop_assert!(other_good_count >= usize::from(row.wanted).max(1));
                prop_assert!(disk_replica.generation <= row.generation);
            }
            InventoryVerdict::Adopt => {
                let alive = row.replicas.iter().filter(|replica| facts.members[&replica.storage].liveness == Liveness::Alive);
                prop_assert!(!is_listed && alive.count() < usize::from(row.wanted));
                prop_assert_eq!((disk_replica.generation, disk_replica.length), (row.generation, row.length));
            }
            InventoryVerdict::AdoptDamaged => prop_assert!(false, "the replica is not damaged"),
            InventoryVerdict::Check { .. } => prop_assert!(contains_storage(&row.replicas, SCANNED_VOLUME)),
            // A replica elsewhere may change this without a change on either side of the comparison.
            InventoryVerdict::Wait => prop_assert!(!contains_storage(&row.replicas, SCANNED_VOLUME) || row.state != BlockState::Committed),
            InventoryVerdict::Leave => prop_assert!(contains_storage(&row.replicas, SCANNED_VOLUME) || contains_storage(&row.bad, SCANNED_VOLUME)),
        }
    }

    /// This holds for replicated blocks. An intact orphan of a coded block is adopted instead of dropped.
    #[test]
    fn damaged_replica_is_dropped_exactly_if_an_intact_one_is(
        row in any_row(), alive in prop::array::uniform5(liveness()), generation in 1_u64..4,
    ) {
        let intact = stored_replica(1, generation, row.length.get());
        let damaged = Difference::Damaged { block: intact.block, generation: intact.generation };
        let states =
            [ExpectedReplica::Row(&row), ExpectedReplica::Restored(&row), ExpectedReplica::Removed, ExpectedReplica::NeverAllocated];
        for facts in [facts(alive), facts(ALIVE)] {
            for expected in states {
                let verdict = judge(expected, SCANNED_VOLUME, &damaged, &facts);
                if judge(expected, SCANNED_VOLUME, &Difference::Unexpected(intact), &facts) == InventoryVerdict::Drop {
                    prop_assert_eq!(verdict, InventoryVerdict::Drop);
                } else if verdict == InventoryVerdict::AdoptDamaged {
                    prop_assert!(row.replicas.iter().all(|replica| facts.live(replica).is_none()));
                    prop_assert!(!row.is_listed_on(SCANNED_VOLUME) && intact.generation == row.generation);
                } else {
                    prop_assert!(matches!(verdict, InventoryVerdict::Wait | InventoryVerdict::Leave), "{verdict:?}");
                }
            }
        }
    }

    /// The differences do not depend on how the listing is split into pages.
    #[test]
    fn paged_comparison_matches_full_comparison(
        state in prop::collection::btree_map(1_u64..40, (1_u64..3, 1_u64..3, any::<bool>()), 0..20),
        disk in prop::collection::btree_map(1_u64..40, (1_u64..3, 1_u64..3), 0..20),
        size in 1_usize..7,
    ) {
        let expected: BTreeMap<BlockId, ExpectedState> = state.into_iter().map(|(inode, (generation, length, is_leaving))| {
            let leaving_state = ExpectedState::Leaving { generation: GenStamp::new(generation) };
            (block(inode), if is_leaving { leaving_state } else { kept_state(generation, length) })
        }).collect();
        let disk_replicas: Vec<Stored> =
            disk.into_iter().map(|(inode, (generation, length))| stored_replica(inode, generation, length)).collect();
        let mut paged_differences = Vec::new();
        let mut after = None;
        let mut rest = disk_replicas.as_slice();
        loop {
            let (page, tail) = rest.split_at(size.min(rest.len()));
            let last = page.last().map(|stored| stored.block);
            let until = if tail.is_empty() { None } else { last };
            paged_differences.extend(compare(&expected, &InventorySlice { after, stored: page.to_vec(), until }));
            after = last;
            rest = tail;
            if rest.is_empty() {
                break;
            }
        }
        // The reference result, computed block by block.
        let mut reference = Vec::new();
        for inode in 1..40 {
            let on_disk = disk_replicas.iter().find(|stored| stored.block == block(inode));
            match (expected.get(&block(inode)), on_disk) {
                (Some(ExpectedState::Kept { .. }), None) => reference.push(Difference::Missing(block(inode))),
                (Some(ExpectedState::Kept { generation, length, .. }), Some(disk_replica))
                    if (*generation, *length) == (disk_replica.generation, disk_replica.length) => {}
                (Some(ExpectedState::Leaving { generation }), Some(disk_replica)) if disk_replica.generation <= *generation => {}
                (_, Some(disk_replica)) => reference.push(Difference::Unexpected(*disk_replica)),
                (Some(ExpectedState::Leaving { .. }) | None, None) => {}
            }
        }
        paged_differences.sort_by_key(Difference::block);
        prop_assert_eq!(paged_differences, reference);
    }
}

fn verdict_for_abandoned(expected: ExpectedReplica<'_>, generation: u64, facts: &ClusterFacts) -> InventoryVerdict {
    judge(
        expected,
        SCANNED_VOLUME,
        &Difference::Abandoned { block: block(1), generation: GenStamp::new(generation) },
        facts,
    )
}

#[test]
fn abandoned_replica_is_dropped_once_unneeded() {
    let facts = facts(ALIVE);
    assert_eq!(verdict_for_abandoned(ExpectedReplica::Removed, 2, &facts), InventoryVerdict::Drop);
    assert_eq!(verdict_for_abandoned(ExpectedReplica::NeverAllocated, 2, &facts), InventoryVerdict::Leave);
    assert_eq!(
        verdict_for_abandoned(ExpectedReplica::Row(&row(&[2, 3, 4], &[], &[])), 2, &facts),
        InventoryVerdict::Drop
    );
    // Open blocks and listed replicas are kept (invariant 1).
    let open_row = BlockRow { state: BlockState::Writing, ..row(&[2, 3, 4], &[], &[]) };
    assert_eq!(verdict_for_abandoned(ExpectedReplica::Row(&open_row), 2, &facts), InventoryVerdict::Wait);
    for listing_row in [row(&[1, 2, 3], &[], &[]), row(&[2, 3, 4], &[1], &[]), row(&[2, 3, 4], &[], &[1])] {
        assert_eq!(
            verdict_for_abandoned(ExpectedReplica::Row(&listing_row), 1, &facts),
            InventoryVerdict::Wait,
            "{listing_row:?}"
        );
    }
    // Replicas of under-replicated blocks are kept (invariant 2).
    assert_eq!(verdict_for_abandoned(ExpectedReplica::Row(&row(&[2, 3], &[], &[])), 2, &facts), InventoryVerdict::Wait);
    assert_eq!(
        verdict_for_abandoned(ExpectedReplica::Row(&row(&[2, 3, 4], &[], &[])), 3, &facts),
        InventoryVerdict::Wait,
        "unknown generation"
    );
}
