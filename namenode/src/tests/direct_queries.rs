//! Tests of the queries that an RPC task answers itself, and of those that exceed its limits.

use std::time::{Duration, Instant};

use proto::v1;
use proto::v1::change::What;
use proto::v1::op::Kind;
use proto::v1::reply::Result as ReplyResult;
use types::{Code, InodeId};

use super::client::{StreamTestClient, code, mkdir, place, put, stat};
use super::cluster::{DEADLINE, NamenodeCluster};

/// Returns one member with a long lease, a client for queries, and one with a session.
async fn start() -> (NamenodeCluster, StreamTestClient, StreamTestClient) {
    let settings = NamenodeCluster::settings().but(|settings| settings.log.tick = Duration::from_millis(200));
    let cluster = NamenodeCluster::with(1, settings).await;
    let reader = StreamTestClient::connect(&cluster, 0).await;
    let mut writer = StreamTestClient::connect(&cluster, 0).await;
    writer.open_session().await;
    (cluster, reader, writer)
}

/// Sends a batch until it arrives under a lease and is answered directly.
async fn read_directly(cluster: &NamenodeCluster, client: &mut StreamTestClient, kinds: Vec<Kind>) -> Vec<ReplyResult> {
    let start = Instant::now();
    loop {
        let before = cluster.counter(1, "direct_queries");
        let replies = client.read_all(kinds.clone()).await;
        if cluster.counter(1, "direct_queries") == before + kinds.len() as u64 {
            return replies;
        }
        assert!(start.elapsed() < DEADLINE, "the batch is never answered directly");
    }
}

fn inode_of(reply: &ReplyResult) -> u64 {
    let ReplyResult::Attributes(attributes) = reply else { panic!("expected attributes, got {reply:?}") };
    attributes.inode
}

/// Watches and lists a directory in one batch, and returns the number of its entries.
async fn watch_and_list(client: &mut StreamTestClient, inode: u64, path: &str) -> usize {
    let list = Kind::List(v1::List { place: place(path), limit: 1000, ..Default::default() });
    match &client.read_all(vec![Kind::Watch(v1::Watch { inode }), list]).await[..] {
        [ReplyResult::Done(_), ReplyResult::Listing(listing)] => listing.entries.len(),
        replies => panic!("{replies:?}"),
    }
}

async fn wait_for_notice(client: &mut StreamTestClient, inode: u64, name: &str) {
    let change = v1::Change { inode, what: Some(What::Name(name.into())) };
    while !client.changes().await.changes.contains(&change) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_beyond_the_limits_is_answered_in_full_and_keeps_its_watch() {
    let (cluster, mut reader, mut writer) = start().await;
    let mut last_tag = 0;
    for file in 1..=150 {
        last_tag = writer.send(file, put(&format!("/{file}"), b"")).await;
    }
    writer.wait_for_reply(last_tag).await.expect("the stream stays open");
    let replies = read_directly(&cluster, &mut reader, vec![stat("/1"); 16]).await;
    let direct_count = cluster.counter(1, "direct_queries");

    assert_eq!(reader.read_all(vec![stat("/1"); 17]).await[1..], replies);
    assert_eq!(watch_and_list(&mut reader, InodeId::ROOT.get(), "/").await, 150);
    assert_eq!(cluster.counter(1, "direct_queries"), direct_count);
    assert_eq!(code(&writer.update(151, put("/new", b"")).await), None);
    wait_for_notice(&mut reader, InodeId::ROOT.get(), "new").await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_concurrent_with_watch_and_list_is_listed_or_notified() {
    let (cluster, mut reader, mut writer) = start().await;
    for round in 1..=40 {
        let path = format!("/{round}");
        let directory = inode_of(&writer.update(2 * round - 1, mkdir(&path, false)).await);
        let tag = writer.send(2 * round, put(&format!("{path}/f"), b"")).await;
        // Vary the stage of the commit at which the watch arrives.
        for _ in 0..round % 5 {
            reader.read(stat("/")).await;
        }
        if watch_and_list(&mut reader, directory, &path).await == 0 {
            wait_for_notice(&mut reader, directory, "f").await;
        }
        writer.wait_for_reply(tag).await.expect("the stream stays open");
    }
    assert!(cluster.counter(1, "direct_queries") > 0);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directly_refused_watch_is_removed() {
    let (cluster, mut reader, mut writer) = start().await;
    let watched = inode_of(&writer.update(1, mkdir("/watched", false)).await);
    let watches = [watched, watched + 1].map(|inode| Kind::Watch(v1::Watch { inode }));
    let replies = read_directly(&cluster, &mut reader, watches.into()).await;
    assert_eq!(replies.iter().map(code).collect::<Vec<_>>(), [None, Some(Code::NotFound)]);

    assert_eq!(inode_of(&writer.update(2, mkdir("/refused", false)).await), watched + 1);
    assert_eq!(code(&writer.update(3, put("/refused/f", b"")).await), None);
    assert_eq!(code(&writer.update(4, put("/watched/f", b"")).await), None);
    let changes = reader.changes().await.changes;
    assert!(changes.iter().all(|change| change.inode == watched), "{changes:?}");
    cluster.stop_all().await;
}
