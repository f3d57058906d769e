//! The clocks of one machine or of all are wrong.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use client::AppendOptions;
use client::objects::Versioning;
use integration_tests::{ClusterOptions, ShiftedClock, TestCluster, binary, manual, until, until_alert};
use types::versioning::{Retention, RetentionMode};
use types::{Path, Reason, Timestamp};

pub(crate) const TEN_YEARS: Duration = Duration::from_secs(3650 * 86_400);

async fn start(namenodes: usize) -> Result<(TestCluster, ShiftedClock)> {
    let options = ClusterOptions { namenodes, datanodes: 1, superuser: true, ..ClusterOptions::default() };
    let options = options.with("ASHLAR_NAMENODE__REPLICATION", "1").with("ASHLAR_NAMENODE__TTL_INTERVAL", "1s");
    let cluster = TestCluster::start(options).await?;
    cluster.shell("ashlar fs mkdir /year && ashlar fs ttl set 365d /year && echo kept | ashlar fs put - /year/file")?;
    let clock = ShiftedClock::build(&cluster.root())?;
    Ok((cluster, clock))
}

pub(crate) async fn restart_with(cluster: &mut TestCluster, name: &str, clock: &ShiftedClock) -> Result<()> {
    cluster.stop(name).await?;
    cluster.spawn_with(name, binary(), &[("LD_PRELOAD", clock.library.clone())])
}

/// Writes a file, and returns by how much its date is ahead of the true time.
pub(crate) async fn lead_of_new_file(cluster: &TestCluster) -> Result<Duration> {
    cluster.shell("echo new | ashlar fs put --force - /new")?;
    let client = cluster.client().await?;
    let mtime = client.stat(&Path::parse(b"/new")?).await?.mtime;
    client.close().await?;
    Ok(mtime.since(Timestamp::EPOCH).saturating_sub(SystemTime::UNIX_EPOCH.elapsed()?))
}

/// Waits until a pass of the expiry has run, and checks that it has left the file with a long time to live.
async fn check_nothing_expires_early(cluster: &TestCluster) -> Result<()> {
    until_a_file_expires(cluster).await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/year/file"])? == "kept\n");
    ensure!(lead_of_new_file(cluster).await?.is_zero());
    Ok(())
}

async fn until_a_file_expires(cluster: &TestCluster) -> Result<()> {
    cluster
        .shell("ashlar fs mkdir /second && ashlar fs ttl set 1s /second && echo gone | ashlar fs put - /second/file")?;
    until("a file expires", async || Ok(!cluster.ashlar(&["fs", "ls", "/second"])?.contains("file"))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_clock_jumps_keeps_the_time_and_hands_over() -> Result<()> {
    let (mut cluster, clock) = start(3).await?;
    restart_with(&mut cluster, "nn1", &clock).await?;
    cluster.lead("nn1").await?;
    clock.set_ahead(TEN_YEARS)?;
    ensure!(lead_of_new_file(&cluster).await?.is_zero());
    until("another member leads", async || Ok(cluster.leader().await? != "nn1")).await?;
    until_alert(&cluster, "nn1", "AshlarClockDisputed").await?;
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
    crate::operator::until_finding(&cluster, "time-ahead").await?;
    until_alert(&cluster, "nn1", "AshlarTimeAhead").await?;
    let client = cluster.client().await?;
    let writer = client.append(&Path::parse(b"/year/file")?, AppendOptions::default()).await?;
    let error = cluster.shell("ashlar fs recover /year/file").expect_err("the file has a writer").to_string();
    ensure!(error.contains("is being written by"), "{error}");
    writer.close().await?;
    client.close().await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_was_off_for_a_month_serves_with_the_present_time() -> Result<()> {
    const MONTH: Duration = Duration::from_secs(30 * 86_400);
    let (mut cluster, clock) = start(3).await?;
    cluster.kill_all()?;
    clock.set_ahead(MONTH)?;
    for name in ["nn1", "nn2", "nn3", "dn1"] {
        cluster.spawn_with(name, binary(), &[("LD_PRELOAD", clock.library.clone())])?;
    }
    ensure!(lead_of_new_file(&cluster).await?.abs_diff(MONTH) < Duration::from_secs(60));
    until_a_file_expires(&cluster).await?;
    ensure!(cluster.ashlar(&["fs", "cat", "/year/file"])? == "kept\n");
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rewind_keeps_the_order_of_versions_and_their_locks() -> Result<()> {
    let (mut cluster, clock) = start(1).await?;
    let client = cluster.client().await?;
    let objects = client.objects();
    objects.create_bucket("data", &Path::parse(b"/data")?, 0o755).await?;
    for versioning in [Versioning::Enabled, Versioning::Locking { default: None }] {
        objects.set_versioning("data", versioning).await?;
    }
    cluster.shell("printf 1 | ashlar object put - data/key && ashlar fs ttl set 36500d /year")?;
    let until_tomorrow =
        client.stat(&Path::parse(b"/data/key")?).await?.mtime.saturating_add(Duration::from_secs(86_400));
    let retention = Retention { mode: RetentionMode::Compliance, until: until_tomorrow };
    objects.set_retention(("data", b"key"), None, Some(retention), false).await?;
    client.close().await?;
    ensure!(cluster.shell("ashlar admin rewind-time --yes")?.contains("nothing was changed"));

    for name in ["nn1", "dn1"] {
        restart_with(&mut cluster, name, &clock).await?;
    }
    clock.set_ahead(TEN_YEARS)?;
    until("the state is ahead", async || Ok(!lead_of_new_file(&cluster).await?.is_zero())).await?;
    cluster.shell("printf 22 | ashlar object put - data/key")?;
    cluster.shell("head -c 1M /dev/zero | ashlar fs put - /large && ashlar fs rm --skip-trash /large")?;
    // Only the namenode is corrected at first.
    cluster.stop("nn1").await?;
    cluster.spawn("nn1")?;
    crate::operator::until_finding(&cluster, "clock-skew").await?;
    let error = cluster.shell("ashlar admin rewind-time --yes").expect_err("the clock is disputed").to_string();
    ensure!(error.contains("do not confirm the clock"), "{error}");
    clock.set_ahead(Duration::ZERO)?;
    let finding = crate::operator::until_finding(&cluster, "time-ahead").await?;
    let commands = manual::commands("runbook.md", "Time ahead", &[])?;
    ensure!(finding["commands"] == serde_json::json!(commands), "{finding}");
    ensure!(cluster.shell(&format!("{} --yes", commands[0]))?.contains("was set back by 9years"));

    cluster.shell("printf 333 | ashlar object put - data/key")?;
    let versions: serde_json::Value = serde_json::from_str(&cluster.shell("ashlar object ls --versions --json data")?)?;
    ensure!((0..3).all(|index| versions[index]["length"] == 3 - index), "{versions}");
    let locked = versions[2]["version_id"].as_str().context("the version has no id")?.parse()?;
    let client = cluster.client().await?;
    let removal = client.objects().delete_version(("data", b"key"), locked, None, true).await;
    ensure!(removal.as_ref().is_err_and(|error| error.reason() == Some(Reason::ObjectLocked)), "{removal:?}");
    client.close().await?;
    check_nothing_expires_early(&cluster).await?;
    cluster.shell("head -c 1M /dev/zero | ashlar fs put - /large && ashlar fs cat /large | wc -c")?;
    cluster.until_healthy().await?;
    cluster.finish(&[]).await
}
