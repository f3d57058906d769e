//! Tests of members that have to catch up through a Raft snapshot.

use std::time::Duration;

use proto::v1::reply::Result as ReplyResult;
use types::ByteSize;

use super::client::{self, StreamTestClient, code, put};
use super::cluster::{NamenodeCluster, eventually};
use crate::NamenodeSettings;

/// Returns 10 KiB of incompressible bytes.
fn noise(seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[0]
    };
    std::iter::repeat_with(next).take(10 << 10).collect()
}

/// Returns a cluster, its leader, and a stopped member whose log ends before the others' logs begin.
async fn with_lagging_member(snapshot_rate: ByteSize) -> (NamenodeCluster, u64, u64) {
    let settings = NamenodeSettings::default().but(|settings| {
        settings.log.tick = Duration::from_millis(10);
        settings.member.cache = ByteSize::mib(8);
        settings.log.flush_interval = Duration::from_millis(50);
        settings.log.log_keep = ByteSize::kib(64);
        settings.log.snapshot_rate = snapshot_rate;
    });
    let mut cluster = NamenodeCluster::with(3, settings).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let leader = cluster.leader().await;
    let laggard = leader % 3 + 1;
    let last_index = cluster.status(laggard).await.last_index;
    cluster.stop(laggard).await;
    for file in 1..=30 {
        assert_eq!(code(&client.update(file, put(&format!("/{file}"), &noise(file))).await), None);
    }
    let cluster_ref = &cluster;
    for member in cluster.running() {
        eventually("the log is truncated past the stopped member", || async move {
            cluster_ref.status(member).await.first_index > last_index + 1
        })
        .await;
    }
    (cluster, leader, laggard)
}

/// Waits until `member` has caught up, makes it the leader, and checks all files there.
async fn assert_caught_up(cluster: &NamenodeCluster, leader: u64, member: u64) {
    let applied = cluster.status(leader).await.applied;
    eventually("the member catches up", || async move { cluster.status(member).await.applied >= applied }).await;
    eventually("the member becomes leader", || async move {
        cluster.status(member).await.leader == member || cluster.transfer(leader, member).await.is_ok()
    })
    .await;
    let mut client = StreamTestClient::connect(cluster, 0).await;
    assert_eq!(cluster.leader().await, member);
    for file in 1..=30 {
        let ReplyResult::Opened(opened) = client.read(client::open(&format!("/{file}"))).await else {
            panic!("cannot open /{file}")
        };
        assert_eq!(opened.inline.as_deref(), Some(noise(file).as_slice()));
    }
    assert_eq!(code(&client.update(1, put("/31", b"more")).await), Some(types::Code::InvalidArgument), "no session");
    client.open_session().await;
    assert_eq!(code(&client.update(1, put("/31", b"more")).await), None);
}

/// Invariant 1: after installing a snapshot, the member participates fully, also after a restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_member_catches_up_by_snapshot() {
    let (mut cluster, leader, laggard) = with_lagging_member(ByteSize::mib(64)).await;
    cluster.start_member(laggard).await;
    assert_caught_up(&cluster, leader, laggard).await;
    assert!(cluster.status(laggard).await.first_index > 1);
    cluster.stop(laggard).await;
    cluster.start_member(laggard).await;
    // The laggard is now needed for a majority.
    let third = (1..=3).find(|node| ![leader, laggard].contains(node)).expect("a third member");
    cluster.stop(third).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    assert_eq!(code(&client.update(1, put("/32", b"more")).await), None);
    cluster.stop_all().await;
}

/// The source stops during the pull, and another member sends the rest.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_pull_survives_leader_change() {
    let (mut cluster, leader, laggard) = with_lagging_member(ByteSize::kib(128)).await;
    cluster.start_member(laggard).await;
    let incoming = cluster.dir(laggard).join("state-incoming");
    let incoming = &incoming;
    eventually("the pull begins", || async move {
        let files = std::fs::read_dir(incoming).into_iter().flatten().flatten();
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>() > 20_000
    })
    .await;
    assert!(cluster.status(laggard).await.applied < cluster.status(leader).await.applied);
    cluster.stop(leader).await;
    let third = (1..=3).find(|node| ![leader, laggard].contains(node)).expect("a third member");
    assert_caught_up(&cluster, third, laggard).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_for_an_absent_member_grows_with_the_state() {
    const FILES: u64 = 400;
    let settings = NamenodeCluster::settings().but(|settings| {
        settings.log.flush_interval = Duration::from_millis(50);
        settings.log.log_keep = ByteSize::kib(1);
    });
    let mut cluster = NamenodeCluster::with(3, settings).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let absent_member = cluster.leader().await % 3 + 1;
    cluster.stop(absent_member).await;
    for file in 1..=FILES {
        assert_eq!(code(&client.update(file, put(&format!("/{file}"), &noise(file))).await), None);
    }
    let leader = cluster.leader().await;
    let kept_entries = async || {
        let status = cluster.status(leader).await;
        status.last_index + 1 - status.first_index
    };
    eventually("the log is truncated", || async { kept_entries().await < FILES / 10 }).await;
    // A twentieth of the state is 20 of these entries, and the cut is exact to 64 KiB.
    assert!(kept_entries().await >= 10);
    cluster.stop_all().await;
}
