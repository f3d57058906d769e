//! Disks that leave a datanode, or move to another one.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, Pattern, TestCluster, manual, until};

use crate::doctor::{until_finding, until_no_findings};

const LENGTH: usize = 24 << 20;

fn path_str(path: &Path) -> Result<&str> {
    path.to_str().context("path is not UTF-8")
}

/// Stores enough blocks that every volume gets some.
fn put(cluster: &TestCluster, replication: &str) -> Result<()> {
    let local = cluster.root().join("local");
    fs::write(&local, Pattern(1).bytes(0, LENGTH))?;
    cluster
        .ashlar(&["fs", "put", "--block-size", "512KiB", "--replication", replication, path_str(&local)?, "/file"])
        .map(drop)
}

fn is_readable(cluster: &TestCluster) -> bool {
    cluster.ashlar_raw(&["fs", "cat", "/file"]).stdout == Pattern(1).bytes(0, LENGTH)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drained_disk_is_removed_without_loss_of_redundancy() -> Result<()> {
    let mut cluster =
        TestCluster::start(ClusterOptions { namenodes: 1, datanodes: 3, ..ClusterOptions::default() }.fast_repair())
            .await?;
    let first = cluster.root().join("dn1");
    let second = cluster.root().join("disk2");
    cluster.add_volume("dn1", &second).await?;
    // Every host has a replica, so only the other disk of the same host can take the copies.
    put(&cluster, "3")?;
    ensure!(!cluster.replicas("disk2")?.is_empty());
    let unknown =
        cluster.ashlar(&["admin", "decommission", "dn1", "--volume", "/nowhere"]).expect_err("no such volume");
    ensure!(format!("{unknown:#}").contains(path_str(&second)?), "{unknown:#}");

    let drain = manual::commands("grow-and-repair.md", "Remove one disk", &[("/disk2", path_str(&second)?)])?.concat();
    ensure!(cluster.shell(&drain)?.contains("is drained"));
    let finding = until_finding(&cluster, "drained-volume").await?;
    let node = finding.commands[0].split(' ').nth(3).context("expected a number")?.to_owned();
    for command in finding.runbook_commands("Drained volume", &[("NODE", &node), ("DIR", path_str(&second)?)])? {
        cluster.shell(&command)?;
    }
    until_no_findings(&cluster).await?;

    cluster.shell(&drain)?;
    cluster.set_volumes("dn1", &[&first]).await?;
    fs::remove_dir_all(&second)?;
    until_no_findings(&cluster).await?;
    cluster.kill("dn2")?;
    cluster.kill("dn3")?;
    ensure!(is_readable(&cluster), "the remaining disk lacks blocks");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_of_dead_host_can_be_moved() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 2, ..ClusterOptions::default() }.fast_repair();
    let mut cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    put(&cluster, "1")?;
    cluster.kill("dn2")?;
    until("dn2 is dead", async || Ok(cluster.ashlar(&["admin", "report"])?.contains("dead"))).await?;
    ensure!(!cluster.passes_fsck(), "fsck must report missing blocks");
    let own = cluster.root().join("dn1");
    let moved = cluster.root().join("disk3");
    let config = cluster.config("dn1");
    fs::rename(cluster.root().join("dn2"), &moved)?;

    let values = [("--node", "--config"), ("dn1", path_str(&config)?), ("/disk4", path_str(&moved)?)];
    for command in manual::commands("grow-and-repair.md", "Move the disks of a dead host", &values)? {
        cluster.shell(&command)?;
    }
    cluster.set_volumes("dn1", &[&own, &moved]).await?;
    until("no block is missing", async || Ok(cluster.passes_fsck())).await?;
    for command in manual::commands("runbook.md", "Lost datanode", &[("NODE", "dn2")])? {
        cluster.shell(&command)?;
    }
    until_no_findings(&cluster).await?;
    ensure!(is_readable(&cluster));
    cluster.finish(&[]).await
}

/// Version 0.3.0 printed one line for each finding and each volume, on which scripts rely.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn piped_doctor_and_balance_list_everything() -> Result<()> {
    const VOLUMES: usize = 50;
    const DRAINED: usize = 8;
    let options = ClusterOptions { namenodes: 1, datanodes: 1, ..ClusterOptions::default() }.fast_repair();
    let mut cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    let added: Vec<_> = (0..VOLUMES).map(|number| cluster.root().join(format!("added-{number}"))).collect();
    for volume in &added {
        cluster.ashlar(&["datanode", "-c", path_str(&cluster.config("dn1"))?, "format", path_str(volume)?])?;
    }
    let first = cluster.root().join("dn1");
    cluster.set_volumes("dn1", &added.iter().chain([&first]).map(AsRef::as_ref).collect::<Vec<_>>()).await?;
    let count = |arguments: &[&str], text: &str| {
        String::from_utf8_lossy(&cluster.ashlar_raw(arguments).stdout)
            .lines()
            .filter(|line| line.contains(text))
            .count()
    };
    until("the plan has every volume", async || Ok(count(&["admin", "balance", "--dry-run"], "/added-") == VOLUMES))
        .await?;

    for volume in &added[..DRAINED] {
        cluster.ashlar(&["admin", "decommission", "dn1", "--volume", path_str(volume)?, "--no-wait"])?;
    }
    until("doctor lists every drain", async || Ok(count(&["admin", "doctor"], ". drained volume: ") == DRAINED))
        .await?;
    cluster.finish(&[]).await
}
