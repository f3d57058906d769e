//! The leader is suspended, as on a hung machine, and resumes after another has been elected.

use anyhow::Result;
use bytes::Bytes;
use client::{Client, Config, CreateOptions};
use integration_tests::{ClusterOptions, TestCluster};
use types::Path;

/// The number of reads that are in flight while the old leader is suspended.
const READERS: usize = 32;

async fn content(client: &Client, path: &Path) -> Result<Vec<u8>> {
    let mut reader = client.open(path).await?;
    Ok(reader.next_chunk().await?.unwrap_or_default().to_vec())
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_leader_serves_no_stale_reads() -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions::default()).await?;
    let path = Path::parse(b"/value")?;
    let overwrite = || CreateOptions { overwrite: true, ..CreateOptions::default() };
    let writer = cluster.client().await?;
    writer.put(&path, Bytes::from_static(b"old"), overwrite()).await?;

    let old_leader = cluster.leader().await?;
    let followers: Vec<String> =
        cluster.names().into_iter().filter(|name| name.starts_with("nn") && *name != old_leader).collect();
    let namenodes = followers.iter().map(|name| cluster.address(name)).collect::<Result<_>>()?;
    // These clients have open connections to the old leader, and their reads renew its lease until it is suspended.
    let mut readers = Vec::new();
    for _ in 0..READERS {
        let client = cluster.client().await?;
        assert_eq!(content(&client, &path).await?, b"old");
        readers.push(client);
    }
    cluster.pause(&old_leader)?;
    let new_writer = Client::connect(Config { namenodes, ..Config::default() }).await?;
    new_writer.put(&path, Bytes::from_static(b"new"), overwrite()).await?;

    // The reads start after the write was acknowledged, and are queued in the old leader's sockets when it resumes.
    let reads: Vec<_> = readers
        .into_iter()
        .map(|client| {
            let path = path.clone();
            tokio::spawn(async move { content(&client, &path).await })
        })
        .collect();
    cluster.resume(&old_leader)?;
    for read in reads {
        assert_eq!(read.await??, b"new");
    }
    cluster.finish(&[]).await
}
