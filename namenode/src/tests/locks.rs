//! Tests of locks and open files across changes of stream and leader.

use proto::v1;
use proto::v1::op::Kind;
use proto::v1::reply::Result as ReplyResult;
use types::Code;

use super::client::{StreamTestClient, code, delete, put, stat};
use super::cluster::NamenodeCluster;

fn range(owner: u64, (first, last): (u64, u64), kind: v1::LockKind) -> Option<v1::LockWish> {
    let family = v1::LockFamily::Ranges.into();
    let kind = kind.into();
    Some(v1::LockWish { owner, family, first, last, kind, pid: 7 })
}

fn lock(inode: u64, request: Option<v1::LockWish>, wait: bool) -> Kind {
    Kind::SetLock(v1::SetLock { inode, wish: request, wait })
}

async fn file(client: &mut StreamTestClient, sequence: u64, path: &str) -> u64 {
    match client.update(sequence, put(path, b"content")).await {
        ReplyResult::Attributes(row) => row.inode,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_survives_failover_and_waiter_retries() {
    use v1::LockKind::{None as Unlock, Read, Write};
    let mut cluster = NamenodeCluster::start(3).await;
    let mut holder = StreamTestClient::connect(&cluster, 0).await;
    let session = holder.open_session().await;
    let inode = file(&mut holder, 1, "/f").await;
    assert_eq!(code(&holder.update(2, lock(inode, range(1, (0, 9), Write), true)).await), Some(Code::InvalidArgument));
    assert_eq!(code(&holder.update(0, lock(inode, range(1, (0, 9), Write), true)).await), None);
    let mut waiter = StreamTestClient::connect(&cluster, 0).await;
    let waiter_session = waiter.open_session().await;
    assert_eq!(code(&waiter.update(1, lock(inode, range(1, (5, 5), Read), false)).await), Some(Code::LockConflict));
    let test = || Kind::TestLock(v1::TestLock { inode, wish: range(1, (5, 5), Read) });
    let held_lock = v1::HeldLock { session, owner: 1, first: 0, last: 9, kind: Write.into(), pid: 7 };
    assert_eq!(
        waiter.read(test()).await,
        ReplyResult::LockHolder(v1::LockHolder { held: Some(held_lock), delegated_inode: 0 })
    );
    let tag = waiter.send(0, lock(inode, range(1, (5, 5), Read), true)).await;
    assert_eq!(code(&waiter.read(stat("/f")).await), None, "the stream stays open");

    cluster.stop(cluster.leader().await).await;
    assert!(waiter.wait_for_reply(tag).await.is_none(), "the wait ended with the stream");
    let mut holder = StreamTestClient::connect(&cluster, session).await;
    let mut waiter = StreamTestClient::connect(&cluster, waiter_session).await;
    let tag = waiter.send(0, lock(inode, range(1, (5, 5), Read), true)).await;
    assert!(matches!(waiter.read(test()).await, ReplyResult::LockHolder(v1::LockHolder { held: Some(_), .. })));
    assert_eq!(code(&holder.update(2, lock(inode, range(1, (0, 9), Unlock), false)).await), None);
    assert_eq!(waiter.wait_for_reply(tag).await.map(|reply| code(&reply)), Some(None), "the lock must be granted");

    // Cancel a wait, then provoke a deadlock.
    let tag = holder.send(0, lock(inode, range(1, (5, 5), Write), true)).await;
    assert!(matches!(holder.read(Kind::CancelLocks(v1::CancelLocks { inode, owner: 1 })).await, ReplyResult::Done(_)));
    assert_eq!(holder.wait_for_reply(tag).await.map(|reply| code(&reply)), Some(Some(Code::Interrupted)));
    assert_eq!(code(&holder.update(3, lock(inode, range(1, (7, 7), Write), false)).await), None);
    let tag = waiter.send(0, lock(inode, range(1, (7, 7), Write), true)).await;
    assert_eq!(code(&waiter.read(stat("/f")).await), None);
    let deadlock = holder.update(0, lock(inode, range(1, (5, 5), Write), true)).await;
    assert_eq!(code(&deadlock), Some(Code::Deadlock));
    assert_eq!(code(&holder.update(4, Kind::CloseSession(v1::CloseSession {})).await), None);
    assert_eq!(waiter.wait_for_reply(tag).await.map(|reply| code(&reply)), Some(None), "closing releases the locks");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_recalls_a_lock_delegation() {
    let cluster = NamenodeCluster::start(1).await;
    let mut holder = StreamTestClient::connect(&cluster, 0).await;
    holder.open_session().await;
    let inode = file(&mut holder, 1, "/f").await;
    let delegate = || Kind::DelegateLocks(v1::DelegateLocks { inode });
    assert_eq!(code(&holder.update(2, delegate()).await), None);
    let mut waiter = StreamTestClient::connect(&cluster, 0).await;
    waiter.open_session().await;
    let tag = waiter.send(0, lock(inode, range(1, (0, 9), v1::LockKind::Write), true)).await;
    assert_eq!(holder.changes().await.recalled, [inode]);
    assert_eq!(code(&holder.update(2, delegate()).await), None, "a retry must get the stored grant");
    assert_eq!(code(&holder.update(3, Kind::ReturnLocks(v1::ReturnLocks { inode, locks: Vec::new() })).await), None);
    assert_eq!(waiter.wait_for_reply(tag).await.map(|reply| code(&reply)), Some(None));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_file_outlives_its_name_and_its_leader() {
    let mut cluster = NamenodeCluster::start(3).await;
    let mut client = StreamTestClient::connect(&cluster, 0).await;
    let session = client.open_session().await;
    let inode = file(&mut client, 1, "/f").await;
    let by_inode = || Some(v1::Where { base: inode, path: Vec::new() });
    let open = v1::OpenHandle { place: by_inode(), read: true, write: true, is_writer: false, create: None };
    assert!(matches!(client.update(2, Kind::OpenHandle(open)).await, ReplyResult::Attributes(_)));
    assert_eq!(code(&client.update(3, delete("/f")).await), None);
    cluster.stop(cluster.leader().await).await;
    let mut client = StreamTestClient::connect(&cluster, session).await;
    let ReplyResult::Attributes(row) =
        client.read(Kind::Stat(v1::Stat { place: by_inode(), with_writers: false })).await
    else {
        panic!("expected attributes")
    };
    assert_eq!((row.links, row.length), (0, 7));
    let close =
        |count| Kind::CloseHandles(v1::CloseHandles { closed: vec![v1::ClosedHandles { inode, count, writers: 0 }] });
    assert_eq!(code(&client.update(4, close(2)).await), Some(Code::InvalidArgument));
    assert_eq!(code(&client.update(5, close(1)).await), None);
    assert_eq!(
        code(&client.read(Kind::Stat(v1::Stat { place: by_inode(), with_writers: false })).await),
        Some(Code::NotFound)
    );
    let oversized_close = vec![v1::ClosedHandles { inode, count: 1, writers: 0 }; 1001];
    let oversized_close = Kind::CloseHandles(v1::CloseHandles { closed: oversized_close });
    assert_eq!(code(&client.update(6, oversized_close).await), Some(Code::InvalidArgument));
    let create = v1::NewOpenFile {
        ownership: Some(v1::Ownership { uid: 1, gid: 1, mode: 0o600, umask: 0 }),
        layout: None,
        exclusive: true,
    };
    let place = Some(v1::Where { base: 0, path: b"/new".to_vec() });
    let request = v1::OpenHandle { place, read: true, write: true, is_writer: false, create: Some(create) };
    assert_eq!(code(&client.update(7, Kind::OpenHandle(request.clone())).await), None);
    assert_eq!(code(&client.update(8, Kind::OpenHandle(request)).await), Some(Code::Exists));
    cluster.stop_all().await;
}
