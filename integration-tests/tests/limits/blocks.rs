//! A session may hold 1,024 blocks that are stored and not committed.

use anyhow::{Result, ensure};
use client::{ByteSize, Code, ContentOptions, Copies, CreateOptions};
use futures::future::try_join_all;
use integration_tests::Pattern;

use crate::support::{check_refused, options, path, read, repeat, start};

const MAX_PENDING: usize = 1024;
const BLOCK: usize = 4096;

#[tokio::test(flavor = "multi_thread")]
async fn atomic_write_has_at_most_1024_blocks() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let layout = CreateOptions { block_size: Some(ByteSize::new(BLOCK as u64)), ..CreateOptions::default() };
    let file = client.put(path("/file"), Vec::new().into(), layout).await?.inode;
    let content = Pattern(1).bytes(0, MAX_PENDING * BLOCK + 1);
    let write_options = ContentOptions::default();
    check_refused(client.write_at(file, 0, content.clone(), write_options).await, Code::TooLarge, "needs 1025")?;
    check_refused(client.append_whole(file, content.clone(), write_options).await, Code::TooLarge, "needs 1025")?;
    ensure!(cluster.replicas("dn1")?.is_empty(), "data was uploaded before the refusal");

    client.write_at(file, 0, content.slice(1..), write_options).await?;
    ensure!(read(&client, "/file").await? == content[1..]);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_wait_for_room() -> Result<()> {
    const FILES: usize = MAX_PENDING + 76;
    let (cluster, client) = start(options().with("ASHLAR_NAMENODE__INLINE_MAX", "0")).await?;
    let put = |number: usize| client.put(path(&format!("/{number}")), "old".into(), CreateOptions::default());
    let files = try_join_all((0..FILES).map(put)).await?;
    let write =
        |number: usize| client.write_at(files[number].inode, 3, number.to_string().into(), ContentOptions::default());
    try_join_all((0..FILES).map(write)).await?;
    let contents = repeat(FILES, async |number| client.open(files[number].inode).await?.bytes_at(0, 16).await).await?;
    ensure!(contents.into_iter().eq((0..FILES).map(|number| format!("old{number}"))));
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_blocks_are_limited() -> Result<()> {
    let (cluster, client) = start(options()).await?;
    let store = async || client.store_block("data".into(), Copies { replication: 1, spread: None }, None).await;
    // One at a time, so that no block is left in the client's pool.
    let mut blocks = Vec::new();
    for _ in 0..MAX_PENDING {
        blocks.push(store().await?);
    }
    check_refused(store().await, Code::TooLarge, "more than 1024")?;
    cluster.finish(&[]).await
}
