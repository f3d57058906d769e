//! A schedule and a mirror fall behind while the clock of the whole cluster advances by an hour.

use std::time::Duration;

use anyhow::{Result, ensure};
use client::{Mirror, MirrorOptions, TransferProgress};
use integration_tests::{Cluster, Options, ShiftedClock};
use types::Path;

use crate::doctor::{diagnosis, well};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let clock = ShiftedClock::build(directory.path())?;
    let options = Options { namenodes: 1, datanodes: 1, superuser: true, ..Options::default() };
    let options = options.with("ASHLAR_NAMENODE__REPLICATION", "1").with("LD_PRELOAD", &clock.library);
    let cluster = Cluster::start(options).await?;
    cluster.shell("ashlar fs mkdir /data /full && ashlar fs snapshot allow /full --limit 1")?;
    let client = cluster.client().await?;
    let mut every_minute = MirrorOptions::default();
    every_minute.every = Some(Duration::from_secs(60));
    let mirror = Mirror::new((&client, &Path::parse(b"/data")?), (&client, &Path::parse(b"/copy")?)).await?;
    mirror.round(every_minute, &TransferProgress::default()).await?;
    client.close().await?;
    well(&cluster).await?;
    cluster.shell("ashlar fs snapshot create /full manual && ashlar fs snapshot schedule /full --every 1d --keep 1")?;
    clock.set_ahead(Duration::from_secs(3600))?;

    let finding = diagnosis(&cluster, "late-snapshot").await?;
    ensure!(finding.what.contains("/full") && finding.way_out.contains("reached its limit"), "{finding:?}");
    ensure!(cluster.shell(&finding.by_the_book("Late snapshot", &[("DIR", "/full")])?[0])?.contains("manual"));
    cluster.shell("ashlar fs snapshot allow /full --limit 3")?;

    let finding = diagnosis(&cluster, "late-mirror").await?;
    ensure!(finding.what.contains("the mirror into /copy is 1h"), "{finding:?}");
    cluster.shell(&format!("ashlar mirror /data --to {}:/copy", cluster.root().join("client.toml").display()))?;
    well(&cluster).await?;
    cluster.finish(&[]).await
}
