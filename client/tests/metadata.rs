//! The connection to the namenodes: invariants 1, 2, 3 and 5 of the crate.

mod cluster;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use client::objects::ListUploads;
use client::{AttrChange, Client, Config, CreateOptions, LockFamily, LockRequest, ReadFrom, User};
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::{Code, ErrorKind, InodeId, Reason};

use cluster::{MockAction, MockNamenode, config, connect, done, file, path};

fn first_call_detector() -> impl Fn() -> bool {
    let calls = AtomicUsize::new(0);
    move || calls.fetch_add(1, Ordering::SeqCst) == 0
}

#[tokio::test]
async fn redirect_is_followed_to_leader() {
    let leader = MockNamenode::lead(|_| MockAction::Reply(Reply::Attributes(file(5)))).await;
    let follower = MockNamenode::follow(&leader.address).await;
    let client = Client::connect(config(&[&follower.address])).await.expect("the follower redirects to the leader");
    assert_eq!(client.stat(&path("/a")).await.expect("the request succeeds").length.get(), 5);
    assert_eq!(follower.received(), []);
}

#[tokio::test]
async fn queries_go_to_any_member_and_locks_to_the_leader() {
    let namenode = MockNamenode::lead(|_| MockAction::Refuse(Code::NotFound)).await;
    let any = Config { read_from: ReadFrom::Any, ..config(&[&namenode.address]) };
    let client = Client::connect(any).await.expect("the client connects");
    let lock = LockRequest { owner: 1, family: LockFamily::Whole, first: 0, last: 9, kind: None, pid: 2 };
    client.stat(&path("/a")).await.expect_err("the request must be refused");
    client.supergroup().await.expect_err("the request must be refused");
    client.trash_page(None, None).await.expect_err("the request must be refused");
    client.objects().uploads("bucket", ListUploads::default()).await.expect_err("the request must be refused");
    client.test_lock(InodeId::new(9), lock).await.expect_err("the request must be refused");
    let leader = 0;
    let queries = 1;
    let streams: Vec<_> = namenode.received().iter().map(|op| op.stream).collect();
    assert_eq!(streams, [queries, queries, queries, queries, leader]);
}

/// Checks invariant 1.
#[tokio::test]
async fn lost_reply_is_retried_with_same_sequence() {
    let is_first_call = first_call_detector();
    let namenode = MockNamenode::lead(move |_| if is_first_call() { MockAction::CloseStream } else { done() }).await;
    let client = connect(&namenode).await;
    client.rename(&path("/a"), &path("/b"), false).await.expect("the retry succeeds");
    client.delete(&path("/b"), false).await.expect("delete succeeds");
    let received = namenode.received();
    let identities: Vec<_> = received.iter().map(|op| (op.stream, op.hello_session, op.sequence)).collect();
    assert_eq!(identities, [(0, 0, 1), (1, cluster::SESSION, 1), (1, cluster::SESSION, 2)]);
    assert_eq!(received[0].op, received[1].op);
}

/// Checks invariant 3.
#[tokio::test]
async fn transient_errors_are_retried_with_same_sequence() {
    let calls = AtomicUsize::new(0);
    let namenode = MockNamenode::lead(move |_| match calls.fetch_add(1, Ordering::SeqCst) {
        0 => MockAction::Refuse(Code::Busy),
        1 => MockAction::Refuse(Code::Unknown),
        _ => done(),
    })
    .await;
    let client = connect(&namenode).await;
    client.delete(&path("/a"), false).await.expect("the retry succeeds");
    assert_eq!(namenode.received().iter().map(|op| op.sequence).collect::<Vec<_>>(), [1, 1, 1]);
}

#[tokio::test]
async fn refusal_reaches_caller_with_code_and_reason() {
    let namenode = MockNamenode::lead(|_| MockAction::Refuse(Code::NotEmpty)).await;
    let client = connect(&namenode).await;
    let error = client.delete(&path("/full"), false).await.expect_err("the request must be refused");
    assert_eq!((error.code(), error.kind()), (Code::NotEmpty, ErrorKind::Exists));
    assert_eq!(error.to_string(), "cannot delete /full: refused with NotEmpty");
}

/// Checks invariant 3: the client fails over from a deposed or unresponsive leader.
#[tokio::test]
async fn client_fails_over_from_silent_leader() {
    let silent_leader = MockNamenode::lead(|_| MockAction::Silent).await;
    let healthy_leader = MockNamenode::lead(|_| done()).await;
    let client = Client::connect(config(&[&silent_leader.address, &healthy_leader.address])).await.expect("connected");
    client.delete(&path("/a"), false).await.expect("the second namenode applies the delete");
    let original_ops = silent_leader.received();
    let retried_ops = healthy_leader.received();
    assert_eq!((original_ops.len(), retried_ops.len()), (1, 1));
    assert_eq!((&original_ops[0].op, original_ops[0].sequence), (&retried_ops[0].op, retried_ops[0].sequence));
}

#[tokio::test]
async fn deposed_leader_redirects_to_successor() {
    let new_leader = MockNamenode::lead(|_| done()).await;
    let address = new_leader.address.clone();
    let old_leader = MockNamenode::lead(move |_| MockAction::Redirect(address.clone())).await;
    let client = connect(&old_leader).await;
    client.delete(&path("/a"), false).await.expect("the new leader applies the delete");
    assert_eq!(new_leader.received().len(), 1);
}

/// Checks invariant 2.
#[tokio::test]
async fn timeout_names_the_unresponsive_namenode() {
    let namenode = MockNamenode::lead(|_| MockAction::Silent).await;
    let config = Config { op_timeout: Duration::from_millis(2500), ..config(&[&namenode.address]) };
    let client = Client::connect(config).await.expect("connected");
    let start = Instant::now();
    let error = client.stat(&path("/a")).await.expect_err("the namenode never replies");
    assert!(start.elapsed() < Config::default().op_timeout / 2, "the configured timeout applies");
    assert_eq!(error.code(), Code::TimedOut);
    assert!(error.to_string().contains(&namenode.address), "{error}");
}

#[tokio::test]
async fn connect_times_out_without_namenode() {
    let config = Config { op_timeout: Duration::from_millis(300), ..config(&["127.0.0.1:1"]) };
    let error = Client::connect(config).await.expect_err("the port is closed");
    assert_eq!(error.code(), Code::TimedOut);
    assert!(error.to_string().contains("127.0.0.1:1"), "{error}");
    let error = Client::connect(Config::default()).await.expect_err("no address");
    assert_eq!(error.code(), Code::InvalidArgument);
}

#[tokio::test]
async fn update_refused_by_expiry_is_retried_in_new_session() {
    let is_first_call = first_call_detector();
    let namenode =
        MockNamenode::lead(move |_| if is_first_call() { MockAction::Refuse(Code::SessionExpired) } else { done() })
            .await;
    let client = connect(&namenode).await;
    client.delete(&path("/a"), false).await.expect("applied in the new session");
    assert_eq!(namenode.received().iter().map(|op| op.sequence).collect::<Vec<_>>(), [1, 1]);
}

/// Checks invariant 6.
#[tokio::test]
async fn concurrent_updates_get_consecutive_sequences() {
    let namenode = MockNamenode::lead(|_| done()).await;
    let client = connect(&namenode).await;
    let tasks: Vec<_> = (0..5000)
        .map(|index| {
            let client = client.clone();
            tokio::spawn(async move { client.delete(&path(&format!("/{index}")), false).await })
        })
        .collect();
    for task in tasks {
        task.await.expect("no panic").expect("the request succeeds");
    }
    let mut sequences: Vec<_> = namenode.received().iter().map(|op| op.sequence).collect();
    sequences.sort_unstable();
    assert_eq!(sequences, (1..=5000).collect::<Vec<_>>());
    client.close().await.expect("close succeeds");
    assert_eq!(client.stat(&path("/a")).await.expect_err("closed").code(), Code::Io);
}

fn key_unavailable() -> MockAction {
    MockAction::Reply(Reply::Error(proto::error(Reason::KeyUnavailable, "not unwrapped")))
}

#[tokio::test]
async fn unavailable_key_is_reported_before_the_timeout() {
    let namenode = MockNamenode::lead(|_| key_unavailable()).await;
    let client = connect(&namenode).await.with_op_timeout(Duration::from_secs(3600));
    let error = client.put(path("/f"), "x".into(), CreateOptions::default()).await.expect_err("there is no key");
    assert_eq!(error.reason(), Some(Reason::KeyUnavailable));
    assert!(namenode.received().len() > 1, "a new leader needs time to unwrap its keys");
}

#[tokio::test]
async fn query_goes_to_the_leader_if_a_member_lacks_the_key() {
    let script = |received: &cluster::ReceivedOp| match received.stream {
        0 => MockAction::Reply(Reply::Opened(v1::Opened { attributes: Some(file(0)), ..Default::default() })),
        _ => key_unavailable(),
    };
    let namenode = MockNamenode::lead(script).await;
    let config = Config { read_from: ReadFrom::Any, ..config(&[&namenode.address]) };
    Client::connect(config).await.expect("connected").open(path("/f")).await.expect("the leader has the key");
    assert_eq!(namenode.received().iter().map(|received| received.stream).collect::<Vec<_>>(), [1, 0]);
}

/// Checks invariant 1: the caller would repeat a refused update.
#[tokio::test]
async fn update_in_doubt_is_not_reported_as_refused_for_its_key() {
    let namenode =
        MockNamenode::lead(|received| if received.stream == 0 { MockAction::CloseStream } else { key_unavailable() })
            .await;
    let client = connect(&namenode).await.with_op_timeout(Duration::from_secs(2));
    let error = client.put(path("/f"), "x".into(), CreateOptions::default()).await.expect_err("there is no key");
    assert_eq!(error.code(), Code::TimedOut);
}

#[tokio::test]
async fn block_of_an_encrypted_file_needs_a_valid_key() {
    for key in [None, Some(v1::BlockKey { aes_256_ctr: vec![1; 31] })] {
        let namenode = MockNamenode::lead(move |_| {
            let targets = vec![cluster::location(1, ([127, 0, 0, 1], 0).into())];
            let id = Some(v1::BlockId { inode: 9, number: 0 });
            let block =
                Some(v1::NewBlock { block: id, generation: 1, targets, key: key.clone(), ..Default::default() });
            let attributes = Some(v1::Attributes { encryption_key: "k".to_owned(), ..file(0) });
            MockAction::Reply(Reply::Created(v1::Created { attributes, block }))
        })
        .await;
        let created = connect(&namenode).await.create(path("/f"), CreateOptions::default()).await;
        assert_eq!(created.expect_err("the block has no key").code(), Code::Incompatible);
    }
}

#[tokio::test]
async fn deferred_change_waits_for_an_unavailable_key() {
    let namenode = MockNamenode::lead(|received| match &received.op {
        Op::Delegate(delegate) => {
            let directory =
                v1::Attributes { inode: delegate.directory, kind: v1::Kind::Directory.into(), ..Default::default() };
            let grant = v1::Grant { attributes: Some(directory), ..Default::default() };
            MockAction::Reply(Reply::Grant(Box::new(grant)))
        }
        _ if received.sequence <= 2 => key_unavailable(),
        _ => MockAction::Reply(Reply::Committed(v1::Committed { applied: 1, ..Default::default() })),
    })
    .await;
    let user = User { uid: 0, gid: 0, groups: Vec::new() };
    let config = Config { user, op_timeout: Duration::from_secs(60), ..config(&[&namenode.address]) };
    let client = Client::connect(config).await.expect("connected");
    client.defer_changes();
    client.set_inode_locator(|inode| Some(inode.into()));
    let directory = InodeId::new(5);
    client.set_attr(directory, AttrChange { touch: true, ..AttrChange::default() }).await.expect("it is deferred");
    client.sync_changes(directory).await.expect("the change is kept");
    let last = namenode.received().into_iter().find(|received| received.sequence == 3).expect("it is sent again");
    assert!(matches!(last.op, Op::CommitDeferred(commit) if commit.changes.len() == 1));
}
