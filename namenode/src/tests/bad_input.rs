//! Tests that invalid requests get a typed error, have no effect, and do not disturb later ones.

use std::time::Duration;

use prost::Message as _;
use proto::v1;
use proto::v1::metadata_client::MetadataClient;
use proto::v1::op::Kind;
use proto::v1::reply::Result as ReplyResult;
use types::Code;

use super::client::{StreamTestClient, code, delete, mkdir, place, put, stat, superuser};
use super::cluster::{NamenodeCluster, eventually};

/// The number of results stored per session.
const WINDOW: u64 = 1024;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_sequence_and_closed_session_are_refused() {
    let cluster = NamenodeCluster::start(1).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    let session = client.open_session().await;
    let first_reply = client.update(1, mkdir("/first", false)).await;
    assert_eq!(code(&first_reply), None);
    assert_eq!(
        client.update(1, delete("/first")).await,
        first_reply,
        "a reused sequence number returns the stored result"
    );
    assert_eq!(code(&client.update(1 + WINDOW, mkdir("/later", false)).await), None);
    assert_eq!(code(&client.update(1, delete("/first")).await), Some(Code::BadSequence));
    assert_eq!(code(&client.read(stat("/first")).await), None);

    assert_eq!(code(&client.read(Kind::CloseSession(v1::CloseSession {})).await), None);
    let mut new_client = StreamTestClient::connect(&cluster, session).await;
    for kind in [mkdir("/late", false), put("/late", b"x"), delete("/first")] {
        assert_eq!(code(&new_client.update(2 + WINDOW, kind).await), Some(Code::SessionExpired));
    }
    assert_eq!(code(&new_client.read(Kind::KeepAlive(v1::KeepAlive {})).await), Some(Code::SessionExpired));
    assert_eq!(code(&new_client.read(stat("/late")).await), Some(Code::NotFound));
    assert_eq!(code(&new_client.read(stat("/first")).await), None);
    cluster.stop_all().await;
}

/// A batch above the message limit ends its stream without effect. A batch of many small operations is served
/// completely.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_batch_fails_but_many_small_ops_succeed() {
    let cluster = NamenodeCluster::start(1).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    let tag = client.send(1, put("/big", &vec![1; proto::MAX_MESSAGE])).await;
    assert_eq!(client.wait_for_reply(tag).await, None, "an oversized batch must close the stream");

    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    assert_eq!(code(&client.read(stat("/big")).await), Some(Code::NotFound));
    assert_eq!(code(&client.update(1, put("/large", &vec![1; 1 << 20])).await), Some(Code::TooLarge));
    assert_eq!(code(&client.read(stat("/large")).await), Some(Code::NotFound));
    let replies = client.read_all(vec![stat("/"); 20_000]).await;
    assert!(replies.iter().all(|reply| matches!(reply, ReplyResult::Attributes(_))));
    assert_eq!(code(&client.update(2, mkdir("/fine", false)).await), None);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_is_audited_after_client_disconnects() {
    let cluster = NamenodeCluster::start(1).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    client.open_session().await;
    client.send(1, mkdir("/unanswered", false)).await;
    client.disconnect();
    eventually("the change is audited", async || {
        let audit = cluster.admin(1).await.audit(v1::AuditRequest::default()).await.expect("a reply").into_inner();
        audit.entries.iter().any(|entry| entry.subject == b"/unanswered")
    })
    .await;
    cluster.stop_all().await;
}

/// The log adds the stream's principal to each request, so the entry is larger than any message of a client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn largest_request_is_replicated() {
    // With the usual tick of these tests, a busy machine holds an election while the entry is on its way.
    let settings = NamenodeCluster::settings().but(|settings| settings.log.tick = Duration::from_millis(200));
    let cluster = NamenodeCluster::with(3, settings).await;
    let session = StreamTestClient::connect(&cluster, 0).await.open_session().await;
    let groups = (0..1024).map(|index| (1 << 20) + index).collect();
    let hello = v1::Hello { session, principal: Some(v1::Principal { groups, ..Default::default() }), ..superuser() };
    let address = cluster.address(cluster.leader().await);
    let connection = MetadataClient::connect(format!("http://{address}")).await.expect("the leader listens");
    let (_, mut client) = StreamTestClient::handshake(connection, hello).await.expect("the leader serves");
    let mut concat = v1::Concat { to: place("/missing"), ..Default::default() };
    for path in ["/123456789".repeat(400), "/123456789".to_owned()] {
        while concat.encoded_len() + path.len() < proto::MAX_MESSAGE - 64 {
            concat.from.extend(place(&path));
        }
    }
    assert_eq!(code(&client.update(1, Kind::Concat(concat)).await), Some(Code::NotFound));
    assert_eq!(code(&client.update(2, mkdir("/later", false)).await), None);
    cluster.stop_all().await;
}
