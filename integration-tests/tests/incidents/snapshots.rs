//! A schedule and a mirror fall behind while the clock of the whole cluster advances by an hour, and a lifecycle rule lacks rights.

use std::time::Duration;

use anyhow::{Result, ensure};
use client::objects::lifecycle::{Expiration, LifecycleRule};
use client::{Mirror, MirrorOptions, TransferProgress};
use integration_tests::{ClusterOptions, ShiftedClock, TestCluster, manual};
use types::{Path, Timestamp};

use crate::doctor::{until_finding, until_no_findings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let clock = ShiftedClock::build(directory.path())?;
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let options = options.with("ASHLAR_NAMENODE__REPLICATION", "1").with("LD_PRELOAD", &clock.library);
    let cluster = TestCluster::start(options).await?;
    cluster.shell("ashlar fs mkdir /data /full && ashlar fs snapshot allow /full --limit 1")?;
    let client = cluster.client().await?;
    let mut every_minute = MirrorOptions::default();
    every_minute.every = Some(Duration::from_secs(60));
    let mirror = Mirror::new((&client, &Path::parse(b"/data")?), (&client, &Path::parse(b"/copy")?)).await?;
    mirror.round(every_minute, &TransferProgress::default()).await?;
    client.close().await?;
    until_no_findings(&cluster).await?;
    cluster.shell("ashlar fs snapshot create /full manual && ashlar fs snapshot schedule /full --every 1d --keep 1")?;
    clock.set_ahead(Duration::from_secs(3600))?;

    let finding = until_finding(&cluster, "late-snapshot").await?;
    ensure!(finding.summary.contains("/full") && finding.remedy.contains("reached its limit"), "{finding:?}");
    ensure!(cluster.shell(&finding.runbook_commands("Late snapshot", &[("DIR", "/full")])?[0])?.contains("manual"));
    cluster.shell("ashlar fs snapshot allow /full --limit 3")?;

    let finding = until_finding(&cluster, "late-mirror").await?;
    ensure!(finding.summary.contains("the mirror into /copy is 1h"), "{finding:?}");
    cluster.shell(&format!("ashlar mirror /data --to {}:/copy", cluster.root().join("client.toml").display()))?;
    until_no_findings(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stuck_lifecycle() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(
        options.with("ASHLAR_NAMENODE__REPLICATION", "1").with("ASHLAR_NAMENODE__TTL_INTERVAL", "1s"),
    )
    .await?;
    cluster.shell(
        "ashlar object mb logs && ashlar fs chown 1000:1000 /s3/logs && echo text | ashlar object put - logs/2020/a",
    )?;
    let mut rule = LifecycleRule::default();
    rule.id = "all".to_owned();
    rule.is_enabled = true;
    rule.expiration = Some(Expiration::Date(Timestamp::EPOCH));
    cluster.client().await?.objects().set_lifecycle("logs", &[rule]).await?;

    let finding = until_finding(&cluster, "stuck-lifecycle").await?;
    ensure!(finding.summary.ends_with("buckets: logs"), "{finding:?}");
    for command in
        manual::commands("runbook.md", "Stuck lifecycle", &[("u:OWNER:rwx", "u:1000:rwx"), ("DIR", "/s3/logs")])?
    {
        cluster.shell(&command)?;
    }
    until_no_findings(&cluster).await?;
    ensure!(cluster.ashlar(&["object", "ls", "-r", "logs"])?.is_empty());
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiring_trash() -> Result<()> {
    const TRASH: &str = "/user/ann/.Trash";
    let options = ClusterOptions { namenodes: 1, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let cluster = TestCluster::start(options.with("ASHLAR_NAMENODE__REPLICATION", "1")).await?;
    cluster
        .shell(&format!("for dir in /logs {TRASH}; do ashlar fs mkdir -p $dir && ashlar fs ttl set 1d $dir; done"))?;
    let finding = until_finding(&cluster, "expiring-trash").await?;
    cluster.shell(&finding.runbook_commands("Expiring trash", &[("DIR", TRASH)])?[0])?;
    until_no_findings(&cluster).await?;
    cluster.finish(&[]).await
}
