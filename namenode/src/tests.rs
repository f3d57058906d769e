//! Tests of complete namenodes that run in one process and communicate over sockets.

mod access;
mod bad_input;
mod classes;
mod client;
mod cluster;
mod coding;
mod compaction;
pub(crate) mod credentials;
mod direct_queries;
mod follower_reads;
mod identities;
mod inventories;
mod keys;
mod leader;
mod locks;
mod membership;
mod recovery;
mod snapshots;
mod tokens;
mod upgrade;
mod watches;

use proto::v1;
use proto::v1::op::Kind;
use proto::v1::reply::Result as ReplyResult;
use types::Code;

use client::{FakeDatanodeClient, StreamTestClient, code, mkdir, put, stat};
use cluster::{NamenodeCluster, eventually};

/// Checks invariants 1 and 3 for a single member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_member_keeps_its_state_across_restart() {
    let mut cluster = NamenodeCluster::start(1).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    let session = client.open_session().await;
    assert!(matches!(client.update(1, mkdir("/a", false)).await, ReplyResult::Attributes(_) | ReplyResult::Done(_)));
    assert!(matches!(
        client.update(2, put("/a/small", b"content")).await,
        ReplyResult::Attributes(_) | ReplyResult::Done(_)
    ));
    assert_eq!(code(&client.update(3, mkdir("/a", false)).await), Some(Code::Exists));
    drop(client);

    cluster.stop(1).await;
    cluster.start_member(1).await;
    let mut client = StreamTestClient::connect(&cluster, session).await;
    let ReplyResult::Opened(file) = client.read(client::open("/a/small")).await else {
        panic!("expected an opened file")
    };
    assert_eq!(file.inline.as_deref(), Some(b"content".as_slice()));
    assert_eq!(code(&client.read(stat("/b")).await), Some(Code::NotFound));
    // The session and its stored results survive the restart (invariant 2).
    assert!(matches!(client.read(Kind::KeepAlive(v1::KeepAlive {})).await, ReplyResult::Done(_)));
    assert_eq!(code(&client.update(3, mkdir("/c", false)).await), Some(Code::Exists));
    cluster.stop_all().await;
}

/// Invariants 1, 2 and 3: the leader stops, another member takes over, and the first one returns and catches up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn updates_survive_the_leader_and_are_applied_once() {
    let mut cluster = NamenodeCluster::start(3).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    let session = client.open_session().await;
    let first_reply = client.update(1, mkdir("/once", false)).await;
    assert_eq!(code(&first_reply), None);
    for sequence in 2..=50 {
        assert_eq!(code(&client.update(sequence, put(&format!("/once/{sequence}"), b"x")).await), None);
    }
    let old_leader = cluster.leader().await;
    cluster.stop(old_leader).await;

    let mut client = StreamTestClient::connect(&cluster, session).await;
    assert_ne!(cluster.leader().await, old_leader);
    // Resend the update, as if its reply had been lost with the leader.
    assert_eq!(client.update(1, mkdir("/once", false)).await, first_reply);
    let ReplyResult::Attributes(row) = client.read(stat("/once")).await else { panic!("expected attributes") };
    assert_eq!(row.usage.map(|usage| usage.entries), Some(49));
    assert_eq!(code(&client.update(51, put("/once/51", b"x")).await), None);

    cluster.start_member(old_leader).await;
    let applied = cluster.status(cluster.leader().await).await.applied;
    let cluster_ref = &cluster;
    eventually(
        "the returned member catches up",
        || async move { cluster_ref.status(old_leader).await.applied >= applied },
    )
    .await;

    // Now that it has caught up, another member may stop.
    let next_leader = cluster.leader().await;
    cluster.stop(next_leader).await;
    let mut client = StreamTestClient::connect(&cluster, session).await;
    let ReplyResult::Attributes(row) = client.read(stat("/once")).await else { panic!("expected attributes") };
    assert_eq!(row.usage.map(|usage| usage.entries), Some(50));
    cluster.stop_all().await;
}

/// Checks invariant 4.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_redirects_to_the_leader() {
    let cluster = NamenodeCluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = (1..=3).find(|node| *node != leader).expect("a follower exists");
    let hello = v1::Hello { protocol: proto::PROTOCOL, ..Default::default() };
    let batch = client::hello(cluster.address(follower), hello.clone()).await.expect("a reply");
    let not_leader = batch.not_leader.expect("a follower redirects");
    assert_eq!(not_leader.leader, cluster.address(leader).to_string());
    assert_eq!(batch.welcome, None);

    let foreign_hello = v1::Hello { cluster: vec![9; 16], ..hello.clone() };
    assert!(client::hello(cluster.address(leader), foreign_hello).await.is_err());
    let newer_hello = v1::Hello { protocol: 99, ..hello };
    assert!(client::hello(cluster.address(leader), newer_hello).await.is_err());
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_operations_fail_without_closing_the_stream() {
    let cluster = NamenodeCluster::start(1).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    assert_eq!(code(&client.update(1, mkdir("/early", false)).await), Some(Code::InvalidArgument), "no session");
    client.open_session().await;
    assert_eq!(code(&client.update(0, mkdir("/unnumbered", false)).await), Some(Code::InvalidArgument));
    assert_eq!(
        code(&client.read(Kind::Stat(v1::Stat { place: None, with_writers: false })).await),
        Some(Code::InvalidArgument)
    );
    assert_eq!(code(&client.update(1, mkdir("/a/../b", false)).await), Some(Code::InvalidArgument));
    let create = v1::Create {
        destination: None,
        ownership: Some(v1::Ownership::default()),
        with_block: true,
        ..Default::default()
    };
    let reply = client.update(2, Kind::Create(create)).await;
    assert_eq!(code(&reply), Some(Code::NoDatanodes));
    assert_eq!(code(&client.update(3, mkdir("/fine", false)).await), None);
    cluster.stop_all().await;
}

/// Every member receives heartbeats, so a new leader can place blocks immediately.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_has_targets_at_once() {
    let mut cluster = NamenodeCluster::start(3).await;
    let mut nodes = Vec::new();
    for host in 1..=3 {
        nodes.push(FakeDatanodeClient::register(&cluster, host).await);
    }
    let unregistered = FakeDatanodeClient { node: 77, ..nodes[0].clone() };
    let leader = cluster.leader().await;
    assert!(unregistered.heartbeat_to(&cluster, leader, vec![]).await.expect("a reply").unknown);
    let cluster_ref = &cluster;
    let datanodes = &nodes;
    eventually("every member sees all datanodes alive", || async move {
        for node in datanodes {
            node.heartbeat(cluster_ref, vec![]).await;
        }
        let mut all_alive = true;
        for member in 1..=3 {
            all_alive &= cluster_ref.status(member).await.datanodes_alive == 3;
        }
        all_alive
    })
    .await;

    let mut client = StreamTestClient::connect(&cluster, 0).await;
    let session = client.open_session().await;
    cluster.stop(leader).await;
    let mut client = StreamTestClient::connect(&cluster, session).await;
    let ReplyResult::Created(created) = client.update(1, client::create("/file")).await else {
        panic!("expected a created file")
    };
    let mut hosts: Vec<String> =
        created.block.expect("a block was requested").targets.into_iter().map(|target| target.host).collect();
    hosts.sort();
    assert_eq!(hosts, ["host1", "host2", "host3"]);
    cluster.stop_all().await;
}

/// Invariant 4: leadership moves to the requested member, and a stopping leader transfers it first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_on_request_and_on_shutdown() {
    let mut cluster = NamenodeCluster::start(3).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    assert_eq!(code(&client.update(1, mkdir("/a", false)).await), None);
    let old_leader = cluster.leader().await;
    let next_leader = old_leader % 3 + 1;
    assert!(cluster.transfer(next_leader, next_leader).await.is_err(), "a follower must refuse a transfer");
    assert!(cluster.transfer(old_leader, 9).await.is_err(), "the target must be a member");
    let reply = cluster.transfer(old_leader, next_leader).await.expect("leadership transferred");
    assert_eq!(reply.leader, next_leader);
    // A transfer from the leader to itself is a no-op, which succeeds once it serves.
    let deadline = std::time::Instant::now() + cluster::DEADLINE;
    while cluster.transfer(next_leader, next_leader).await.map_or(0, |reply| reply.leader) != next_leader {
        assert!(std::time::Instant::now() < deadline, "timed out waiting for the new leader");
        cluster::pause().await;
    }
    cluster.stop(next_leader).await;
    let mut reported_leaders = Vec::new();
    for node in cluster.running() {
        reported_leaders.push(cluster.status(node).await.leader);
    }
    assert!(reported_leaders.iter().any(|leader| *leader != next_leader && *leader != 0), "{reported_leaders:?}");
    cluster.stop_all().await;
}

/// Returns `true` and prints a notice unless the test runs as root, who alone can create sockets of other users.
#[expect(clippy::print_stdout, reason = "a skipped test must not look like a passed one")]
pub(crate) fn skipped_without_root(test: &str) -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        println!("SKIPPED: {test}: only root can create sockets of other users");
    }
    !is_root
}
