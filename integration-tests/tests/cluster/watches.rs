//! Watches report the changes of other clients, also across a change of leader.

use std::time::Duration;

use anyhow::{Result, bail};
use client::{Changed, CreateOptions, Event, MkdirOptions, Watcher};
use integration_tests::{ClusterOptions, TestCluster};
use types::Path;

const DEADLINE: Duration = Duration::from_secs(60);

async fn next(watcher: &Watcher) -> Result<Event> {
    match tokio::time::timeout(DEADLINE, watcher.next()).await? {
        Some(event) => Ok(event),
        None => bail!("the client is closed"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_survives_leader_crash() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions::default()).await?;
    let reader = cluster.client().await?;
    let writer = cluster.client().await?;
    let directory = writer.mkdir(&Path::parse(b"/d")?, MkdirOptions::default()).await?.inode;
    let watcher = reader.watcher();
    watcher.watch(directory).await?;
    let change_event = |name: &str| {
        let names = vec![name.as_bytes().to_vec()];
        Event::Changed(Changed { inode: directory, names, attributes: true, content: false, children: vec![] })
    };

    // A client is not notified of its own changes, so the first event comes from the other client.
    reader.put(&Path::parse(b"/d/own")?, "own".into(), CreateOptions::default()).await?;
    writer.put(&Path::parse(b"/d/first")?, "first".into(), CreateOptions::default()).await?;
    assert_eq!(next(&watcher).await?, change_event("first"));
    assert_eq!(reader.stat(&Path::parse(b"/d/first")?).await?.length.get(), 5, "a reported change is readable");

    let leader = cluster.leader().await?;
    cluster.kill(&leader)?;
    // This event occurs when the stream is lost and when the watches are restored. The two may be merged.
    assert_eq!(next(&watcher).await?, Event::Everything);
    let mut file_count = 0;
    let change = loop {
        file_count += 1;
        let path = Path::parse(format!("/d/after{file_count}").as_bytes())?;
        writer.put(&path, "after".into(), CreateOptions::default()).await?;
        match next(&watcher).await? {
            Event::Everything => {}
            Event::Changed(change) => break change,
        }
    };
    // The event may belong to an earlier write than the last.
    assert_eq!((change.inode, change.attributes, change.content), (directory, true, false));
    assert!(change.names.iter().all(|name| name.starts_with(b"after")), "{change:?}");
    cluster.spawn(&leader)?;
    reader.close().await?;
    writer.close().await?;
    cluster.finish(&[]).await
}
