//! Replica files appear and disappear on a disk without the datanode's knowledge.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use client::{Client, CreateOptions};
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use types::{ByteSize, Path};

const BLOCKS: u64 = 24;
const COPIES: usize = 3 * BLOCKS as usize;
const FILE: &[u8] = b"/kept";
const CONTENT: Pattern = Pattern(3);

/// Starts a cluster with four datanodes, and writes [`FILE`].
async fn start_with_file() -> Result<(TestCluster, Client)> {
    let options = ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__DIGEST_INTERVAL", "2s")
        .with("ASHLAR_DATANODE__INVENTORY_INTERVAL", "2s");
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    let options = CreateOptions { block_size: Some(ByteSize::mib(1)), ..CreateOptions::default() };
    client.put(&Path::parse(FILE)?, CONTENT.bytes(0, (BLOCKS << 20) as usize), options).await?;
    Ok((cluster, client))
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_replicas_are_repaired_and_orphans_removed() -> Result<()> {
    let (cluster, client) = start_with_file().await?;
    let (orphan, bytes) = deleted_replica(&cluster, &client).await?;
    fs::write(&orphan, bytes)?;
    let lost_replicas = cluster.replicas("dn2")?;
    assert!(lost_replicas.len() > 5, "dn2 holds {} replicas", lost_replicas.len());
    for replica in &lost_replicas {
        fs::remove_file(replica)?;
    }
    until("every block has three copies on disks", async || Ok(replicas(&cluster)? == COPIES && !orphan.exists()))
        .await?;
    check_content(&mut client.open(&Path::parse(FILE)?).await?, CONTENT, BLOCKS << 20).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_orphans_are_removed() -> Result<()> {
    let (cluster, client) = start_with_file().await?;
    let orphans = [deleted_replica(&cluster, &client).await?, surplus_replica(&cluster)?];
    let damages: [fn(&mut Vec<u8>); 3] = [|bytes| bytes[40] ^= 1, |bytes| bytes.truncate(bytes.len() / 2), Vec::clear];
    for damage in damages {
        for (orphan, mut bytes) in orphans.clone() {
            damage(&mut bytes);
            fs::write(orphan, bytes)?;
        }
        until("the orphans are deleted", async || Ok(orphans.iter().all(|(orphan, _)| !orphan.exists()))).await?;
    }
    assert_eq!(replicas(&cluster)?, COPIES);
    check_content(&mut client.open(&Path::parse(FILE)?).await?, CONTENT, BLOCKS << 20).await?;
    cluster.finish(&[]).await
}

/// Returns the number of replicas on all disks.
fn replicas(cluster: &TestCluster) -> Result<usize> {
    ["dn1", "dn2", "dn3", "dn4"].iter().try_fold(0, |sum, name| Ok(sum + cluster.replicas(name)?.len()))
}

/// Returns the path and the content that a fourth replica of a block would have, and creates its directory.
fn surplus_replica(cluster: &TestCluster) -> Result<(PathBuf, Vec<u8>)> {
    let original = cluster.replicas("dn1")?.pop().context("dn1 has no replica")?;
    let name = original.strip_prefix(cluster.root().join("dn1"))?;
    let candidates = ["dn2", "dn3", "dn4"].map(|datanode| cluster.root().join(datanode).join(name));
    let surplus = candidates.into_iter().find(|path| !path.exists()).context("the block has four replicas")?;
    fs::create_dir_all(surplus.parent().context("the replica has no directory")?)?;
    Ok((surplus, fs::read(original)?))
}

/// Writes and deletes a file, and returns the path and the content that its replica on dn1 had.
async fn deleted_replica(cluster: &TestCluster, client: &Client) -> Result<(PathBuf, Vec<u8>)> {
    let old_replicas = cluster.replicas("dn1")?;
    let path = Path::parse(b"/gone")?;
    let mut new_replica = None;
    // Only three of the four datanodes get a replica, so retry until dn1 has one.
    while new_replica.is_none() {
        client
            .put(&path, Pattern(9).bytes(0, 1 << 20), CreateOptions { overwrite: true, ..CreateOptions::default() })
            .await?;
        new_replica = cluster.replicas("dn1")?.into_iter().find(|replica| !old_replicas.contains(replica));
    }
    let replica = new_replica.context("dn1 has no new replica")?;
    let bytes = fs::read(&replica)?;
    client.delete(&path, false).await?;
    // Wait for all deletions, including the replicas of overwritten files, so that later counts are exact.
    until("only the replicas of /kept remain", async || Ok(replicas(cluster)? == COPIES && !replica.exists())).await?;
    Ok((replica, bytes))
}
