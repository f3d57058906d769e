//! Writes that exceed a limit of one commit.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;

use anyhow::{Result, ensure};
use client::{Client, CreateOptions, Path};
use integration_tests::{ClusterOptions, Pattern, TestCluster, TestMount};
use types::ByteSize;

async fn start() -> Result<(TestCluster, TestMount, Client)> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__COMPACTION_INTERVAL", "1h")).await?;
    let mount = TestMount::start(&cluster, &[])?;
    let client = cluster.client().await?;
    Ok((cluster, mount, client))
}

#[tokio::test(flavor = "multi_thread")]
async fn write_replaces_more_extents_than_one_commit_may() -> Result<()> {
    const LENGTH: usize = 1 << 20;
    if crate::skipped("write_replaces_more_extents_than_one_commit_may") {
        return Ok(());
    }
    let (cluster, mount, client) = start().await?;
    let path = Path::parse(b"/file")?;
    let file = File::create(mount.path().join("file"))?;
    let mut content = Pattern(1).bytes(0, LENGTH).to_vec();
    file.write_all_at(&content, 0)?;
    file.sync_all()?;
    // These writes exceed the edits of one commit, and are so dense that even half of the later overwrite exceeds the
    // extent limit.
    for offset in (0..LENGTH / 2).step_by(80) {
        content[offset] = 7;
        file.write_all_at(&[7], offset as u64)?;
    }
    file.sync_all()?;
    ensure!(client.extents(&path, 0).await?.count > 10_000);
    ensure!(client.open(&path).await?.bytes_at(0, LENGTH).await? == content, "small writes differ");

    let content = Pattern(2).bytes(0, LENGTH);
    file.write_all_at(&content, 0)?;
    file.sync_all()?;
    ensure!(client.open(&path).await?.bytes_at(0, LENGTH).await? == content, "the large write differs");
    drop(file);
    mount.finish().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_and_appends_need_more_blocks_than_a_session_may_hold() -> Result<()> {
    const BLOCK: usize = 4096;
    const LENGTH: usize = 1100 * BLOCK;
    if crate::skipped("writes_and_appends_need_more_blocks_than_a_session_may_hold") {
        return Ok(());
    }
    let (cluster, mount, client) = start().await?;
    let content = Pattern(3).bytes(0, LENGTH);
    for (name, is_append) in [("written", false), ("appended", true)] {
        let path = Path::parse(format!("/{name}").as_bytes())?;
        let options = CreateOptions { block_size: Some(ByteSize::new(BLOCK as u64)), ..CreateOptions::default() };
        client.put(&path, Vec::new().into(), options).await?;
        let mut file = File::options().write(true).append(is_append).open(mount.path().join(name))?;
        file.write_all(&content)?;
        file.sync_all()?;
        ensure!(client.extents(&path, 0).await?.count > 1024, "{name}");
        ensure!(client.open(&path).await?.bytes_at(0, 2 * LENGTH).await? == content, "{name}");
    }
    mount.finish().await?;
    cluster.finish(&[]).await
}
