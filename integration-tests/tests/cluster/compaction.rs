//! Background compaction of fragmented files, with concurrent readers and writers and with node failures.

use anyhow::{Result, ensure};
use bytes::Bytes;
use client::{Client, ContentOptions, CreateOptions};
use integration_tests::{ClusterOptions, TestCluster, until};
use types::Path;

const DEFAULT_OPTIONS: ContentOptions = ContentOptions { mtime: None, clear_suid: false, durability: None };
const LENGTH: usize = 2 << 20;
const PAGE: usize = 4096;
/// An upper bound on the extents of the compacted file. Some remain because they are too long to merge with their short
/// neighbors. The tests create more than 300.
const COMPACTED_EXTENTS: u64 = 128;

fn file() -> Path {
    Path::parse(b"/database").expect("a valid path")
}

fn test_data(seed: usize, length: usize) -> Bytes {
    (0..length).map(|offset| (seed * 31 + offset * 7 + offset / 251) as u8 | 1).collect()
}

fn fast_compaction() -> ClusterOptions {
    ClusterOptions::default()
        .fast_repair()
        .with("ASHLAR_NAMENODE__COMPACTION_INTERVAL", "200ms")
        .with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "5s")
}

async fn overwrite(client: &Client, expected: &mut [u8], index: usize) -> Result<()> {
    let offset = (index * 7919 * PAGE) % (LENGTH - PAGE);
    let page = test_data(index, PAGE);
    expected[offset..offset + PAGE].copy_from_slice(&page);
    Ok(client.write_at(&file(), offset as u64, page, DEFAULT_OPTIONS).await.map(drop)?)
}

async fn check_file(client: &Client, expected: &[u8]) -> Result<()> {
    let mut reader = client.open(&file()).await?;
    let mut content = Vec::new();
    while let Some(chunk) = reader.next_chunk().await? {
        content.extend_from_slice(&chunk);
    }
    let first_difference =
        content.iter().zip(expected).position(|(actual_byte, expected_byte)| actual_byte != expected_byte);
    ensure!(
        first_difference.is_none() && content.len() == expected.len(),
        "{} bytes, {first_difference:?}",
        content.len()
    );
    Ok(())
}

async fn extents(client: &Client) -> Result<u64> {
    Ok(client.extents(&file(), 0).await?.count)
}

#[tokio::test(flavor = "multi_thread")]
async fn fragmented_file_is_compacted_transparently() -> Result<()> {
    let cluster = TestCluster::start(ClusterOptions { namenodes: 1, ..fast_compaction() }).await?;
    let client = cluster.client().await?;
    let mut expected = test_data(0, LENGTH).to_vec();
    client.put(&file(), expected.clone().into(), CreateOptions::default()).await?;
    for index in 0..300 {
        overwrite(&client, &mut expected, index).await?;
    }
    // This reader stays open during the compaction, so its block map becomes stale.
    let reader = client.open(&file()).await?;
    let mut content = vec![0; LENGTH];
    ensure!(reader.read_at(0, &mut content).await? == LENGTH && content == expected);
    until("the file is compacted", async || Ok(extents(&client).await? < COMPACTED_EXTENTS)).await?;
    check_file(&client, &expected).await?;
    let attributes = client.stat(&file()).await?;
    // The replaced blocks are deleted from the disks.
    until("the replaced blocks are deleted", async || {
        Ok(cluster.replicas("dn1")?.len() as u64 <= extents(&client).await?)
    })
    .await?;
    ensure!(client.stat(&file()).await? == attributes, "the attributes changed");
    ensure!(
        reader.read_at(0, &mut content).await? == LENGTH && content == expected,
        "the open reader returned wrong content"
    );
    cluster.ashlar(&["admin", "fsck", "--blocks", "--verify"])?;
    let tasks = cluster.ashlar(&["admin", "job", "standing"])?;
    ensure!(tasks.contains("compaction"), "{tasks}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_survives_node_crashes_without_leaks() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions { datanodes: 4, ..fast_compaction() }).await?;
    let client = cluster.client().await?;
    let mut expected = test_data(0, LENGTH).to_vec();
    client.put(&file(), expected.clone().into(), CreateOptions::default()).await?;
    for round in 0..4 {
        for index in 0..60 {
            overwrite(&client, &mut expected, round * 1000 + index).await?;
        }
        let victim = if round % 2 == 0 { cluster.leader().await? } else { "dn2".to_owned() };
        cluster.kill(&victim)?;
        for index in 60..80 {
            overwrite(&client, &mut expected, round * 1000 + index).await?;
        }
        check_file(&client, &expected).await?;
        cluster.spawn(&victim)?;
    }
    until("the file is compacted", async || Ok(extents(&client).await? < COMPACTED_EXTENTS)).await?;
    check_file(&client, &expected).await?;
    let extent_count = extents(&client).await?;
    // Blocks of an unfinished compaction are freed when the session of the failed leader expires.
    until("all unreferenced blocks are freed", async || {
        let statuses = client.admin().status().await;
        let blocks = statuses.into_iter().filter_map(|(_, status)| status.ok()).map(|status| status.blocks).max();
        Ok(blocks.is_some_and(|blocks| blocks <= extent_count))
    })
    .await?;
    until("the blocks written without dn2 are repaired", async || Ok(cluster.passes_fsck())).await?;
    cluster.ashlar(&["admin", "fsck", "--blocks", "--verify"])?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_blocks_stay_until_a_newer_backup_exists() -> Result<()> {
    let mut cluster = TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 1, ..fast_compaction() }).await?;
    let backup = cluster.root().join("backup");
    let config = cluster.config("nn1");
    let client = cluster.client().await?;
    let mut expected = test_data(0, LENGTH).to_vec();
    cluster.ashlar(&["admin", "job", "pause", "compaction"])?;
    client.put(&file(), expected.clone().into(), CreateOptions::default()).await?;
    for index in 0..300 {
        overwrite(&client, &mut expected, index).await?;
    }
    cluster.shell(&format!("ashlar admin backup {}", backup.display()))?;
    let compact = async |cluster: &TestCluster, client: &Client| {
        cluster.ashlar(&["admin", "job", "resume", "compaction"])?;
        until("the file is compacted", async || Ok(extents(client).await? < COMPACTED_EXTENTS)).await
    };
    compact(&cluster, &client).await?;
    // Replicas are deleted in chronological order, so without retention the replaced blocks would be deleted before the
    // marker.
    let marker = Path::parse(b"/marker")?;
    let old_replicas = cluster.replicas("dn1")?;
    client.put(&marker, test_data(1, 1 << 20), CreateOptions::default()).await?;
    let new_replicas: Vec<_> =
        cluster.replicas("dn1")?.into_iter().filter(|replica| !old_replicas.contains(replica)).collect();
    client.delete(&marker, false).await?;
    until("the marker's replica is deleted", async || {
        Ok(new_replicas.iter().any(|replica| !replica.exists() && replica.to_string_lossy().contains("/final/")))
    })
    .await?;

    cluster.kill("nn1")?;
    std::fs::remove_dir_all(cluster.root().join("nn1"))?;
    cluster.shell(&format!("ashlar restore -c {} {}", config.display(), backup.display()))?;
    cluster.spawn("nn1")?;
    until("the namenode is leader", async || Ok(cluster.ashlar(&["admin", "safemode", "leave"]).is_ok())).await?;
    cluster.until_healthy().await?;
    let client = cluster.client().await?;
    check_file(&client, &expected).await?;

    compact(&cluster, &client).await?;
    until("a newer backup releases the replaced blocks", async || {
        cluster.shell("ashlar admin backup - >/dev/null")?;
        Ok(cluster.replicas("dn1")?.len() as u64 <= extents(&client).await?)
    })
    .await?;
    cluster.finish(&[]).await
}
