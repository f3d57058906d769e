//! Detection and repair of silent corruption on disk.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use client::{Client, CreateOptions};
use integration_tests::{ClusterOptions, Pattern, TestCluster, check_content, until};
use serde_json::Value;
use types::{ByteSize, Path};

const BLOCKS: u64 = 48;

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_replicas_are_skipped_and_replaced() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { datanodes: 4, ..ClusterOptions::default() }.fast_repair()).await?;
    let client = cluster.client().await?;
    let path = Path::parse(b"/rotten")?;
    let options = CreateOptions { block_size: Some(ByteSize::mib(1)), ..CreateOptions::default() };
    client.put(&path, Pattern(7).bytes(0, (BLOCKS << 20) as usize), options).await?;

    // With this many blocks, some reads try the damaged datanode first.
    let corrupt_replicas = largest_replica_set(&cluster)?;
    for replica in &corrupt_replicas {
        let file = File::options().read(true).write(true).open(replica)?;
        // Corrupt the last data chunk, which is at the end of the file.
        let offset = file.metadata()?.len() - 100;
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset)?;
        file.write_all_at(&[byte[0] ^ 1], offset)?;
    }
    check_content(&mut client.open(&path).await?, Pattern(7), BLOCKS << 20).await?;

    let is_removed = |replica: &std::path::Path| -> Result<bool> {
        let content = std::fs::read(replica);
        Ok(content.is_err())
    };
    until("a damaged replica is reported and removed", async || {
        Ok(corrupt_replicas.iter().map(|replica| is_removed(replica)).collect::<Result<Vec<_>>>()?.contains(&true))
    })
    .await?;
    check_content(&mut client.open(&path).await?, Pattern(7), BLOCKS << 20).await?;
    cluster.finish(&[]).await
}

/// Flips a bit at `offset`. A negative offset counts from the end of the file.
fn flip_bit(replica: &std::path::Path, offset: i64) -> Result<()> {
    let file = File::options().read(true).write(true).open(replica)?;
    let offset = if offset < 0 { file.metadata()?.len() - offset.unsigned_abs() } else { offset.unsigned_abs() };
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    Ok(file.write_all_at(&[byte[0] ^ 1], offset)?)
}

/// Returns the replicas of the datanode that has the most. Others may have few, because writers skip slow datanodes.
fn largest_replica_set(cluster: &TestCluster) -> Result<Vec<PathBuf>> {
    let per_node =
        ["dn1", "dn2", "dn3", "dn4"].map(|name| cluster.replicas(name)).into_iter().collect::<Result<Vec<_>>>()?;
    per_node.into_iter().max_by_key(Vec::len).context("no datanodes")
}

/// Writes a file of 1 MiB blocks, and returns the replicas of one datanode.
async fn write_test_file(cluster: &TestCluster, client: &Client) -> Result<Vec<PathBuf>> {
    let options = CreateOptions { block_size: Some(ByteSize::mib(1)), ..CreateOptions::default() };
    client.put(&Path::parse(b"/rotten")?, Pattern(7).bytes(0, (BLOCKS << 20) as usize), options).await?;
    largest_replica_set(cluster)
}

/// The periodic scrub finds the damage without any read or explicit request.
#[tokio::test(flavor = "multi_thread")]
async fn scrubber_repairs_header_table_and_data_damage() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_DATANODE__SCRUB_INTERVAL", "4s");
    let cluster = TestCluster::start(options).await?;
    let client = cluster.client().await?;
    let replicas = write_test_file(&cluster, &client).await?;
    // Corrupt the header, the start of the checksum table, and the data.
    let corrupt_replicas: Vec<_> = replicas.iter().take(9).zip([50, 4100, -100].into_iter().cycle()).collect();
    for (replica, offset) in &corrupt_replicas {
        flip_bit(replica, *offset)?;
    }
    until("every damaged replica is replaced", async || {
        Ok(corrupt_replicas.iter().all(|(replica, _)| !replica.exists()) && cluster.is_redundant()?)
    })
    .await?;
    check_content(&mut client.open(&Path::parse(b"/rotten")?).await?, Pattern(7), BLOCKS << 20).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_scrub_reports_damage() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { datanodes: 4, ..ClusterOptions::default() }.fast_repair()).await?;
    let client = cluster.client().await?;
    let replicas = write_test_file(&cluster, &client).await?;
    for replica in &replicas[..3] {
        flip_bit(replica, -100)?;
    }
    let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "scrub", "--json"])?)?;
    ensure!(report["bad"] == 3 && report["checked"] == report["bytes"], "{report}");
    ensure!(report["datanodes"].as_array().is_some_and(|nodes| nodes.len() == 4), "{report}");
    until("every damaged replica is replaced", async || {
        Ok(replicas[..3].iter().all(|replica| !replica.exists()) && cluster.is_redundant()?)
    })
    .await?;
    let node = report["datanodes"][0]["node"].to_string();
    let output = cluster.ashlar(&["admin", "scrub", &node])?;
    ensure!(output.contains("on 1 datanode, 0 damaged replicas found"), "{output}");
    ensure!(cluster.ashlar(&["admin", "scrub", "dn2"])?.contains("on 1 datanode"));
    let output = cluster.ashlar_raw(&["admin", "scrub", "999999"]);
    ensure!(String::from_utf8_lossy(&output.stderr).contains("no datanode 999999 has registered"), "{output:?}");
    cluster.finish(&[]).await
}

/// The replica files are deleted without the datanode's knowledge.
#[tokio::test(flavor = "multi_thread")]
async fn scrub_finds_missing_replicas() -> Result<()> {
    let cluster =
        TestCluster::start(ClusterOptions { datanodes: 4, ..ClusterOptions::default() }.fast_repair()).await?;
    let client = cluster.client().await?;
    let replicas = write_test_file(&cluster, &client).await?;
    let count_replicas =
        || -> Result<usize> { ["dn1", "dn2", "dn3", "dn4"].iter().map(|name| Ok(cluster.replicas(name)?.len())).sum() };
    let initial_count = count_replicas()?;
    for replica in &replicas[..3] {
        std::fs::remove_file(replica)?;
    }
    cluster.ashlar(&["admin", "scrub"])?;
    until("the replicas are repaired", async || Ok(count_replicas()? == initial_count)).await?;
    cluster.finish(&[]).await
}
