//! The failure margin that `status` reports is accurate, is preserved by background work, and is restored by the
//! runbook's remedies.

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, FrozenDisk, TestCluster, no_disks_here, skipped, until, until_ok};

use crate::erasure_coding::{NumberedFiles, options, until_metrics, write_coded};
use crate::operator::{admin, apply_runbook, first_stripe, items, until_finding, until_margin, until_no_finding};

async fn check_survives_loss(mut cluster: TestCluster, files: &NumberedFiles, lost: &[&str]) -> Result<()> {
    lost.iter().try_for_each(|datanode| cluster.kill(datanode))?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

fn with_two_replicas(datanodes: usize) -> ClusterOptions {
    options(datanodes).with("ASHLAR_NAMENODE__REPLICATION", "2")
}

#[tokio::test(flavor = "multi_thread")]
async fn crowded_rack_is_reported_until_decommission() -> Result<()> {
    let racks = [("dn1", 1), ("dn2", 1), ("dn3", 1), ("dn4", 2), ("dn5", 2), ("dn6", 3), ("dn7", 3)];
    let options = racks
        .into_iter()
        .fold(options(7), |options, (name, rack)| options.set(name, format!("datanode.rack=/r{rack}")));
    let mut cluster = TestCluster::start(options).await?;
    let files = write_coded(&cluster, 16, "any:4+2").await?;
    until_margin(&cluster, 2, 1).await?;
    cluster.kill("dn7")?;
    until_finding(&cluster, "too many columns in one rack").await?;
    until_margin(&cluster, 2, 0).await?;
    ensure!(!cluster.passes_fsck(), "fsck must report the affected files");
    apply_runbook(&cluster, "Crowded stripes", &[("NODE", "dn7")])?;
    until_margin(&cluster, 2, 1).await?;
    until_no_finding(&cluster, "rack").await?;
    check_survives_loss(cluster, &files, &["dn1", "dn2", "dn3"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn retirement_keeps_the_margin_of_the_code() -> Result<()> {
    let mut cluster = TestCluster::start(with_two_replicas(6)).await?;
    let files = write_coded(&cluster, 12, "any:3+3").await?;
    let lines = admin(&cluster, &["fsck", "--blocks"])?;
    let uncoded = items(&lines).iter().filter(|line| line["block"].is_object() && line["block"]["stripe"].is_null());
    let uncoded: Vec<&str> = uncoded.filter_map(|line| line["path"].as_str()).collect();
    uncoded.iter().try_for_each(|path| cluster.ashlar(&["fs", "setrep", "4", path]).map(drop))?;
    cluster.kill("dn1")?;
    until_metrics(&cluster, "the stripes are retired", |metrics| metrics.bytes("parity") == 0).await?;
    until_margin(&cluster, 3, 0).await?;
    check_survives_loss(cluster, &files, &["dn2", "dn3", "dn4"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn too_wide_stripe_is_retired_with_less_parity() -> Result<()> {
    let mut cluster = TestCluster::start(with_two_replicas(4)).await?;
    let files = write_coded(&cluster, 8, "any:2+2").await?;
    cluster.kill("dn1")?;
    cluster.kill("dn2")?;
    until_finding(&cluster, "too few hosts or racks are in service").await?;
    apply_runbook(&cluster, "Stuck stripes", &[("CLASS", "STANDARD"), ("STAGE", "any")])?;
    until_metrics(&cluster, "the stripes are retired", |metrics| metrics.bytes("parity") == 0).await?;
    until_margin(&cluster, 1, 0).await?;
    check_survives_loss(cluster, &files, &["dn3"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn parity_is_rebuilt_during_maintenance() -> Result<()> {
    let mut cluster = TestCluster::start(options(6)).await?;
    let files = write_coded(&cluster, 8, "any:2+2").await?;
    let (columns, parity) = first_stripe(&cluster)?;
    let offline = columns[0][0].host.as_str();
    cluster.ashlar(&["admin", "maintenance", offline, "--for", "2h"])?;
    cluster.stop(offline).await?;
    let finding = until_finding(&cluster, "during the maintenance of").await?;
    ensure!(finding["severity"] == "notice" && finding["what"].to_string().contains(offline), "{finding}");
    cluster.kill(&parity[0].host)?;
    until_metrics(&cluster, "both hosts are dead", |metrics| metrics.get("datanodes{state=\"dead\"}") == 2).await?;
    until_margin(&cluster, 1, 0).await?;
    cluster.spawn(offline)?;
    apply_runbook(&cluster, "Stripes in maintenance", &[("NODE", offline)])?;
    until_margin(&cluster, 2, 0).await?;
    check_survives_loss(cluster, &files, &[&columns[1][0].host, &parity[1].host]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn ok_to_stop_does_not_rely_on_a_hung_disk() -> Result<()> {
    if skipped("ok_to_stop_does_not_rely_on_a_hung_disk", &[no_disks_here()]) {
        return Ok(());
    }
    // Two hosts remain for writes, so only the stripes can be the reason of a refusal.
    let cluster =
        TestCluster::start(options(5).with("ASHLAR_DATANODE__HEARTBEAT", "200ms").on_disk("dn1", 4096)).await?;
    write_coded(&cluster, 12, "any:3+2").await?;
    cluster.ashlar(&["admin", "job", "pause", "repair"])?;
    let exit_code = || cluster.ashlar_raw(&["admin", "ok-to-stop", "dn2", "dn3"]).status.code();
    ensure!(exit_code() == Some(0));
    let frozen = FrozenDisk::freeze(&cluster, "dn1")?;
    until_finding(&cluster, "stuck-disk").await?;
    until_margin(&cluster, 1, 0).await?;
    ensure!(exit_code() == Some(3));
    drop(frozen);
    until_margin(&cluster, 2, 0).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_files_are_listed_under_each_lost_datanode() -> Result<()> {
    let mut cluster = TestCluster::start(with_two_replicas(3)).await?;
    write_coded(&cluster, 4, "any:2+1").await?;
    let (columns, _) = first_stripe(&cluster)?;
    columns.iter().try_for_each(|column| cluster.kill(&column[0].host))?;
    until_margin(&cluster, -1, -1).await?;
    until_ok("the loss is reported for both datanodes", async || {
        let findings = admin(&cluster, &["doctor"])?;
        let reports_loss = |finding: &&serde_json::Value| {
            finding["cause"] == "lost-datanode" && finding.to_string().contains("too few columns")
        };
        ensure!(items(&findings).iter().filter(reports_loss).count() == 2, "{findings}");
        Ok(())
    })
    .await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unconfigured_volume_is_reported() -> Result<()> {
    let mut cluster = TestCluster::start(options(1).with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    let first = cluster.root().join("dn1");
    let second = cluster.root().join("disk2");
    cluster.add_volume("dn1", &second).await?;
    let files = NumberedFiles::write(&cluster, 16, 1 << 20).await?;
    cluster.set_volumes("dn1", &[&first]).await?;
    let finding = until_finding(&cluster, "(dn1) runs without its volume").await?;
    ensure!(finding["what"].to_string().contains(second.to_str().context("path is not UTF-8")?), "{finding}");
    cluster.set_volumes("dn1", &[&first, &second]).await?;
    until_no_finding(&cluster, "dead-disk").await?;
    until("no block is missing", async || Ok(cluster.passes_fsck())).await?;
    check_survives_loss(cluster, &files, &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn setrep_waits_for_extra_replicas_of_coded_block() -> Result<()> {
    let cluster = TestCluster::start(with_two_replicas(4)).await?;
    write_coded(&cluster, 4, "any:2+1").await?;
    let path = first_stripe(&cluster)?.0[0][0].path.clone().context("expected a data block")?;
    cluster.ashlar(&["fs", "setrep", "-w", "4", &path])?;
    let lines = admin(&cluster, &["fsck", "--blocks", &path])?;
    ensure!(items(&lines[0]["block"]["replicas"]).len() == 4, "{lines}");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn setclass_succeeds_when_only_a_remainder_is_left() -> Result<()> {
    let cluster = TestCluster::start(options(4)).await?;
    NumberedFiles::write(&cluster, 1, 1 << 20).await?;
    cluster.ashlar(&["admin", "class", "set", "CODED", "any:2+2"])?;
    let output = cluster.shell("ashlar fs setclass -R -w CODED / 2>&1")?;
    ensure!(output.contains("stripe"), "{output}");
    cluster.finish(&[]).await
}
