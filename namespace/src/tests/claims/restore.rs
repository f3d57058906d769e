use super::*;
use crate::model::policy;
use crate::restore::{self, RestoreError};

#[test]
fn restore_never_reuses_ids() {
    let mut cluster = TestNamespace::formatted();
    let session = cluster.open_session();
    let (kept_inode, _) = cluster.create(session, Some(to("/kept")));
    let backup = cluster.state.clone();
    let lost_session = cluster.open_session();
    let (lost_inode, lost_block) = cluster.create(lost_session, Some(to("/lost")));

    cluster.state = backup;
    let restore_writes =
        restore::writes(&cluster.state, CLUSTER, types::Timestamp::EPOCH).expect("the cluster id matches");
    cluster.state.store(restore_writes);
    invariants::check(&cluster.state);
    assert_eq!(cluster.stat("/kept").inode, kept_inode);
    let safe_mode = policy::safe_mode(&cluster.state).expect("the query succeeds").expect("safe mode is on");
    assert_eq!(safe_mode.by.as_deref(), Some("ashlar restore"));
    let session = cluster.open_session();
    assert!(session > lost_session, "{session}");
    let (inode, block) = cluster.create(session, Some(to("/new")));
    assert!(inode > lost_inode && block.generation > lost_block.generation, "{inode} {}", block.generation);
}

#[test]
fn foreign_or_empty_state_is_refused() {
    let cluster = TestNamespace::formatted();
    let other_cluster = types::ClusterId::from_bytes([9; 16]);
    assert!(matches!(
        restore::writes(&cluster.state, other_cluster, types::Timestamp::EPOCH),
        Err(RestoreError::OtherCluster { .. })
    ));
    assert!(matches!(
        restore::writes(&crate::model::memory::MemoryView::new(), CLUSTER, types::Timestamp::EPOCH),
        Err(RestoreError::Empty)
    ));
}

#[test]
fn restore_cancels_only_the_removals_of_existing_blocks() {
    let mut cluster = TestNamespace::formatted();
    let session = cluster.open_session();
    let moved_block = cluster.write(session, "/moved");
    let deleted_block = cluster.write(session, "/deleted");
    let row = |cluster: &TestNamespace, block| {
        query::block(&cluster.state, block).expect("the query succeeds").expect("the block exists")
    };
    let generation = row(&cluster, moved_block).generation;
    let step = crate::command::MoveReplica { block: moved_block, generation, source: storage(1), target: location(4) };
    cluster.run(step).expect("the replica moves");
    cluster.run_in(session, delete("/deleted")).expect("the file exists");
    cluster.collect();
    let removals = |cluster: &TestNamespace| -> Vec<BlockId> {
        let removals = query::removals(&cluster.state, storage(1), None, 10).expect("the query succeeds");
        removals.into_iter().map(|removal| removal.block).collect()
    };
    assert_eq!(removals(&cluster), [moved_block, deleted_block]);
    assert!(!restore::is_restored(&cluster.state, &row(&cluster, moved_block)).expect("the query succeeds"));

    let restore_writes =
        restore::writes(&cluster.state, CLUSTER, types::Timestamp::EPOCH).expect("the cluster id matches");
    cluster.state.store(restore_writes);
    invariants::check(&cluster.state);
    assert_eq!(removals(&cluster), [deleted_block]);
    let session = cluster.open_session();
    let new_block = cluster.create(session, Some(to("/new"))).1.block;
    let is_restored = |block| restore::is_restored(&cluster.state, &row(&cluster, block)).expect("the query succeeds");
    assert_eq!([moved_block, new_block].map(is_restored), [true, false]);
}
