//! Black-box tests of the leader's background tasks.

use std::time::Duration;

use proto::v1;
use proto::v1::reply::Result as ReplyResult;
use proto::v1::task::Kind as TaskKind;

use super::client::{self, FakeDatanodeClient, StreamTestClient};
use super::cluster::{DEADLINE, NamenodeCluster, eventually, pause};
use crate::NamenodeSettings;

/// The timeout in a test that waits for one peer to expire. The other peers must meet it on a busy machine.
const EXPIRY: Duration = Duration::from_secs(4);

/// Returns settings with which background tasks start at once, while sessions and datanodes do not expire.
pub(super) fn fast_settings() -> NamenodeSettings {
    NamenodeCluster::settings().but(|settings| {
        settings.repair.scan_interval = Duration::from_millis(100);
        settings.removal.delete_grace = Duration::ZERO;
        settings.removal.delete_holdoff = Duration::ZERO;
    })
}

/// Writes a file of one block, and reports it as complete on every target.
pub(super) async fn write(client: &mut StreamTestClient, path: &str) -> v1::NewBlock {
    let ReplyResult::Created(created) = client.update(1, client::create(path)).await else {
        panic!("expected a created file")
    };
    let block = created.block.expect("a block was requested");
    let last = v1::BlockDone {
        block: block.block,
        generation: block.generation,
        length: 1000,
        replicas: block.targets.iter().map(|target| target.storage.clone()).collect(),
    };
    let inode = created.attributes.expect("attributes").inode;
    let complete = v1::Complete { inode, last: Some(last), publish: None, mtime: None };
    let reply = client.update(2, v1::op::Kind::Complete(complete)).await;
    assert_eq!(client::code(&reply), None, "{reply:?}");
    block
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inactive_session_expires_and_active_one_stays() {
    let settings = fast_settings().but(|settings| settings.sessions.session_timeout = EXPIRY);
    let cluster = NamenodeCluster::with(1, settings).await;
    let mut idle_client = StreamTestClient::connect(&cluster, 0).await;
    idle_client.open_session().await;
    let mut active_client = StreamTestClient::connect(&cluster, 0).await;
    active_client.open_session().await;
    assert_eq!(cluster.status(1).await.sessions, 2);
    let start = std::time::Instant::now();
    while cluster.status(1).await.sessions != 1 {
        assert!(start.elapsed() < DEADLINE);
        let reply = active_client.read(v1::op::Kind::KeepAlive(v1::KeepAlive {})).await;
        assert!(matches!(reply, ReplyResult::Done(_)), "{reply:?}");
        pause().await;
    }
    let reply = idle_client.read(v1::op::Kind::KeepAlive(v1::KeepAlive {})).await;
    assert_eq!(client::code(&reply), Some(types::Code::SessionExpired));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_of_a_removed_file_are_deleted_and_confirmed() {
    let cluster = NamenodeCluster::with(1, fast_settings()).await;
    let mut nodes = Vec::new();
    for host in 1..=3 {
        nodes.push(FakeDatanodeClient::register(&cluster, host).await);
        nodes[usize::from(host) - 1].heartbeat(&cluster, vec![]).await;
    }
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let block = write(&mut client, "/file").await;
    assert_eq!(block.targets.len(), 3);
    assert_eq!(client::code(&client.update(3, client::delete("/file")).await), None);
    let cluster_ref = &cluster;
    let datanodes = &nodes;
    let deleted_replicas = nonpoison::Mutex::new(std::collections::BTreeSet::new());
    let deleted_replicas_ref = &deleted_replicas;
    eventually("each datanode deletes its replica", || async move {
        for node in datanodes {
            for task in node.serve(cluster_ref).await {
                let Some(TaskKind::Delete(delete)) = &task.kind else { panic!("{task:?}") };
                assert_eq!(delete.block, block.block);
                deleted_replicas_ref.lock().insert(delete.storage.clone());
            }
        }
        deleted_replicas_ref.lock().len() == 3
    })
    .await;
    eventually("no block is left", || async move { cluster_ref.status(1).await.blocks == 0 }).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocked_writer_triggers_copy_retry() {
    let settings =
        NamenodeCluster::settings().but(|settings| settings.repair.scan_interval = Duration::from_secs(3600));
    let cluster = NamenodeCluster::with(1, settings).await;
    let mut nodes = Vec::new();
    // The datanodes that have left the pipeline cannot take a copy yet.
    for host in 1..=5 {
        nodes.push(FakeDatanodeClient::register(&cluster, host).await);
        nodes[usize::from(host) - 1].heartbeat(&cluster, vec![]).await;
    }
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let ReplyResult::Created(created) = client.update(1, client::create("/file")).await else {
        panic!("expected a created file")
    };
    let inode = created.attributes.expect("attributes").inode;
    let first_block = created.block.expect("a block was requested");
    let replicas = vec![first_block.targets[0].storage.clone()];
    let previous =
        Some(v1::BlockDone { block: first_block.block, generation: first_block.generation, length: 1000, replicas });
    let add = v1::op::Kind::AddBlock(v1::AddBlock { inode, previous, ..Default::default() });
    let ReplyResult::Block(empty_block) = client.update(2, add).await else { panic!("expected a block") };
    let last =
        Some(v1::BlockDone { block: empty_block.block, generation: empty_block.generation, ..Default::default() });
    let complete = v1::op::Kind::Complete(v1::Complete { inode, last, publish: None, mtime: None });

    // Every copy fails. Repair alone would try again only every ten seconds, which is too rarely for the deadline.
    let start = std::time::Instant::now();
    let mut sequence = 2;
    let mut attempts = 0;
    let mut results = vec![Vec::new(); nodes.len()];
    while attempts < 10 {
        assert!(start.elapsed() < DEADLINE, "only {attempts} copies were ordered");
        sequence += 1;
        assert_eq!(client::code(&client.update(sequence, complete.clone()).await), Some(types::Code::NoDatanodes));
        for (node, results) in nodes.iter().zip(&mut results) {
            let mut tasks = node.heartbeat(&cluster, std::mem::take(results)).await;
            tasks.retain(|task| matches!(task.kind, Some(TaskKind::Copy(_))));
            attempts += tasks.len();
            let error = Some(proto::error(types::Code::Io, "the disk is busy"));
            let failure_result = |task| v1::TaskResult { task: Some(task), error: error.clone(), ..Default::default() };
            results.extend(tasks.into_iter().map(failure_result));
        }
        pause().await;
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_of_dead_datanode_are_recreated() {
    let settings = fast_settings().but(|settings| {
        settings.datanodes.suspect_after = EXPIRY - Duration::from_millis(500);
        settings.datanodes.dead_after = EXPIRY;
        settings.repair.repair_after = EXPIRY;
    });
    let cluster = NamenodeCluster::with(1, settings).await;
    let mut nodes = Vec::new();
    for host in 1..=3 {
        nodes.push(FakeDatanodeClient::register(&cluster, host).await);
        nodes[usize::from(host) - 1].heartbeat(&cluster, vec![]).await;
    }
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let block = write(&mut client, "/file").await;
    nodes.push(FakeDatanodeClient::register(&cluster, 4).await);
    // The first datanode stops sending heartbeats.
    let cluster_ref = &cluster;
    let live_nodes = &nodes[1..];
    eventually("the fourth datanode makes a copy", || async move {
        let mut has_copied = false;
        for node in live_nodes {
            for task in node.serve(cluster_ref).await {
                let Some(TaskKind::Copy(copy)) = &task.kind else { continue };
                assert_eq!((copy.block, copy.length), (block.block, 1000));
                assert_eq!(copy.storage, vec![4; 16]);
                assert_eq!(copy.sources.len(), 2);
                has_copied = true;
            }
        }
        has_copied
    })
    .await;
    eventually("the block is fully replicated", || async move {
        for node in live_nodes {
            node.serve(cluster_ref).await;
        }
        let redundancy = cluster_ref.status(1).await.redundancy;
        redundancy
            .is_some_and(|counts| (counts.scanned_blocks, counts.under_replicated, counts.pending_copies) == (1, 0, 0))
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abandoned_upload_expires() {
    let cluster = NamenodeCluster::with(
        1,
        fast_settings().but(|settings| settings.removal.upload_expiry = Duration::from_millis(50)),
    )
    .await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let place = Some(v1::Where { base: 0, path: b"/bucket".to_vec() });
    let ownership = Some(v1::Ownership { mode: 0o755, ..Default::default() });
    let create = v1::CreateBucket { bucket: "bucket".to_owned(), place, ownership };
    assert_eq!(client::code(&client.update(1, v1::op::Kind::CreateBucket(create)).await), None);
    let create_upload = v1::CreateUpload { bucket: "bucket".to_owned(), key: b"k".to_vec(), ..Default::default() };
    let ReplyResult::Upload(upload) = client.update(2, v1::op::Kind::CreateUpload(create_upload)).await else {
        panic!("expected an upload")
    };
    let start = std::time::Instant::now();
    loop {
        let query = v1::UploadQuery { bucket: "bucket".to_owned(), max: 10, ..Default::default() };
        let find = v1::FindUploads { kind: Some(v1::find_uploads::Kind::Uploads(query)) };
        let ReplyResult::FoundUploads(uploads) = client.read(v1::op::Kind::FindUploads(find)).await else {
            panic!("expected a list of uploads")
        };
        if uploads.items.is_empty() {
            break;
        }
        assert!(start.elapsed() < DEADLINE, "upload {} did not expire", upload.id);
        pause().await;
    }
    cluster.stop_all().await;
}

/// False reports about other datanodes could cause good replicas to be deleted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_on_foreign_replicas_are_ignored() {
    let cluster =
        NamenodeCluster::with(1, NamenodeCluster::settings().but(|settings| settings.repair.scan_interval = DEADLINE))
            .await;
    let mut nodes = Vec::new();
    for host in 1..=3 {
        nodes.push(FakeDatanodeClient::register(&cluster, host).await);
        nodes[usize::from(host) - 1].heartbeat(&cluster, vec![]).await;
    }
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let block = write(&mut client, "/file").await;
    let bad_replica =
        |host: u8| v1::BadReplica { storage: vec![host; 16], block: block.block, generation: block.generation };

    let check = v1::CheckReplica {
        storage: vec![1; 16],
        block: block.block,
        generation: block.generation,
        length: 1000,
        ..Default::default()
    };
    let loss_result = v1::TaskResult {
        task: Some(v1::Task { kind: Some(TaskKind::Check(check)) }),
        error: Some(proto::error(types::Code::NotFound, "replica not found")),
        ..Default::default()
    };
    let forged_heartbeat =
        v1::HeartbeatRequest { results: vec![loss_result], bad: vec![bad_replica(1)], ..Default::default() };
    nodes[1].heartbeat_with(&cluster, 1, forged_heartbeat).await;
    // Reports are processed in order, so once this one takes effect, the earlier ones have been handled.
    nodes[2]
        .heartbeat_with(&cluster, 1, v1::HeartbeatRequest { bad: vec![bad_replica(3)], ..Default::default() })
        .await;
    let mut storages = Vec::new();
    while storages.len() != 2 {
        let ReplyResult::Opened(file) = client.read(client::open("/file")).await else {
            panic!("expected an opened file")
        };
        storages = file.blocks[0].replicas.iter().map(|replica| replica.storage[0]).collect();
        storages.sort_unstable();
        assert!(storages.contains(&1), "a report on a foreign replica must be ignored");
    }
    assert_eq!(storages, [1, 2]);
    cluster.stop_all().await;
}
