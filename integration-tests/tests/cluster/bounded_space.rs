//! Overwritten, trimmed and truncated bytes are freed, also on full disks.

use anyhow::{Context, Result, ensure};
use client::ContentOptions;
use integration_tests::thrasher::check_space;
use integration_tests::{Pattern, SmallDisks, TestCluster, no_disks_here, skipped, until, until_ok};

use crate::erasure_coding::{BLOCK, NumberedFiles, options, path, until_metrics, write_coded};
use crate::operator::{admin, apply_runbook};

const PAGE: usize = 4096;

fn used_bytes(cluster: &TestCluster) -> Result<u64> {
    admin(cluster, &["status"])?["space"]["used"].as_u64().context("expected a number")
}

#[tokio::test(flavor = "multi_thread")]
async fn mostly_overwritten_blocks_are_freed() -> Result<()> {
    let options =
        options(1).with("ASHLAR_NAMENODE__REPLICATION", "1").with("ASHLAR_NAMENODE__COMPACTION_INTERVAL", "300ms");
    let cluster = TestCluster::start(options).await?;
    let mut content = Pattern(0).bytes(0, 2 * BLOCK).to_vec();
    NumberedFiles::write(&cluster, 1, content.len()).await?;
    let client = cluster.client().await?;
    // Each write overwrites all but the first page of the previous one.
    for number in 0..24 {
        let data = Pattern(number as u64).bytes(0, BLOCK);
        content[number * PAGE..][..BLOCK].copy_from_slice(&data);
        client.write_at(&path(0), (number * PAGE) as u64, data, ContentOptions::default()).await?;
    }
    client.close().await?;
    until_ok("the space is bounded", async || check_space(&cluster, 1)).await?;
    ensure!(cluster.ashlar_raw(&["fs", "cat", "/f0"]).stdout == content);
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reclaim_frees_and_reports_truncated_stripe_bytes() -> Result<()> {
    let cluster = TestCluster::start(options(3).with("ASHLAR_NAMENODE__REPLICATION", "2")).await?;
    let files = write_coded(&cluster, 8, "any:2+1").await?;
    cluster.ashlar(&["fs", "truncate", "-s", "256KiB", "/f*"])?;
    until_metrics(&cluster, "the rest is not live", |metrics| metrics.bytes("unused") > 2 * metrics.bytes("live"))
        .await?;
    let before = used_bytes(&cluster)?;
    let output = cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    let printed: f64 = output.split_once("MiB are free again").with_context(|| output.clone())?.0.parse()?;
    let after = used_bytes(&cluster)?;
    // The new blocks may be coded meanwhile, which frees up to 1 MiB more.
    ensure!(((before - after) as f64 / BLOCK as f64 - printed).abs() < 1.2, "{before} and {after} bytes: {output}");
    ensure!(after < 5 * BLOCK as u64, "{after} bytes are left");
    NumberedFiles { length: BLOCK / 4, ..files }.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reclaim_reports_space_held_by_snapshots() -> Result<()> {
    let cluster = TestCluster::start(options(3)).await?;
    NumberedFiles::write(&cluster, 1, BLOCK).await?;
    cluster.shell("ashlar fs mkdir /d && ashlar fs mv /f0 /d && ashlar fs snapshot allow /d && ashlar fs snapshot create /d monday")?;
    let output = cluster.shell("ashlar fs rm /d/f0 && ashlar admin reclaim --yes")?;
    ensure!(output.starts_with("0B are free again\n3.00MiB are held by snapshots"), "{output}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_cluster_frees_the_dead_blocks_of_stripes() -> Result<()> {
    if skipped("full_cluster_frees_the_dead_blocks_of_stripes", &[no_disks_here()]) {
        return Ok(());
    }
    let mut cluster = TestCluster::start(options(4).with("ASHLAR_DATANODE__RESERVE", "1MiB")).await?;
    let disks = SmallDisks::mount_for(&mut cluster, &["dn1", "dn2", "dn3", "dn4"], "32m").await?;
    let files = write_coded(&cluster, 16, "any:2+2").await?;
    cluster.ashlar(&["admin", "class", "set", "PLAIN", "any"])?;
    cluster
        .shell("n=0; while head -c 1M /dev/urandom | ashlar fs put --class PLAIN - /fill$n; do n=$((n + 1)); done")?;
    let before = used_bytes(&cluster)?;
    for file in files.numbers.step_by(2) {
        cluster.ashlar(&["fs", "rm", &format!("/f{file}")])?;
    }
    apply_runbook(&cluster, "Removed files", &[])?;
    until_metrics(&cluster, "no block is dead", |metrics| metrics.bytes("dead") == 0 && metrics.is_settled()).await?;
    until("space is freed", async || Ok(used_bytes(&cluster)? < before)).await?;
    cluster.finish(&[]).await?;
    drop(disks);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn overwrites_fill_no_disk_and_end_no_undelete() -> Result<()> {
    if skipped("overwrites_fill_no_disk_and_end_no_undelete", &[no_disks_here()]) {
        return Ok(());
    }
    let options = options(1)
        .with("ASHLAR_NAMENODE__REPLICATION", "1")
        .with("ASHLAR_NAMENODE__DELETE_GRACE", "1h")
        .with("ASHLAR_DATANODE__HEARTBEAT", "200ms")
        .with("ASHLAR_DATANODE__RESERVE", "1MiB");
    let mut cluster = TestCluster::start(options).await?;
    let disks = SmallDisks::mount_for(&mut cluster, &["dn1"], "24m").await?;
    let files = NumberedFiles::write(&cluster, 2, BLOCK).await?;
    cluster.ashlar(&["fs", "rm", "--skip-trash", "/f1"])?;
    let client = cluster.client().await?;
    let file = path(0);
    for _ in 0..50 {
        let write =
            async || Ok(client.write_at(&file, 0, Pattern(0).bytes(0, BLOCK), ContentOptions::default()).await?);
        until_ok("the write succeeds", write).await?;
    }
    client.close().await?;
    cluster.ashlar(&["admin", "undelete", "restore", "/f1"])?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await?;
    drop(disks);
    Ok(())
}
