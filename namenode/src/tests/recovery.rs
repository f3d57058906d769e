//! Tests of the recovery of lost writers' files, with scripted datanodes.

use std::time::{Duration, Instant};

use proto::v1;
use proto::v1::reply::Result as ReplyResult;
use proto::v1::task::Kind as Task;
use types::Code;

use super::client::{self, FakeDatanodeClient, StreamTestClient};
use super::cluster::{DEADLINE, NamenodeCluster, pause};
use crate::NamenodeSettings;

fn settings() -> NamenodeSettings {
    NamenodeCluster::settings().but(|settings| {
        settings.sessions.lease_soft_limit = Duration::ZERO;
        settings.sessions.recovery_patience = DEADLINE;
        settings.removal.delete_holdoff = Duration::ZERO;
    })
}

async fn register_datanodes(cluster: &NamenodeCluster) -> Vec<FakeDatanodeClient> {
    let mut nodes = Vec::new();
    for host in 1..=3 {
        let node = FakeDatanodeClient::register(cluster, host).await;
        node.heartbeat(cluster, vec![]).await;
        nodes.push(node);
    }
    nodes
}

/// Creates a file with `visible` bytes visible to readers, and leaves it open.
async fn create_abandoned_file(client: &mut StreamTestClient, path: &str, visible: u64) -> v1::NewBlock {
    let ReplyResult::Created(created) = client.update(1, client::create(path)).await else {
        panic!("expected a created file")
    };
    let block = created.block.expect("a block was requested");
    let written = v1::BlockDone {
        block: block.block,
        generation: block.generation,
        length: visible,
        replicas: block.targets.iter().map(|target| target.storage.clone()).collect(),
    };
    let inode = created.attributes.expect("attributes").inode;
    let extend = v1::op::Kind::Extend(v1::Extend { inode, written: Some(written) });
    assert_eq!(client::code(&client.update(2, extend).await), None);
    block
}

fn place(path: &str) -> Option<v1::Where> {
    Some(v1::Where { base: 0, path: path.as_bytes().to_vec() })
}

fn recover(path: &str) -> v1::op::Kind {
    v1::op::Kind::RecoverLease(v1::RecoverLease { place: place(path), force: false })
}

fn append(path: &str) -> v1::op::Kind {
    v1::op::Kind::Append(v1::Append { place: place(path) })
}

/// Returns a datanode's result for an order. An offer reports the given length, or a missing replica for `None`.
fn task_result(task: &v1::Task, stored_length: Option<u64>) -> v1::TaskResult {
    let error = proto::error(Code::NoSuchBlock, "replica not found");
    let (offered, error) = match (&task.kind, stored_length) {
        (Some(Task::Offer(_)), Some(length)) => {
            (Some(v1::Offered { length, intact: true, ..Default::default() }), None)
        }
        (Some(Task::Offer(_)), None) => (None, Some(error)),
        (Some(Task::End(_) | Task::Delete(_)), _) => (None, None),
        other => panic!("{other:?}"),
    };
    v1::TaskResult { task: Some(task.clone()), error, offered, ..Default::default() }
}

/// Waits for the next recovery orders of a datanode.
async fn next_orders(cluster: &NamenodeCluster, node: &FakeDatanodeClient) -> Vec<v1::Task> {
    let start = Instant::now();
    loop {
        let mut tasks = node.heartbeat(cluster, vec![]).await;
        tasks.retain(|task| matches!(task.kind, Some(Task::Offer(_) | Task::End(_))));
        if !tasks.is_empty() {
            return tasks;
        }
        assert!(start.elapsed() < DEADLINE, "no recovery order within {DEADLINE:?}");
        pause().await;
    }
}

fn generation(task: &v1::Task) -> u64 {
    match &task.kind {
        Some(Task::Offer(offer)) => offer.generation,
        Some(Task::End(end)) => end.generation,
        other => panic!("{other:?}"),
    }
}

async fn length_when_closed(client: &mut StreamTestClient, path: &str) -> u64 {
    let start = Instant::now();
    loop {
        match client.read(client::stat(path)).await {
            ReplyResult::Attributes(attributes) if !attributes.writing => return attributes.length,
            ReplyResult::Attributes(_) => {}
            other => panic!("{other:?}"),
        }
        assert!(start.elapsed() < DEADLINE, "not closed within {DEADLINE:?}");
        pause().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_ends_at_common_prefix_of_offered_replicas() {
    let cluster = NamenodeCluster::with(1, settings()).await;
    let nodes = register_datanodes(&cluster).await;
    let mut writer = StreamTestClient::connect(&cluster, 0).await;
    let mut other_client = StreamTestClient::connect(&cluster, 0).await;
    writer.open_session().await;
    other_client.open_session().await;
    let block = create_abandoned_file(&mut writer, "/file", 1000).await;
    assert!(matches!(
        other_client.update(1, append("/file")).await,
        ReplyResult::Lease(v1::Lease { recovering: true })
    ));
    for (node, stored_length) in nodes.iter().zip([Some(1500), None, Some(1200)]) {
        let [offer] = next_orders(&cluster, node).await.try_into().expect("expected exactly one recovery order");
        assert!(matches!(&offer.kind, Some(Task::Offer(task)) if task.generation == block.generation + 1), "{offer:?}");
        node.heartbeat(&cluster, vec![task_result(&offer, stored_length)]).await;
    }
    for node in [&nodes[0], &nodes[2]] {
        let [end] = next_orders(&cluster, node).await.try_into().expect("expected exactly one recovery order");
        assert!(matches!(&end.kind, Some(Task::End(task)) if task.length == 1200), "{end:?}");
        node.heartbeat(&cluster, vec![task_result(&end, None)]).await;
    }
    assert_eq!(length_when_closed(&mut other_client, "/file").await, 1200);
    let ReplyResult::Opened(file) = other_client.read(client::open("/file")).await else {
        panic!("expected an opened file")
    };
    let [located_block] = file.blocks.try_into().expect("expected exactly one block");
    let mut storages: Vec<u8> = located_block.replicas.iter().map(|replica| replica.storage[0]).collect();
    storages.sort_unstable();
    assert_eq!((located_block.generation, storages, located_block.writing), (block.generation + 1, vec![1, 3], false));
    let late_complete = v1::op::Kind::Complete(v1::Complete {
        inode: file.attributes.expect("attributes").inode,
        last: None,
        publish: None,
        mtime: None,
    });
    assert_eq!(
        client::code(&writer.update(3, late_complete).await),
        Some(Code::LeaseLost),
        "the old writer must be fenced"
    );
    assert!(matches!(other_client.update(2, append("/file")).await, ReplyResult::Created(_)));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_datanode_is_awaited_only_for_visible_bytes() {
    let fast_settings = settings().but(|settings| settings.sessions.recovery_patience = Duration::from_secs(2));
    let cluster = NamenodeCluster::with(1, fast_settings).await;
    let nodes = register_datanodes(&cluster).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let block = create_abandoned_file(&mut client, "/file", 1000).await;
    client.update(3, recover("/file")).await;
    // The first datanode has lost visible bytes, and the others do not reply.
    let [offer] = next_orders(&cluster, &nodes[0]).await.try_into().expect("expected exactly one recovery order");
    let first_generation = generation(&offer);
    assert_eq!(first_generation, block.generation + 1);
    nodes[0].heartbeat(&cluster, vec![task_result(&offer, Some(999))]).await;
    // In the next attempt, the second datanode replies too.
    let start = Instant::now();
    let mut is_finalized = false;
    while !is_finalized {
        assert!(start.elapsed() < DEADLINE);
        for (node, length) in [(&nodes[0], 999), (&nodes[1], 1000)] {
            let tasks = node.heartbeat(&cluster, vec![]).await;
            let newer_tasks = tasks
                .iter()
                .filter(|task| !matches!(task.kind, Some(Task::Delete(_))) && generation(task) > first_generation);
            let newer_tasks: Vec<_> = newer_tasks.collect();
            is_finalized |=
                newer_tasks.iter().any(|task| matches!(&task.kind, Some(Task::End(end)) if end.length == 1000));
            node.heartbeat(&cluster, newer_tasks.iter().map(|task| task_result(task, Some(length))).collect()).await;
        }
        pause().await;
    }
    assert_eq!(length_when_closed(&mut client, "/file").await, 1000);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_restarts_recovery_with_higher_generation() {
    let mut cluster = NamenodeCluster::with(3, settings()).await;
    let nodes = register_datanodes(&cluster).await;
    let leader = cluster.leader().await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    create_abandoned_file(&mut client, "/file", 1000).await;
    client.update(3, recover("/file")).await;
    let [offer] = next_orders(&cluster, &nodes[0]).await.try_into().expect("expected exactly one recovery order");
    let first_generation = generation(&offer);
    cluster.stop(leader).await;
    let mut second_generation = 0;
    for node in &nodes {
        let [offer] = next_orders(&cluster, node).await.try_into().expect("expected exactly one recovery order");
        second_generation = generation(&offer);
        assert!(second_generation > first_generation, "generation {second_generation} must exceed {first_generation}");
        // Results of the first attempt would be ignored, so reply to the new order.
        node.heartbeat(&cluster, vec![task_result(&offer, Some(1100))]).await;
    }
    for node in &nodes {
        let [end] = next_orders(&cluster, node).await.try_into().expect("expected exactly one recovery order");
        assert_eq!(generation(&end), second_generation);
        node.heartbeat(&cluster, vec![task_result(&end, None)]).await;
    }
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    assert_eq!(length_when_closed(&mut client, "/file").await, 1100);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_is_recovered_after_hard_limit() {
    let fast_settings = settings().but(|settings| settings.sessions.lease_hard_limit = Duration::from_secs(3));
    let cluster = NamenodeCluster::with(1, fast_settings).await;
    let nodes = register_datanodes(&cluster).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    create_abandoned_file(&mut client, "/file", 10).await;
    for node in &nodes {
        let [offer] = next_orders(&cluster, node).await.try_into().expect("expected exactly one recovery order");
        node.heartbeat(&cluster, vec![task_result(&offer, None)]).await;
    }
    assert_eq!(cluster.status(1).await.sessions, 1, "the session must outlive its lease");
    cluster.stop_all().await;
}
