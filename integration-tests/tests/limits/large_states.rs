//! The limits that take gigabytes or half a million changes to reach.

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::{ByteSize, Code, ContentOptions, CreateOptions};

use crate::support::{
    check_refused, create_directory, create_empty, create_fragmented, options, path, read, repeat, start,
};
use crate::webhdfs::{get, start_with_gateway};

const MIB: usize = 1 << 20;
const MAX_BLOCK: u64 = 4 << 30;
const MAX_CHANGES: usize = 500_000;
const MAX_CLONED_AT_ONCE: usize = 65_536;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes 4 GiB; `make test-long` runs it"]
async fn block_ends_at_4_gib() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let layout = CreateOptions { block_size: Some(ByteSize::gib(8)), ..CreateOptions::default() };
    let mut writer = client.create(path("/large"), layout).await?;
    let piece = Bytes::from(vec![1; MIB]);
    while writer.position() < MAX_BLOCK {
        writer.write(piece.clone()).await?;
    }
    writer.write_all(&[2]).await?;
    writer.close().await?;
    ensure!(client.extents(path("/large"), 0).await?.count == 2);
    ensure!(client.open(path("/large")).await?.bytes_at(MAX_BLOCK - 1, 9).await? == [1, 2][..]);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; `make test-long` runs it"]
async fn snapshot_difference_of_hdfs() -> Result<()> {
    let (cluster, client, gateway) = start_with_gateway(142).await?;
    create_directory(&client, "/tree").await?;
    client.allow_snapshots(path("/tree"), 2).await?;
    client.create_snapshot(path("/tree"), "empty").await?;
    repeat(MAX_CHANGES + 1, async |number| create_empty(&client, &format!("/tree/{number}")).await).await?;
    client.create_snapshot(path("/tree"), "full").await?;
    let reply = get(gateway, "/tree?op=GETSNAPSHOTDIFF&oldsnapshotname=empty&snapshotname=full").await?;
    let refusal = reply["RemoteException"].to_string();
    ensure!(refusal.contains("more than 500000 changes"), "{refusal}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; `make test-long` runs it"]
async fn copy_of_a_busy_file_with_too_many_extents_fails_whole() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let content = create_fragmented(&client, "/disk", MAX_CLONED_AT_ONCE + 1).await?;
    // Replaces the first byte with itself. Several of these are always in flight, so one precedes each step of the copy.
    let rewrite =
        async |_| client.clone_range(path("/first"), (0, 1), path("/disk"), 0, ContentOptions::default()).await;
    create_fragmented(&client, "/first", 1).await?;
    tokio::select! {
        stopped = repeat(usize::MAX, rewrite) => anyhow::bail!("the writer has stopped: {:?}", stopped.err()),
        copied = client.copy(path("/disk"), path("/copy"), CreateOptions::default()) => check_refused(copied, Code::SourceChanged, "/disk")?,
    }
    check_refused(client.stat(path("/copy")).await, Code::NotFound, "copy")?;

    client.copy(path("/disk"), path("/copy"), CreateOptions::default()).await?;
    ensure!(read(&client, "/copy").await? == content);
    cluster.finish(&[]).await
}
