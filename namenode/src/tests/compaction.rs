//! Black-box tests of the compaction of files with many short extents.

use std::time::Duration;

use proto::v1;
use proto::v1::reply::Result as ReplyResult;
use proto::v1::task::Kind as TaskKind;

use super::client::{self, FakeDatanodeClient, StreamTestClient};
use super::cluster::{NamenodeCluster, eventually};
use super::leader::fast_settings;

const PIECES: u32 = 20;
const PIECE: u64 = 100;

/// Starts a cluster with three datanodes and a file of short extents.
async fn fragmented_file() -> (NamenodeCluster, Vec<FakeDatanodeClient>, StreamTestClient) {
    let cluster = NamenodeCluster::with(
        1,
        fast_settings().but(|settings| settings.compaction.compaction_interval = Duration::from_millis(50)),
    )
    .await;
    let mut nodes = Vec::new();
    for host in 1..=3 {
        let node = FakeDatanodeClient::register(&cluster, host).await;
        node.heartbeat(&cluster, vec![]).await;
        nodes.push(node);
    }
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let allocate = v1::AllocateBlocks { count: PIECES, ..Default::default() };
    let ReplyResult::Blocks(allocation) = client.update(1, v1::op::Kind::AllocateBlocks(allocate)).await else {
        panic!("expected blocks")
    };
    let block_done = |block: v1::NewBlock| v1::BlockDone {
        block: block.block,
        generation: block.generation,
        length: PIECE,
        replicas: block.targets.iter().map(|target| target.storage.clone()).collect(),
    };
    let put = v1::PutBlocks {
        destination: client::destination("/log"),
        ownership: client::ownership(),
        blocks: allocation.blocks.into_iter().map(block_done).collect(),
        ..Default::default()
    };
    let reply = client.update(2, v1::op::Kind::PutBlocks(put)).await;
    assert_eq!(client::code(&reply), None, "{reply:?}");
    (cluster, nodes, client)
}

fn gather_result(task: &v1::Task, checksum: u32) -> v1::TaskResult {
    let Some(TaskKind::Gather(gather)) = &task.kind else { panic!("{task:?}") };
    let gather = v1::GatherReplica { pieces: Vec::new(), ..gather.clone() };
    v1::TaskResult {
        task: Some(v1::Task { kind: Some(TaskKind::Gather(gather)) }),
        gathered: Some(v1::Gathered { checksum, bad: Vec::new() }),
        ..Default::default()
    }
}

/// Reports all gather orders as done, with the checksum `second_checksum` on the second datanode. Returns the orders.
async fn gather(
    cluster: &NamenodeCluster,
    nodes: &[FakeDatanodeClient],
    second_checksum: u32,
) -> Vec<v1::GatherReplica> {
    let mut orders = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let tasks = node.heartbeat(cluster, vec![]).await;
        let mut results = Vec::new();
        for task in tasks {
            match &task.kind {
                Some(TaskKind::Gather(gather)) => {
                    orders.push(gather.clone());
                    results.push(gather_result(&task, if index == 1 { second_checksum } else { 7 }));
                }
                Some(TaskKind::Delete(_)) => results.push(v1::TaskResult { task: Some(task), ..Default::default() }),
                other => panic!("{other:?}"),
            }
        }
        node.heartbeat(cluster, results).await;
    }
    orders
}

async fn extents(client: &mut StreamTestClient) -> Vec<v1::LocatedBlock> {
    match client.read(client::open("/log")).await {
        ReplyResult::Opened(file) => file.blocks,
        other => panic!("expected an opened file: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_extents_are_joined_into_one_block() {
    let (cluster, nodes, mut client) = fragmented_file().await;
    assert_eq!(extents(&mut client).await.len(), PIECES as usize);
    let cluster_ref = &cluster;
    let datanodes = &nodes;
    let seen_orders = tokio::sync::Mutex::new(Vec::new());
    let seen_orders_ref = &seen_orders;
    let reader = &tokio::sync::Mutex::new(client);
    eventually("the extents are joined", || async move {
        seen_orders_ref.lock().await.extend(gather(cluster_ref, datanodes, 7).await);
        extents(&mut *reader.lock().await).await.len() == 1
    })
    .await;
    let orders = seen_orders.into_inner();
    for gather in &orders {
        let lengths: Vec<u64> = gather.pieces.iter().map(|piece| piece.length).collect();
        assert_eq!(lengths, [PIECE; PIECES as usize]);
        assert!(gather.pieces.iter().all(|piece| piece.sources.len() == 3 && piece.token.is_some()), "{gather:?}");
    }
    let file = extents(&mut *reader.lock().await).await.remove(0);
    assert_eq!((file.length, file.replicas.len()), (u64::from(PIECES) * PIECE, 3));
    assert_eq!(file.block, orders[0].block);
    eventually("only the new block is left", || async move {
        gather(cluster_ref, datanodes, 7).await;
        cluster_ref.status(1).await.blocks == 1
    })
    .await;
    cluster.stop_all().await;
}

/// Invariants 1 and 2 of compaction: a block whose replicas differ is released and never added to the file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mismatched_replicas_are_not_added_to_the_file() {
    let (cluster, nodes, mut client) = fragmented_file().await;
    let cluster_ref = &cluster;
    let datanodes = &nodes;
    let first = tokio::sync::Mutex::new(None);
    let first_seen = &first;
    eventually("another attempt is made", || async move {
        for gather in gather(cluster_ref, datanodes, 8).await {
            let first = *first_seen.lock().await.get_or_insert(gather.block);
            if gather.block != first {
                return true;
            }
        }
        false
    })
    .await;
    assert_eq!(extents(&mut client).await.len(), PIECES as usize);
    assert!(cluster.status(1).await.blocks <= u64::from(PIECES) + 1, "the first block is released");
    cluster.stop_all().await;
}
