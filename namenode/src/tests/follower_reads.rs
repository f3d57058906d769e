//! Tests of read-only streams to leaders and followers.

use proto::v1;
use proto::v1::op::Kind;
use proto::v1::reply::Result as ReplyResult;
use types::Code;

use super::client::{self, StreamTestClient, code, mkdir, put, stat};
use super::cluster::{NamenodeCluster, eventually};

/// Checks invariant 3 on every member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_reads_all_acknowledged_writes() {
    let cluster = NamenodeCluster::start(3).await;
    let mut writer = StreamTestClient::connect(&cluster, 0).await;
    writer.open_session().await;
    let mut readers = Vec::new();
    for node in 1..=3 {
        readers.push(StreamTestClient::for_reads(&cluster, node).await);
    }
    for sequence in 1..=40 {
        let path = format!("/{sequence}");
        assert_eq!(code(&writer.update(sequence, put(&path, path.as_bytes())).await), None);
        for reader in &mut readers {
            let ReplyResult::Opened(file) = reader.read(client::open(&path)).await else {
                panic!("cannot open {path}")
            };
            assert_eq!(file.inline.as_deref(), Some(path.as_bytes()));
            assert_eq!(code(&reader.read(stat("/absent")).await), Some(Code::NotFound));
        }
    }
    cluster.stop_all().await;
}

/// Invariant 4: other operations are refused without effect, and the stream stays open.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_stream_accepts_only_queries() {
    let cluster = NamenodeCluster::start(3).await;
    for node in 1..=3 {
        let mut reader = StreamTestClient::for_reads(&cluster, node).await;
        let operations = [
            mkdir("/made", false),
            Kind::OpenSession(v1::OpenSession { client: "test".to_owned() }),
            Kind::KeepAlive(v1::KeepAlive {}),
            Kind::Watch(v1::Watch { inode: 1 }),
            Kind::Unwatch(v1::Unwatch { inode: 1 }),
            Kind::SetLock(v1::SetLock { inode: 1, wait: true, ..Default::default() }),
            Kind::TestLock(v1::TestLock { inode: 1, ..Default::default() }),
        ];
        for kind in operations {
            let description = format!("{kind:?}");
            let error_code = code(&reader.update(1, kind).await);
            assert!(
                matches!(error_code, Some(Code::NotSupported | Code::InvalidArgument)),
                "{description}: {error_code:?}"
            );
        }
        assert_eq!(code(&reader.read(stat("/made")).await), Some(Code::NotFound));
        let hello = v1::Hello { protocol: proto::PROTOCOL, session: 7, reads_only: true, ..Default::default() };
        assert!(
            client::hello(cluster.address(node), hello).await.is_err(),
            "a read-only stream must not have a session"
        );
    }
    cluster.stop_all().await;
}

/// Without a leader, a member cannot know how stale its state is.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_fail_while_there_is_no_leader() {
    let mut cluster = NamenodeCluster::start(3).await;
    let leader = cluster.leader().await;
    let survivor = leader % 3 + 1;
    let other = (leader + 1) % 3 + 1;
    let mut reader = StreamTestClient::for_reads(&cluster, survivor).await;
    assert_eq!(code(&reader.read(stat("/")).await), None);
    cluster.stop(other).await;
    cluster.stop(leader).await;
    // The stopping leader tried to transfer leadership, but no majority is left.
    let mut reply = reader.read(stat("/")).await;
    while code(&reply).is_none() {
        reply = reader.read(stat("/")).await;
    }
    assert_eq!(code(&reply), Some(Code::NotLeader));
    cluster.start_member(leader).await;
    let reader = tokio::sync::Mutex::new(reader);
    eventually("reads succeed again", || async { code(&reader.lock().await.read(stat("/")).await).is_none() }).await;
    cluster.stop_all().await;
}
