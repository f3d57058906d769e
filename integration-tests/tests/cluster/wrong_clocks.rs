//! The clock of one machine is wrong.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use client::AppendOptions;
use integration_tests::{ClusterOptions, ShiftedClock, TestCluster, binary, until};
use types::{Path, Timestamp};

const TEN_YEARS: Duration = Duration::from_secs(3650 * 86_400);

async fn start(namenodes: usize) -> Result<(TestCluster, ShiftedClock)> {
    let options = ClusterOptions { namenodes, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let options = options.with("ASHLAR_NAMENODE__REPLICATION", "1").with("ASHLAR_NAMENODE__TTL_INTERVAL", "1s");
    let cluster = TestCluster::start(options).await?;
    cluster.shell("ashlar fs mkdir /year && ashlar fs ttl set 365d /year && echo kept | ashlar fs put - /year/file")?;
    let clock = ShiftedClock::build(&cluster.root())?;
    Ok((cluster, clock))
}

async fn restart_with(cluster: &mut TestCluster, name: &str, clock: &ShiftedClock) -> Result<()> {
    cluster.stop(name).await?;
    cluster.spawn_with(name, binary(), &[("LD_PRELOAD", clock.library.clone())])
}

/// Writes a file, and returns by how much its date is ahead of the true time.
async fn lead_of_new_file(cluster: &TestCluster) -> Result<Duration> {
    cluster.shell("echo new | ashlar fs put --force - /new")?;
    let client = cluster.client().await?;
    let mtime = client.stat(&Path::parse(b"/new")?).await?.mtime;
    client.close().await?;
    Ok(mtime.since(Timestamp::EPOCH).saturating_sub(SystemTime::UNIX_EPOCH.elapsed()?))
}

/// Waits until a pass of the expiry has run, and checks that it has left the file with a long time to live.
async fn check_nothing_expires_early(cluster: &TestCluster) -> Result<()> {
    cluster
        .shell("ashlar fs mkdir /second && ashlar fs ttl set 1s /second && echo gone | ashlar fs put - /second/file")?;
    until("a file expires", async || Ok(!cluster.ashlar(&["fs", "ls", "/second"])?.contains("file"))).await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/year/file"])? == "kept\n");
    ensure!(lead_of_new_file(cluster).await?.is_zero());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_clock_jumps_keeps_the_time_and_hands_over() -> Result<()> {
    let (mut cluster, clock) = start(3).await?;
    restart_with(&mut cluster, "nn1", &clock).await?;
    cluster.lead("nn1").await?;
    clock.set_ahead(TEN_YEARS)?;
    ensure!(lead_of_new_file(&cluster).await?.is_zero());
    until("another member leads", async || Ok(cluster.leader().await? != "nn1")).await?;
    check_nothing_expires_early(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lone_namenode_serves_with_the_right_time_whichever_clock_is_wrong() -> Result<()> {
    let (mut cluster, clock) = start(1).await?;
    clock.set_ahead(TEN_YEARS)?;
    for name in ["nn1", "dn1"] {
        restart_with(&mut cluster, name, &clock).await?;
        ensure!(lead_of_new_file(&cluster).await?.is_zero(), "{name}");
        crate::operator::until_finding(&cluster, "clock-skew").await?;
        cluster.stop(name).await?;
        cluster.spawn(name)?;
    }
    check_nothing_expires_early(&cluster).await?;
    cluster.finish(&[]).await
}

/// The time of the state stays ahead if all clocks were.
#[tokio::test(flavor = "multi_thread")]
async fn lease_is_valid_while_the_state_is_ahead() -> Result<()> {
    let (mut cluster, clock) = start(1).await?;
    for name in ["nn1", "dn1"] {
        restart_with(&mut cluster, name, &clock).await?;
    }
    clock.set_ahead(Duration::from_secs(3600))?;
    until("the state is ahead", async || Ok(!lead_of_new_file(&cluster).await?.is_zero())).await?;
    for name in ["nn1", "dn1"] {
        cluster.stop(name).await?;
    }
    for name in ["nn1", "dn1"] {
        cluster.spawn(name)?;
    }
    cluster.until_healthy().await?;
    let client = cluster.client().await?;
    let writer = client.append(&Path::parse(b"/year/file")?, AppendOptions::default()).await?;
    let error = cluster.shell("ashlar fs recover /year/file").expect_err("the file has a writer").to_string();
    ensure!(error.contains("is being written by"), "{error}");
    writer.close().await?;
    client.close().await?;
    cluster.finish(&[]).await
}
