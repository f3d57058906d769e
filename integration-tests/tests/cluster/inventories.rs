//! Replica files appear and disappear on a disk without the datanode's knowledge.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use client::{Client, CreateOptions};
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use types::{ByteSize, Path};

const BLOCKS: u64 = 24;
const COPIES: usize = 3 * BLOCKS as usize;

#[tokio::test(flavor = "multi_thread")]
async fn lost_replicas_are_repaired_and_orphans_removed() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__DIGEST_INTERVAL", "2s")
        .with("ASHLAR_DATANODE__INVENTORY_INTERVAL", "2s");
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/kept")?;
    let options = CreateOptions { block_size: Some(ByteSize::mib(1)), ..CreateOptions::default() };
    client.put(&path, Pattern(3).bytes(0, (BLOCKS << 20) as usize), options).await?;

    let orphan = create_orphan(&cluster, &client).await?;
    let lost_replicas = cluster.replicas("dn2")?;
    assert!(lost_replicas.len() > 5, "dn2 holds {} replicas", lost_replicas.len());
    for replica in &lost_replicas {
        fs::remove_file(replica)?;
    }
    until("every block has three copies on disks", async || Ok(replicas(&cluster)? == COPIES && !orphan.exists()))
        .await?;
    check_content(&mut client.open(&path).await?, Pattern(3), BLOCKS << 20).await?;
    cluster.finish(&[]).await
}

/// Returns the number of replicas on all disks.
fn replicas(cluster: &TestCluster) -> Result<usize> {
    ["dn1", "dn2", "dn3", "dn4"].iter().try_fold(0, |sum, name| Ok(sum + cluster.replicas(name)?.len()))
}

/// Creates an orphan replica on dn1, as on a disk that was offline while the file was deleted, and returns its path.
async fn create_orphan(cluster: &TestCluster, client: &Client) -> Result<PathBuf> {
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
    fs::write(&replica, bytes)?;
    Ok(replica)
}
