//! Tests of watch notifications over client streams.

use proto::v1;
use proto::v1::change::What;
use proto::v1::op::Kind;
use proto::v1::reply::Result as ReplyResult;
use types::Code;

use super::client::{StreamTestClient, code, delete, mkdir, put, stat};
use super::cluster::NamenodeCluster;

const ROOT: u64 = 1;

fn watch(inode: u64) -> Kind {
    Kind::Watch(v1::Watch { inode })
}

fn change(inode: u64, kind: What) -> v1::Change {
    v1::Change { inode, what: Some(kind) }
}

fn name(inode: u64, name: &str) -> v1::Change {
    change(inode, What::Name(name.as_bytes().to_vec()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readable_change_is_notified_to_other_sessions() {
    let cluster = NamenodeCluster::start(1).await;
    let mut watcher = StreamTestClient::connect(&cluster, 0).await;
    let mut writer = StreamTestClient::connect(&cluster, 0).await;
    watcher.open_session().await;
    writer.open_session().await;
    let ReplyResult::Attributes(row) = writer.update(1, mkdir("/d", false)).await else {
        panic!("expected attributes")
    };
    let directory = row.inode;
    assert!(matches!(watcher.read(watch(directory)).await, ReplyResult::Done(_)));
    assert!(matches!(writer.read(watch(directory)).await, ReplyResult::Done(_)));
    assert_eq!(code(&watcher.read(watch(99)).await), Some(Code::NotFound));
    assert_eq!(code(&watcher.read(watch(0)).await), Some(Code::InvalidArgument));

    let tag = writer.send(2, put("/d/f", b"one")).await;
    let notification = watcher.changes().await;
    assert_eq!(code(&watcher.read(stat("/d/f")).await), None, "a notified change is readable");
    assert_eq!(notification.changes, [name(directory, "f"), change(directory, What::Attributes(true))]);
    let Some(ReplyResult::Attributes(file)) = writer.wait_for_reply(tag).await else { panic!("expected attributes") };
    assert!(matches!(watcher.read(watch(file.inode)).await, ReplyResult::Done(_)));
    assert_eq!(code(&writer.update(3, delete("/d/f")).await), None);
    let notification = watcher.changes().await;
    let attributes = |inode| change(inode, What::Attributes(true));
    let child = |directory, inode| change(directory, What::Child(v1::ChangedChild { inode, content: false }));
    let expected = [name(directory, "f"), attributes(directory), child(directory, file.inode), attributes(file.inode)];
    assert_eq!(notification.changes, expected);

    // The watcher's own change and one in an unwatched directory cause no notification; only the third change does.
    let unwatch = Kind::Unwatch(v1::Unwatch { inode: file.inode });
    assert!(matches!(watcher.read(unwatch).await, ReplyResult::Done(_)));
    assert_eq!(code(&watcher.update(1, put("/d/mine", b"")).await), None);
    let ReplyResult::Attributes(elsewhere) = writer.update(4, put("/elsewhere", b"")).await else {
        panic!("expected attributes")
    };
    assert!(matches!(watcher.read(watch(ROOT)).await, ReplyResult::Done(_)));
    assert_eq!(code(&writer.update(5, delete("/elsewhere")).await), None);
    let notification = watcher.changes().await;
    let changes = vec![name(ROOT, "elsewhere"), attributes(ROOT), child(ROOT, elsewhere.inode)];
    assert_eq!(notification, v1::Changes { changes, everything: false, ..Default::default() });
    assert_eq!(writer.changes().await.changes, [name(directory, "mine"), attributes(directory)]);
    cluster.stop_all().await;
}
