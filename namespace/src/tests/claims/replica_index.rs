//! Invariant 16. The random histories at level 4 check it after every command, too.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use types::{ClusterLevel, Timestamp};

use super::*;
use crate::command::{AddReplica, AllocateBlocks, IndexReplicas, RemoveReplica, ReportBadReplica, SetLevel};
use crate::fsck::{BrokenInvariant, FindingKind};
use crate::model::{RowWrite, codec, key};
use crate::replica_index::{self, BlockCursor, IndexCheck};
use crate::restore;

/// Returns a cluster whose blocks are older than its level.
fn upgraded(files: usize) -> (TestNamespace, SessionId, Vec<BlockId>) {
    let mut cluster = TestNamespace::formatted();
    let session = cluster.open_session();
    let blocks = (0..files).map(|file| cluster.write(session, &format!("/{file}"))).collect();
    cluster.run(SetLevel { level: ClusterLevel::HIGHEST }).expect("raised");
    (cluster, session, blocks)
}

#[test]
fn only_a_cluster_without_blocks_starts_with_a_complete_index() {
    assert_eq!([0, 1].map(|files| replica_index::is_complete(&upgraded(files).0.state)), [Ok(true), Ok(false)]);
}

#[test]
fn check_names_a_volume_with_a_missing_or_surplus_entry_or_a_wrong_sum() {
    let (mut cluster, _, blocks) = upgraded(3);
    cluster.run(IndexReplicas { limit: 9 }).expect("indexed");
    for (volume, key, value) in [
        (2, key::indexed_replica(storage(2), blocks[1]), None),
        (4, key::indexed_replica(storage(4), blocks[1]), Some(codec::EMPTY.to_vec())),
        (3, key::volume_bytes(storage(3)), Some(codec::encode(&31_u64))),
    ] {
        let mut state = cluster.state.clone();
        state.store(vec![RowWrite { key, value }]);
        let mut check = IndexCheck::default();
        let mut found = Vec::new();
        while !check.step(&state, 2, &mut |finding| found.push(finding.kind)).expect("readable") {}
        assert_eq!(found, [FindingKind::Broken(BrokenInvariant::ReplicaIndex { storage: storage(volume) })]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    #[test]
    fn index_that_is_built_amid_changes_and_a_restore_is_exact(
        steps in proptest::collection::vec((0..8, 0..8_usize, 1..6_u8), 0..30), limit in 1..5_usize,
    ) {
        let (mut cluster, session, mut blocks) = upgraded(8);
        let generation = GenStamp::FIRST;
        for (kind, file, volume) in steps {
            let block = blocks[file];
            match kind {
                0 => blocks[file] = cluster.write(session, &format!("/{file}")),
                1 => cluster.collect(),
                2 => drop(cluster.run(AddReplica { block, generation, location: location(volume) })),
                3 => drop(cluster.run(RemoveReplica { block, generation, storage: storage(volume) })),
                4 => drop(cluster.run(ReportBadReplica { block, generation, storage: storage(volume) })),
                5 => drop(cluster.run_in(session, AllocateBlocks { wanted: 1, targets: vec![locations(&[volume])] })),
                _ => drop(cluster.run(IndexReplicas { limit: volume.into() })),
            }
            invariants::check(&cluster.state);
        }
        let restored = restore::writes(&cluster.state, CLUSTER, Timestamp::EPOCH).expect("restored");
        cluster.state.store(restored);
        while cluster.run(IndexReplicas { limit: 0 }) == Ok(Reply::Step { more: true }) {}
        invariants::check(&cluster.state);

        let volumes = storages(&[5, 3, 4]);
        let mut expected = query::blocks(&cluster.state, None, usize::MAX).expect("readable");
        expected.retain(|(_, row)| row.volumes().any(|volume| volumes.contains(&volume)));
        let mut cursor = BlockCursor::on_volumes(&cluster.state, volumes).expect("readable");
        let mut found = Vec::new();
        while !cursor.is_finished() {
            found.extend(cursor.next_blocks(&cluster.state, limit).expect("readable"));
        }
        found.sort_by_key(|(block, _)| *block);
        prop_assert_eq!(found, expected);
    }
}
