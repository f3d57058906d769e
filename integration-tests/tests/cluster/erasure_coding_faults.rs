//! Erasure coding under faults: crashes during a conversion, damaged blocks, full disks, and a restore.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, SmallDisks, TestCluster, no_disks_here, skipped, until};

use crate::erasure_coding::{
    BLOCK, NumberedFiles, ScrapedMetrics, options, set_standard_class, until_coded, until_metrics,
};

async fn check_with_two_hosts_dead(mut cluster: TestCluster, files: &NumberedFiles) -> Result<()> {
    cluster.kill("dn3")?;
    cluster.kill("dn4")?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn conversion_survives_crashes_of_the_leader_and_of_datanodes() -> Result<()> {
    let slow = ClusterOptions { namenodes: 3, ..options(4) }.with("ASHLAR_NAMENODE__CODING_RATE", "8MiB");
    let mut cluster = TestCluster::start(slow.with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "10s")).await?;
    let files = NumberedFiles::write(&cluster, 4, 4 * BLOCK).await?;
    set_standard_class(&cluster, "any:2+2")?;
    for victim in [None, Some("dn1"), Some("dn2")] {
        let is_busy = |metrics: &ScrapedMetrics| metrics.get("tasks{kind=\"encode\"}") > 0 || metrics.bytes("live") > 0;
        until_metrics(&cluster, "a stripe is being coded", is_busy).await?;
        let victim = match victim {
            Some(datanode) => datanode.to_owned(),
            None => cluster.leader().await?,
        };
        cluster.kill(&victim)?;
        cluster.spawn(&victim)?;
        files.check(&cluster).await?;
    }
    until_coded(&cluster, &files).await?;
    let is_freed = |metrics: &ScrapedMetrics| {
        metrics.get("sessions") == 0 && metrics.get("blocks") == metrics.get("scanned_blocks")
    };
    until_metrics(&cluster, "the session of the first leader has ended", is_freed).await?;
    check_with_two_hosts_dead(cluster, &files).await
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_data_and_parity_are_read_around_and_rebuilt() -> Result<()> {
    let cluster = TestCluster::start(options(4)).await?;
    let files = NumberedFiles::write(&cluster, 4, 2 * BLOCK).await?;
    set_standard_class(&cluster, "any:2+2")?;
    until_coded(&cluster, &files).await?;
    // Each stripe has a column on each of the two hosts.
    for replica in [cluster.replicas("dn1")?, cluster.replicas("dn2")?].concat() {
        let Ok(file) = File::options().read(true).write(true).open(replica) else { continue };
        let offset = file.metadata()?.len() / 2;
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset)?;
        file.write_all_at(&[byte[0] ^ 1], offset)?;
    }
    files.check(&cluster).await?;
    cluster.ashlar_raw(&["admin", "scrub"]);
    until("all blocks are good", async || Ok(cluster.ashlar_raw(&["admin", "fsck", "--verify"]).status.success()))
        .await?;
    until_coded(&cluster, &files).await?;
    check_with_two_hosts_dead(cluster, &files).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disks_postpone_the_conversion() -> Result<()> {
    if skipped("full_disks_postpone_the_conversion", &[no_disks_here()]) {
        return Ok(());
    }
    let names = ["dn1", "dn2", "dn3", "dn4"];
    let mut cluster = TestCluster::start(options(4).with("ASHLAR_DATANODE__RESERVE", "4MiB")).await?;
    let disks = SmallDisks::mount_for(&mut cluster, &names, "64m").await?;
    let files = NumberedFiles::write(&cluster, 4, 2 * BLOCK).await?;
    let ballast = names.map(|name| cluster.root().join(name).join("../ballast"));
    for file in &ballast {
        ensure!(fs::write(file, vec![0; 64 << 20]).is_err(), "the disk is not full");
    }
    set_standard_class(&cluster, "any:2+2")?;
    let is_waiting = |metrics: &ScrapedMetrics| metrics.get("coding_waiting_bytes{reason=\"no_space\"}") > 0;
    until_metrics(&cluster, "the blocks wait for space", is_waiting).await?;
    files.check(&cluster).await?;
    ballast.iter().try_for_each(fs::remove_file)?;
    until_coded(&cluster, &files).await?;
    check_with_two_hosts_dead(cluster, &files).await?;
    drop(disks);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_survives_moved_and_retired_stripes() -> Result<()> {
    let mut cluster = TestCluster::start(options(5).with("ASHLAR_NAMENODE__DIGEST_INTERVAL", "1s")).await?;
    let files = NumberedFiles::write(&cluster, 6, 2 * BLOCK).await?;
    // The backup then orders the deletion of replicas on volumes that become homes afterwards.
    cluster.ashlar(&["admin", "job", "pause", "deletion"])?;
    set_standard_class(&cluster, "any:2+2")?;
    until_coded(&cluster, &files).await?;
    let backup = cluster.root().join("metadata.backup");
    let backup = backup.to_str().context("path is not UTF-8")?;
    cluster.ashlar(&["admin", "backup", backup])?;
    cluster.ashlar(&["admin", "job", "resume", "deletion"])?;

    // All parity of the backup is deleted, and most of the replicas that it lists.
    set_standard_class(&cluster, "any")?;
    until_metrics(&cluster, "no stripe is left", |metrics| metrics.bytes("parity") == 0).await?;
    set_standard_class(&cluster, "any:3+2")?;
    until_coded(&cluster, &files).await?;
    cluster.ashlar(&["admin", "reclaim", "--yes"])?;

    cluster.kill("nn1")?;
    fs::remove_dir_all(cluster.root().join("nn1"))?;
    let config = cluster.root().join("node-nn1.toml");
    cluster.ashlar(&["restore", "-c", config.to_str().context("path is not UTF-8")?, backup])?;
    cluster.spawn("nn1")?;
    until("safe mode ends", async || Ok(cluster.ashlar(&["admin", "safemode", "leave"]).is_ok())).await?;
    cluster.ashlar(&["admin", "job", "resume", "deletion"])?;
    until("all blocks are good", async || Ok(cluster.ashlar_raw(&["admin", "fsck", "--verify"]).status.success()))
        .await?;
    until_coded(&cluster, &files).await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}
