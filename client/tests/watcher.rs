//! Change notifications across reconnections: invariants 1 and 2 of the watcher.

mod cluster;

use client::{Changed, Event};
use proto::v1;
use proto::v1::change::What;
use proto::v1::op::Kind as Op;
use types::{Code, InodeId};

use cluster::{MockAction, MockNamenode, connect, done, path};

const DIRECTORY: InodeId = InodeId::new(7);
const DELETED: InodeId = InodeId::new(8);

fn notify(name: &str) -> MockAction {
    let change = |what| v1::Change { inode: DIRECTORY.get(), what: Some(what) };
    let changes = vec![change(What::Name(name.as_bytes().to_vec())), change(What::Attributes(true))];
    MockAction::Notify(v1::Changes { changes, everything: false, ..Default::default() })
}

fn changed(name: &str) -> Option<Event> {
    let names = vec![name.as_bytes().to_vec()];
    Some(Event::Changed(Changed { inode: DIRECTORY, names, attributes: true, content: false, children: vec![] }))
}

#[tokio::test]
async fn reconnect_restores_watches_and_reports_everything() {
    let namenode = MockNamenode::lead(|received| match &received.op {
        Op::Watch(watch) if watch.inode == DELETED.get() && received.stream > 0 => MockAction::Refuse(Code::NotFound),
        Op::Watch(_) => done(),
        Op::Delete(_) => notify(&format!("on stream {}", received.stream)),
        Op::Mkdir(_) => MockAction::Notify(v1::Changes { changes: vec![], everything: true, ..Default::default() }),
        Op::Rename(_) if received.stream == 0 => MockAction::CloseStream,
        _ => done(),
    })
    .await;
    let client = connect(&namenode).await;
    let watcher = client.watcher();
    for inode in [DIRECTORY, DELETED] {
        watcher.watch(inode).await.expect("watch succeeds");
    }
    client.delete(&path("/a"), false).await.expect("delete succeeds");
    assert_eq!(watcher.next().await, changed("on stream 0"));
    client.rename(&path("/a"), &path("/b"), false).await.expect("the retry succeeds");
    assert_eq!(watcher.next().await, Some(Event::Everything));
    client.delete(&path("/a"), false).await.expect("delete succeeds");
    assert_eq!(watcher.next().await, changed("on stream 1"));
    client.mkdir(&path("/a"), client::MkdirOptions::default()).await.expect_err("the reply has the wrong kind");
    assert_eq!(watcher.next().await, Some(Event::Everything));

    watcher.unwatch(DELETED).await.expect("unwatching a dropped watch is a no-op");
    watcher.unwatch(DIRECTORY).await.expect("unwatch succeeds");
    let requests: Vec<_> = namenode
        .received()
        .into_iter()
        .filter_map(|received| match received.op {
            Op::Watch(watch) => Some((received.stream, true, watch.inode)),
            Op::Unwatch(unwatch) => Some((received.stream, false, unwatch.inode)),
            _ => None,
        })
        .collect();
    assert_eq!(requests, [(0, true, 7), (0, true, 8), (1, true, 7), (1, true, 8), (1, false, 7)]);
    client.close().await.expect("closed");
    assert_eq!(watcher.next().await, None);
    assert_eq!(watcher.watch(DIRECTORY).await.expect_err("closed").code(), Code::Io);
}

#[tokio::test]
async fn refused_watch_is_not_registered() {
    let namenode = MockNamenode::lead(|_| MockAction::Refuse(Code::NoSpace)).await;
    let client = connect(&namenode).await;
    let watcher = client.watcher();
    assert_eq!(watcher.watch(DIRECTORY).await.expect_err("the watch limit is reached").code(), Code::NoSpace);
    watcher.unwatch(DIRECTORY).await.expect("no request is sent");
    assert_eq!(namenode.received().len(), 1);
}
