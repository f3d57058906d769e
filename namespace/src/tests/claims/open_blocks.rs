//! Open blocks with acknowledged bytes, and their former replicas (invariant 19).

use proptest::prelude::*;

use super::*;
use crate::command::{AddReplica, BeginRecovery, CommitRecovery, Extend, HandOverBlock, NextGeneration, RemoveReplica};
use crate::model::BlockRow;
use crate::query::OpenBlockCursor;

impl TestNamespace {
    /// Creates a file whose open block on storages 1, 2 and 3 has `length` visible bytes.
    fn flush_stream(&mut self, session: SessionId, path: &str, length: u64) -> BlockId {
        let (inode, NewBlock { block, .. }) = self.create(session, Some(to(path)));
        self.run_in(session, Extend { inode, written: block_done(block, length, &[1, 2, 3]) }).expect("flushed");
        block
    }
}

fn row_of(cluster: &TestNamespace, block: BlockId) -> BlockRow {
    invariants::check(&cluster.state);
    query::block(&cluster.state, block).expect("readable").expect("the block exists")
}

#[test]
fn lost_hop_is_kept_from_level_5_if_bytes_were_acknowledged() {
    for (level, length, is_kept) in [(5, 4, true), (5, 0, false), (4, 4, false)] {
        let mut cluster = TestNamespace::with_level(level);
        let session = cluster.open_session();
        let block = cluster.flush_stream(session, "/f", length);
        let next =
            NextGeneration { inode: block.inode(), block, generation: GenStamp::FIRST, survivors: storages(&[1, 2]) };
        cluster.run_in(session, next).expect("resumed");
        let row = row_of(&cluster, block);
        assert_eq!((row.former() == [location(3)], row.leaving == [location(3)]), (is_kept, !is_kept));
        cluster.run(delete("/f")).expect("deleted");
        cluster.collect();
        assert_eq!(query::removals(&cluster.state, storage(3), None, 9).expect("readable").len(), 1);
    }
}

#[test]
fn only_its_writer_hands_a_block_over() {
    let mut cluster = TestNamespace::with_level(5);
    let [writer, other] = [(); 2].map(|()| cluster.open_session());
    let block = cluster.flush_stream(writer, "/f", 4);
    assert_eq!(code(cluster.run_in(other, HandOverBlock { block })), Code::LeaseLost);
    assert_eq!(
        code(cluster.run_in(writer, HandOverBlock { block: BlockId::new(block.inode(), 7) })),
        Code::NoSuchBlock
    );
    cluster.run_in(writer, HandOverBlock { block }).expect("handed over");
    assert_eq!(query::recovering(&cluster.state, None, 9).expect("readable")[0].block, block);
}

#[test]
fn cursor_returns_each_flushed_block_once() {
    let mut cluster = TestNamespace::with_level(5);
    let session = cluster.open_session();
    let blocks: Vec<_> = (0..6).map(|length| cluster.flush_stream(session, &format!("/{length}"), length)).collect();
    for limit in [1, 2, 4, 9] {
        let mut cursor = OpenBlockCursor::default();
        let mut found = Vec::new();
        while !cursor.is_finished() {
            found.extend(cursor.next_blocks(&cluster.state, limit).expect("readable").iter().map(|open| open.block));
        }
        assert_eq!(found, blocks[1..]);
    }
}

proptest! {
    #[test]
    fn no_deletion_lowers_the_copies_of_acknowledged_bytes(
        steps in prop::collection::vec((0..7, prop::sample::subsequence(vec![1_u8, 2, 3], 1..=3), 1_u8..6), 1..24),
    ) {
        let mut cluster = TestNamespace::with_level(5);
        let session = cluster.open_session();
        let block = cluster.flush_stream(session, "/f", 4);
        let inode = block.inode();
        for (step, survivors, volume) in steps {
            let row = row_of(&cluster, block);
            let generation = row.newest_generation();
            let done = BlockDone { generation, ..block_done(block, 5, &survivors) };
            let command = match step {
                0 => NextGeneration { inode, block, generation, survivors: storages(&survivors) }.into(),
                1 => complete(inode, Some(done), None),
                2 => HandOverBlock { block }.into(),
                3 => BeginRecovery { block }.into(),
                4 => CommitRecovery { recovered: done }.into(),
                6 if row.former().contains(&location(volume)) => RemoveReplica { block, generation, storage: storage(volume) }.into(),
                _ => AddReplica { block, generation, location: location(volume) }.into(),
            };
            // Most steps do not fit the state of the block, and are refused.
            drop(cluster.run_in(session, command));
            let row = row_of(&cluster, block);
            prop_assert!(row.volumes().count() >= 3 && (row.leaving.is_empty() || row.missing() == 0), "{row:?}");
        }
    }
}

#[test]
fn two_runs_from_one_state_give_a_block_unrelated_generations() {
    const SECOND: u64 = 1_000_000_000;
    for (level, are_related) in [(4, true), (5, false)] {
        let mut snapshot = TestNamespace::with_level(level);
        let session = snapshot.open_session();
        let [lost, repeated] = [1, 2].map(|seconds| {
            let mut cluster = TestNamespace { clock: (1_800_000_000 + seconds) * SECOND, ..snapshot.clone() };
            cluster.create(session, None).1
        });
        assert_eq!((lost.block, repeated.generation.continues(lost.generation)), (repeated.block, are_related));
    }
}
