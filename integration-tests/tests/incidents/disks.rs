//! Incidents of the disks and replicas of datanodes.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use integration_tests::{ClusterOptions, Pattern, TestCluster, no_disks_here, skipped, until};

use crate::doctor::{until_finding, until_no_findings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disks() -> Result<()> {
    let has_disks = !skipped("a full and a read-only disk", &[no_disks_here()]);
    let options = ClusterOptions { namenodes: 1, datanodes: 4, ..ClusterOptions::default() }.fast_repair();
    let options = options.with("ASHLAR_DATANODE__RESERVE", "1MiB");
    let options = if has_disks { options.on_disk("dn2", 64) } else { options };
    let mut cluster = TestCluster::start(options).await?;
    let local = cluster.root().join("local");
    fs::write(&local, Pattern(1).bytes(0, 6 << 20))?;
    let local = local.to_str().context("path is not UTF-8")?;
    cluster.ashlar(&["fs", "put", "--block-size", "1MiB", local, "/file"])?;
    until_no_findings(&cluster).await?;
    damaged_replica(&cluster).await.context("damaged replica")?;
    missing_replica(&cluster).await.context("missing replica")?;
    empty_directory(&mut cluster).await.context("empty directory")?;
    if has_disks {
        full_disk(&cluster).await.context("full")?;
        read_only_disk(&mut cluster).await.context("read-only")?;
    }
    ensure!(cluster.ashlar_raw(&["fs", "cat", "/file"]).stdout == fs::read(local)?, "the bytes differ");
    cluster.finish(&["the volume has failed", "the datanode failed", "starts without this volume"]).await
}

/// Returns the name of a datanode that has a replica, and the path of that replica. Placement is random, so any one may have none.
fn any_replica(cluster: &TestCluster) -> Result<(String, PathBuf)> {
    for datanode in cluster.names().into_iter().filter(|name| name.starts_with("dn")) {
        // The test writes of `doctor` are records in containers, and belong to no file.
        if let Some(replica) = cluster.replicas(&datanode)?.into_iter().find(|replica| replica.is_file()) {
            return Ok((datanode, replica));
        }
    }
    bail!("no datanode has a replica")
}

async fn damaged_replica(cluster: &TestCluster) -> Result<()> {
    let (datanode, replica) = any_replica(cluster)?;
    let file = File::options().read(true).write(true).open(&replica)?;
    let offset = file.metadata()?.len() - 100;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ 1], offset)?;
    let damaged_content = fs::read(&replica)?;
    cluster.ashlar(&["admin", "scrub"])?;
    let finding = until_finding(cluster, "damaged-replicas").await?;
    ensure!(finding.summary.contains(&format!("({datanode}) found 1 damaged replica")), "{}", finding.summary);
    let node = finding.commands[0].rsplit(' ').next().context("expected a number")?.to_owned();
    until("the damaged replica is replaced", async || Ok(cluster.passes_fsck())).await?;
    // The file is deleted after the repair. Until then, `any_replica` would return it for the next incident.
    until("the damaged file is deleted", async || Ok(fs::read(&replica).unwrap_or_default() != damaged_content))
        .await?;
    for command in finding.runbook_commands("Damaged replicas", &[("NODE", &node)])? {
        cluster.shell(&command)?;
    }
    until_no_findings(cluster).await
}

/// A missing replica is replaced, and reported like a damaged one.
async fn missing_replica(cluster: &TestCluster) -> Result<()> {
    let (datanode, replica) = any_replica(cluster)?;
    fs::remove_file(&replica)?;
    cluster.ashlar(&["admin", "scrub"])?;
    let finding = until_finding(cluster, "damaged-replicas").await?;
    ensure!(finding.summary.contains(&format!("({datanode}) found 1 damaged replica")), "{}", finding.summary);
    until("the incident is recorded", async || Ok(!cluster.client().await?.admin().incidents().await?.is_empty()))
        .await?;
    until("the replica is repaired", async || Ok(cluster.is_redundant()? && cluster.passes_fsck())).await?;
    cluster.shell("ashlar admin scrub && ashlar admin acknowledge")?;
    until_no_findings(cluster).await
}

/// The volume's directory is empty, as when its disk was replaced or is not mounted.
async fn empty_directory(cluster: &mut TestCluster) -> Result<()> {
    let disk = cluster.root().join("dn4");
    fs::rename(&disk, cluster.root().join("elsewhere"))?;
    fs::create_dir(&disk)?;
    let finding = until_finding(cluster, "dead-disk").await?;
    let disk = disk.to_str().context("path is not UTF-8")?;
    ensure!(finding.summary.contains(&format!("volume {disk} of")), "{}", finding.summary);
    let config = cluster.root().join("node-dn4.toml");
    let values = [("FILE", config.to_str().context("path is not UTF-8")?), ("DIR", disk)];
    cluster.wait_for_crash("dn4").await.context("a datanode without volumes must exit")?;
    for command in finding.runbook_commands("Dead disk", &values)? {
        cluster.shell(&command)?;
    }
    cluster.spawn("dn4")?;
    // It had no other volume, so it registers as a new datanode.
    let finding = until_finding(cluster, "lost-datanode").await?;
    ensure!(finding.summary.contains("runs in its place with new ones"), "{}", finding.summary);
    let node = finding.commands[0].rsplit(' ').next().context("expected a number")?.to_owned();
    for command in finding.runbook_commands("Lost datanode", &[("NODE", &node)])? {
        cluster.shell(&command)?;
    }
    until_no_findings(cluster).await
}

/// Other programs have filled the disk.
async fn full_disk(cluster: &TestCluster) -> Result<()> {
    cluster.disk("dn2")?.fill(1 << 20)?;
    let finding = until_finding(cluster, "full-volume").await?;
    ensure!(finding.summary.contains("(dn2) has") && finding.summary.contains("left"), "{}", finding.summary);
    ensure!(finding.remedy == "remove the other files from that disk", "{}", finding.remedy);
    cluster.disk("dn2")?.empty()?;
    until_no_findings(cluster).await
}

async fn read_only_disk(cluster: &mut TestCluster) -> Result<()> {
    until("no file is open for writing", async || Ok(cluster.disk("dn2")?.make_read_only().is_ok())).await?;
    let finding = until_finding(cluster, "dead-disk").await?;
    ensure!(finding.summary.to_lowercase().contains("read-only"), "{}", finding.summary);
    ensure!(finding.remedy.starts_with("if the disk is healthy, mount it writable and restart"), "{}", finding.remedy);
    cluster.wait_for_crash("dn2").await?;
    cluster.disk("dn2")?.remount()?;
    cluster.spawn("dn2")?;
    until_no_findings(cluster).await
}
