//! Damage is tracked per chunk: a damaged replica remains a repair source, and is valid again once it passes
//! verification.

use std::fs;

use anyhow::{Result, ensure};
use integration_tests::{TestCluster, until, until_ok};

use crate::erasure_coding::{BLOCK, NumberedFiles, options, until_metrics, write_coded};
use crate::operator::{
    StripeReplica, admin, apply_runbook, first_stripe, until_finding, until_margin, until_no_finding,
};

#[tokio::test(flavor = "multi_thread")]
async fn disjoint_damage_in_three_columns_is_repaired() -> Result<()> {
    let mut cluster = TestCluster::start(options(7)).await?;
    let files = write_coded(&cluster, 8, "any:4+2").await?;
    let (columns, _) = first_stripe(&cluster)?;
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    columns[1].iter().try_for_each(|replica| replica.damage(10))?;
    columns[2].iter().try_for_each(|replica| replica.damage(200))?;
    cluster.ashlar_raw(&["admin", "scrub"]);
    cluster.kill(&columns[0][0].host)?;
    until_margin(&cluster, -1, -1).await?;
    files.check(&cluster).await?;
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until_margin(&cluster, 2, 0).await?;
    until_ok("all blocks are good", async || cluster.ashlar(&["admin", "fsck", "--verify"])).await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disjoint_damage_in_all_replicas_is_repaired() -> Result<()> {
    let cluster = TestCluster::start(options(4)).await?;
    let files = NumberedFiles::write(&cluster, 1, BLOCK).await?;
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    for (host, chunk) in ["dn1", "dn2", "dn3", "dn4"].into_iter().zip([10, 70, 130, 190]) {
        cluster
            .replicas(host)?
            .into_iter()
            .try_for_each(|file| StripeReplica { host: host.to_owned(), file, path: None }.damage(chunk))?;
    }
    cluster.ashlar_raw(&["admin", "scrub"]);
    until_metrics(&cluster, "no replica is good", |metrics| metrics.get("missing_blocks") == 1).await?;
    files.check(&cluster).await?;
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until_margin(&cluster, 2, 0).await?;
    files.check(&cluster).await?;
    // Acknowledging clears the finding of a manual scrub without another scrub.
    cluster.ashlar(&["admin", "acknowledge"])?;
    until_no_finding(&cluster, "damaged-replicas").await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_replicas_become_valid_again() -> Result<()> {
    let mut cluster = TestCluster::start(options(3).with("ASHLAR_NAMENODE__REPLICATION", "2")).await?;
    let files = write_coded(&cluster, 4, "any:2+1").await?;
    let (columns, _) = first_stripe(&cluster)?;
    let replicas = columns.concat();
    let contents = replicas.iter().map(|replica| fs::read(&replica.file)).collect::<Result<Vec<_>, _>>()?;
    replicas.iter().try_for_each(|replica| replica.damage(10))?;
    cluster.ashlar_raw(&["admin", "scrub"]);
    until_margin(&cluster, -1, -1).await?;
    for (replica, content) in replicas.iter().zip(contents) {
        cluster.stop(&replica.host).await?;
        fs::write(&replica.file, content)?;
        cluster.spawn(&replica.host)?;
    }
    until_margin(&cluster, 1, 0).await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_data_is_diagnosed_and_removable() -> Result<()> {
    let cluster = TestCluster::start(options(4).with("ASHLAR_NAMENODE__REPLICATION", "2")).await?;
    write_coded(&cluster, 4, "any:2+1").await?;
    let replicas = first_stripe(&cluster)?.0.concat();
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    replicas.iter().try_for_each(|replica| replica.damage(10))?;
    cluster.ashlar_raw(&["admin", "fsck", "--verify"]);
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until_metrics(&cluster, "the stripe is stuck", |metrics| metrics.get("stripes_stuck") == 1).await?;
    until_finding(&cluster, "too few columns to decode").await?;
    let findings = admin(&cluster, &["doctor"])?.to_string();
    ensure!(
        findings.matches("too few columns to decode").count() == 2,
        "expected one finding per datanode: {findings}"
    );
    ensure!(!findings.contains("free space") && !findings.contains("add a datanode"), "{findings}");
    for path in replicas.iter().filter_map(|replica| replica.path.as_deref()) {
        apply_runbook(&cluster, "Lost data", &[("PATH", path)])?;
    }
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn fsck_verifies_parity() -> Result<()> {
    let cluster = TestCluster::start(options(4)).await?;
    write_coded(&cluster, 4, "any:2+2").await?;
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    first_stripe(&cluster)?.1[0].damage(10)?;
    ensure!(cluster.ashlar(&["admin", "fsck", "--verify"]).is_err(), "fsck missed the damaged parity");
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until_ok("the parity is rebuilt", async || cluster.ashlar(&["admin", "fsck", "--verify"])).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn fsck_reports_missing_block_in_snapshot() -> Result<()> {
    let mut cluster = TestCluster::start(options(1).with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    NumberedFiles::write(&cluster, 1, BLOCK).await?;
    cluster.shell("ashlar fs mkdir /d && ashlar fs mv /f0 /d && ashlar fs snapshot allow /d && ashlar fs snapshot create /d monday")?;
    cluster.shell("ashlar fs rm --skip-trash /d/f0 && ashlar admin reclaim --yes")?;
    cluster.kill("dn1")?;
    until("fsck reports the file", async || {
        Ok(String::from_utf8_lossy(&cluster.ashlar_raw(&["admin", "fsck"]).stdout).contains("/d/.snapshot/monday/f0"))
    })
    .await?;
    apply_runbook(&cluster, "Lost data in a snapshot", &[("DIR", "/d"), ("NAME", "monday")])?;
    until("no block is missing", async || Ok(cluster.passes_fsck())).await?;
    cluster.finish(&[]).await
}
