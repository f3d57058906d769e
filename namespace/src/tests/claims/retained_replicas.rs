//! Leaving replicas that are listed again (invariant 7).

use super::*;
use crate::command::{RemoveReplica, ReplicasDeleted, RetainReplica};
use crate::model::block::ReplicaCondition;
use crate::model::{BlockRow, DeletedReplica};

/// Returns a cluster with a block on storages 1 and 2, and the deletion of its leaving replica on storage 3.
fn with_leaving_replica() -> (TestNamespace, DeletedReplica) {
    let mut cluster = TestNamespace::with_level(5);
    let session = cluster.open_session();
    let (inode, NewBlock { block, generation, .. }) = cluster.create(session, Some(to("/f")));
    cluster.run_in(session, complete(inode, Some(block_done(block, 5, &[1, 2, 3])), None)).expect("completed");
    cluster.run(RemoveReplica { block, generation, storage: storage(3) }).expect("removed");
    let removal = removals(&cluster)[0];
    (cluster, removal)
}

fn removals(cluster: &TestNamespace) -> Vec<DeletedReplica> {
    query::removals(&cluster.state, storage(3), None, 9).expect("readable")
}

fn retain(cluster: &mut TestNamespace, removal: DeletedReplica, condition: ReplicaCondition) -> BlockRow {
    let DeletedReplica { block, generation, .. } = removal;
    let command = RetainReplica { block, generation, location: location(3), condition, removal: Some(removal) };
    cluster.run(command).expect("accepted");
    invariants::check(&cluster.state);
    query::block(&cluster.state, block).expect("readable").expect("the block exists")
}

#[test]
fn retained_replica_is_listed_by_its_condition_and_not_deleted() {
    let conditions = [ReplicaCondition::Intact, ReplicaCondition::Damaged, ReplicaCondition::Partial];
    for (condition, expected) in conditions.into_iter().zip([[3, 0, 0], [2, 1, 0], [2, 0, 1]]) {
        let (mut cluster, removal) = with_leaving_replica();
        let row = retain(&mut cluster, removal, condition);
        assert_eq!([row.replicas.len(), row.bad.len(), row.former().len()], expected);
        assert_eq!(removals(&cluster), []);
        assert_eq!(retain(&mut cluster, removal, ReplicaCondition::Intact), row, "a repetition changes nothing");
    }
}

#[test]
fn deleted_replica_is_not_retained() {
    let (mut cluster, removal) = with_leaving_replica();
    cluster.run(ReplicasDeleted { storage: storage(3), replicas: vec![removal] }).expect("confirmed");
    assert!(!retain(&mut cluster, removal, ReplicaCondition::Intact).is_listed_on(storage(3)));
}
