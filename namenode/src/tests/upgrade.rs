//! Tests of the cluster level and of nodes with other versions.

use proto::v1;
use types::{ClusterLevel, Code};

use super::client::FakeDatanodeClient;
use super::cluster::{NamenodeCluster, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_cluster_lists_all_nodes_at_highest_level() {
    let cluster = NamenodeCluster::start(3).await;
    let datanode = FakeDatanodeClient::register(&cluster, 1).await;
    datanode.heartbeat(&cluster, vec![]).await;
    let status = || async {
        let mut admin = cluster.admin(cluster.leader().await).await;
        admin.upgrade(v1::UpgradeRequest {}).await.expect("a reply").into_inner()
    };
    let is_settled = || async {
        let status = status().await;
        status.leads && status.nodes.iter().all(|node| node.obstacle.is_empty())
    };
    eventually("all members have contacted the leader", is_settled).await;
    let status = status().await;
    let highest = ClusterLevel::HIGHEST.get();
    assert_eq!((status.level, status.highest), (highest, highest));
    let nodes: Vec<_> = status.nodes.iter().map(|node| (node.is_datanode, node.node, node.level)).collect();
    assert_eq!(nodes, [(false, 1, highest), (false, 2, highest), (false, 3, highest), (true, datanode.node, highest)]);

    let mut admin = cluster.admin(cluster.leader().await).await;
    let result = admin.finalize_upgrade(v1::FinalizeUpgradeRequest { by: "a test".to_owned() }).await;
    assert_eq!(result.expect("finalizing is idempotent").into_inner().level, highest);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_datanode_is_refused_and_newer_one_tolerated() {
    let cluster = NamenodeCluster::start(1).await;
    let datanode = FakeDatanodeClient::register(&cluster, 1).await;
    let old_heartbeat = v1::HeartbeatRequest { level: 1, ..Default::default() };
    let error =
        datanode.heartbeat_with(&cluster, 1, old_heartbeat).await.error.expect("an older datanode must be refused");
    assert_eq!(error.typed_code(), Code::Incompatible);
    assert!(error.message.contains("upgrade it"), "{}", error.message);

    let unknown_deltas = v1::StorageDeltas {
        storage: vec![1; 16],
        first: 0,
        deltas: vec![v1::ReplicaDelta { kind: 99, ..Default::default() }],
    };
    let new_heartbeat = v1::HeartbeatRequest {
        level: ClusterLevel::HIGHEST.get() + 1,
        instance: 7,
        results: vec![v1::TaskResult { task: Some(v1::Task { kind: None }), ..Default::default() }],
        deltas: vec![unknown_deltas],
        ..Default::default()
    };
    let reply = datanode.heartbeat_with(&cluster, 1, new_heartbeat).await;
    assert_eq!((reply.error, reply.leader, reply.level), (None, true, ClusterLevel::HIGHEST.get()));
    assert_eq!(reply.heard, [v1::StorageHeard { storage: vec![1; 16], next: 1 }], "the change is acknowledged");
    cluster.stop_all().await;
}
