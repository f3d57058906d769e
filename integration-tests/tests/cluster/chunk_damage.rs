//! Damage counts by chunks: damaged replicas remain sources, and count again when they verify.

use std::fs;

use anyhow::{Result, ensure};
use integration_tests::{TestCluster, until, until_ok};

use crate::erasure_coding::{BLOCK, NumberedFiles, options, until_metrics, write_coded};
use crate::operator::{StripeReplica, admin, first_stripe, follow, until_finding, until_margin, until_no_finding};

#[tokio::test(flavor = "multi_thread")]
async fn three_columns_with_different_losses_are_read_and_rebuilt() -> Result<()> {
    let mut cluster = TestCluster::start(options(7)).await?;
    let files = write_coded(&cluster, 8, "any:4+2").await?;
    let (columns, _) = first_stripe(&cluster)?;
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    columns[1].iter().try_for_each(|piece| piece.damage(10))?;
    columns[2].iter().try_for_each(|piece| piece.damage(200))?;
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
async fn replicas_with_different_damage_make_a_whole_one() -> Result<()> {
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
    // The finding of a requested scrub ends without another scrub.
    cluster.ashlar(&["admin", "acknowledge"])?;
    until_no_finding(&cluster, "damaged-replicas").await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_that_return_intact_count_again() -> Result<()> {
    let mut cluster = TestCluster::start(options(3).with("ASHLAR_NAMENODE__REPLICATION", "2")).await?;
    let files = write_coded(&cluster, 4, "any:2+1").await?;
    let (columns, _) = first_stripe(&cluster)?;
    let pieces = columns.concat();
    let contents = pieces.iter().map(|piece| fs::read(&piece.file)).collect::<Result<Vec<_>, _>>()?;
    pieces.iter().try_for_each(|piece| piece.damage(10))?;
    cluster.ashlar_raw(&["admin", "scrub"]);
    until_margin(&cluster, -1, -1).await?;
    for (piece, content) in pieces.iter().zip(contents) {
        cluster.stop(&piece.host).await?;
        fs::write(&piece.file, content)?;
        cluster.spawn(&piece.host)?;
    }
    until_margin(&cluster, 1, 0).await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_data_is_not_blamed_on_space_and_can_be_removed() -> Result<()> {
    let cluster = TestCluster::start(options(4).with("ASHLAR_NAMENODE__REPLICATION", "2")).await?;
    write_coded(&cluster, 4, "any:2+1").await?;
    let pieces = first_stripe(&cluster)?.0.concat();
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    pieces.iter().try_for_each(|piece| piece.damage(10))?;
    cluster.ashlar_raw(&["admin", "fsck", "--verify"]);
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until_metrics(&cluster, "the stripe is stuck", |metrics| metrics.get("stripes_stuck") == 1).await?;
    until_finding(&cluster, "too few columns to decode").await?;
    let findings = admin(&cluster, &["doctor"])?.to_string();
    ensure!(findings.matches("too few columns to decode").count() == 2, "both datanodes explain it: {findings}");
    ensure!(!findings.contains("free space") && !findings.contains("add a datanode"), "{findings}");
    for path in pieces.iter().filter_map(|piece| piece.path.as_deref()) {
        follow(&cluster, "Lost data", &[("PATH", path)])?;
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
    ensure!(cluster.ashlar(&["admin", "fsck", "--verify"]).is_err(), "damaged parity is healthy");
    cluster.ashlar(&["admin", "job", "resume", "repair"])?;
    until_ok("the parity is rebuilt", async || cluster.ashlar(&["admin", "fsck", "--verify"])).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn fsck_names_the_snapshot_that_has_lost_a_block() -> Result<()> {
    let mut cluster = TestCluster::start(options(1).with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    NumberedFiles::write(&cluster, 1, BLOCK).await?;
    cluster.shell("ashlar fs mkdir /d && ashlar fs mv /f0 /d && ashlar fs snapshot allow /d && ashlar fs snapshot create /d monday")?;
    cluster.shell("ashlar fs rm --skip-trash /d/f0 && ashlar admin reclaim --yes")?;
    cluster.kill("dn1")?;
    until("fsck names the file", async || {
        Ok(String::from_utf8_lossy(&cluster.ashlar_raw(&["admin", "fsck"]).stdout).contains("/d/.snapshot/monday/f0"))
    })
    .await?;
    follow(&cluster, "Lost data in a snapshot", &[("DIR", "/d"), ("NAME", "monday")])?;
    until("no block is missing", async || Ok(cluster.passes_fsck())).await?;
    cluster.finish(&[]).await
}
