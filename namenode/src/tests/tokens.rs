//! Tests that the keys which datanodes receive verify the block tokens which clients receive.

use std::time::Duration;

use proto::v1;
use proto::v1::reply::Result as ReplyResult;
use types::token::{Keys, Right, Subject, TokenError};
use types::{GenStamp, Timestamp};

use super::client::{self, FakeDatanodeClient, StreamTestClient};
use super::cluster::{CLUSTER, NamenodeCluster, eventually};
use super::leader::fast_settings;
use crate::NamenodeSettings;

/// Returns the keys and the time in the leader's reply to a heartbeat.
async fn fetch_keys(node: &FakeDatanodeClient, cluster: &NamenodeCluster) -> (Keys, Timestamp) {
    let reply = node.heartbeat_with(cluster, cluster.leader().await, v1::HeartbeatRequest::default()).await;
    let keys = reply.keys.iter().map(|key| proto::token_key(key).expect("a key"));
    (keys.collect(), Timestamp::from_nanos(reply.now))
}

fn subject(block: Option<v1::BlockId>, generation: u64) -> Subject {
    let block = proto::block_id(block, "block").expect("a valid block id");
    Subject { cluster: CLUSTER, block, generation: GenStamp::new(generation) }
}

async fn cluster_with(settings: NamenodeSettings) -> (NamenodeCluster, Vec<FakeDatanodeClient>) {
    let cluster = NamenodeCluster::with(1, settings).await;
    let mut nodes = Vec::new();
    for host in 1..=3 {
        nodes.push(FakeDatanodeClient::register(&cluster, host).await);
        nodes[usize::from(host) - 1].heartbeat(&cluster, vec![]).await;
    }
    let first = &nodes[0];
    eventually("a token key exists", || async { !fetch_keys(first, &cluster).await.0.is_empty() }).await;
    (cluster, nodes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_grants_only_its_right_and_generation() {
    let (cluster, nodes) = cluster_with(fast_settings()).await;
    let (keys, now) = fetch_keys(&nodes[0], &cluster).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let ReplyResult::Created(created) = client.update(1, client::create("/file")).await else {
        panic!("expected a created file")
    };
    let block = created.block.expect("a block was requested");
    let inode = created.attributes.expect("attributes").inode;
    let first_subject = subject(block.block, block.generation);
    let token = proto::token(block.token);
    assert_eq!(keys.check(&token, &first_subject, &[Right::Write], now), Ok(()));
    let error = TokenError::TooWeak { have: Right::Write, wanted: Right::Read };
    assert_eq!(keys.check(&token, &first_subject, &[Right::Read], now), Err(error));

    // The pipeline loses a datanode, and the next generation gets its own token.
    let survivors = block.targets[..2].iter().map(|target| target.storage.clone()).collect();
    let next = v1::NextGeneration { inode, block: block.block, generation: block.generation, survivors };
    let ReplyResult::Generation(next) = client.update(2, v1::op::Kind::NextGeneration(next)).await else {
        panic!("expected a generation")
    };
    let next_subject = subject(block.block, next.generation);
    assert!(next.generation > block.generation);
    let next_token = proto::token(next.token);
    assert_eq!(keys.check(&next_token, &next_subject, &[Right::Write], now), Ok(()));
    assert_eq!(keys.check(&next_token, &first_subject, &[Right::Write], now), Err(TokenError::Forged));

    let last = v1::BlockDone {
        block: block.block,
        generation: next.generation,
        length: 1000,
        replicas: block.targets[..2].iter().map(|target| target.storage.clone()).collect(),
    };
    let complete = v1::Complete { inode, last: Some(last), publish: None, mtime: None };
    assert_eq!(client::code(&client.update(3, v1::op::Kind::Complete(complete)).await), None);
    let ReplyResult::Opened(file) = client.read(client::open("/file")).await else { panic!("expected an opened file") };
    let read_token = proto::token(file.blocks[0].token.clone());
    assert_eq!(keys.check(&read_token, &next_subject, &[Right::Read], now), Ok(()));
    assert!(keys.check(&read_token, &next_subject, &[Right::Write], now).is_err());
    cluster.stop_all().await;
}

/// Keys are part of the replicated state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_survive_restart_and_are_rotated() {
    let settings = fast_settings().but(|settings| settings.files.token_key_interval = Duration::from_secs(3600));
    let (mut cluster, nodes) = cluster_with(settings).await;
    let ids = |reply: v1::HeartbeatReply| reply.keys.into_iter().map(|key| (key.id, key.secret)).collect::<Vec<_>>();
    let original_keys = ids(nodes[0].heartbeat_with(&cluster, 1, v1::HeartbeatRequest::default()).await);
    assert_eq!(original_keys.len(), 1);
    cluster.stop(1).await;
    cluster.start_member(1).await;
    cluster.leader().await;
    // Until the log is replayed the reply has no keys, and a datanode then keeps those that it has.
    eventually("the same keys are sent again", || async {
        let keys = ids(nodes[0].heartbeat_with(&cluster, 1, v1::HeartbeatRequest::default()).await);
        assert!(keys.is_empty() || keys == original_keys, "{keys:?}");
        !keys.is_empty()
    })
    .await;
    cluster.stop_all().await;

    let settings = fast_settings().but(|settings| settings.files.token_key_interval = Duration::from_millis(1));
    let (cluster, nodes) = cluster_with(settings).await;
    let node = &nodes[0];
    eventually("another key is added", || async {
        let keys = ids(node.heartbeat_with(&cluster, 1, v1::HeartbeatRequest::default()).await);
        keys.len() > 1 && keys[0].1 != keys[1].1
    })
    .await;
    cluster.stop_all().await;
}
