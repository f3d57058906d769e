//! Incidents of files, quotas and placement.

use std::fs;
use std::io::Write as _;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, Pattern, TestCluster, manual, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::doctor::{until_finding, until_no_findings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, superuser: true, ..ClusterOptions::default() }
        .with("ASHLAR_NAMENODE__SESSION_TIMEOUT", "30s")
        // The pause of `slow_datanode` must stay below this, also if a busy machine prolongs it.
        .with("ASHLAR_NAMENODE__SUSPECT_AFTER", "15s")
        .with("ASHLAR_NAMENODE__SCAN_INTERVAL", "500ms");
    let mut cluster = TestCluster::start(options).await?;
    let local = cluster.root().join("local");
    fs::write(&local, Pattern(1).bytes(0, 2 << 20))?;
    until_no_findings(&cluster).await?;
    lost_writer(&cluster).await.context("lost writer")?;
    full_quota(&cluster).context("full quota")?;
    stuck_decommission(&cluster).await.context("stuck decommission")?;
    wrong_rack(&mut cluster).await.context("wrong rack")?;
    too_few_racks(&mut cluster).await.context("too few racks")?;
    // This runs last, because its finding persists for a minute.
    slow_datanode(&cluster).await.context("slow datanode")?;
    cluster.finish(&[]).await
}

fn put(cluster: &TestCluster, path: &str) -> Result<String> {
    let local = cluster.root().join("local");
    cluster.ashlar(&["fs", "put", "--block-size", "1MiB", local.to_str().context("path is not UTF-8")?, path])
}

async fn lost_writer(cluster: &TestCluster) -> Result<()> {
    put(cluster, "/held")?;
    let mut writer = cluster.command();
    writer.args(["fs", "append", "-", "/held"]).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut writer = writer.spawn()?;
    writer.stdin.as_mut().context("stdin is not piped")?.write_all(&[1; 1 << 20])?;
    until("the file is being written", async || {
        let stat: Value = serde_json::from_str(&cluster.ashlar(&["fs", "stat", "--json", "/held"])?)?;
        Ok(stat[0]["writing"] == true)
    })
    .await?;
    let pid = Pid::from_raw(i32::try_from(writer.id())?).context("invalid pid")?;
    kill_process(pid, Signal::STOP)?;
    let finding = until_finding(cluster, "stuck-file").await;
    writer.kill()?;
    writer.wait()?;
    let finding = finding?;
    ensure!(finding.summary.starts_with("/held is held by a writer that has been silent"), "{}", finding.summary);
    for command in finding.runbook_commands("Stuck file", &[("PATH", "/held")])? {
        cluster.shell(&command)?;
    }
    cluster.shell("echo more | ashlar fs append - /held")?;
    until_no_findings(cluster).await
}

/// A quota is exceeded, and the error names its directory.
fn full_quota(cluster: &TestCluster) -> Result<()> {
    cluster.ashlar(&["fs", "mkdir", "/team"])?;
    cluster.ashlar(&["fs", "quota", "--space", "1MiB", "/team"])?;
    let error = put(cluster, "/team/file").expect_err("the file exceeds the quota").to_string();
    ensure!(error.contains("/team: quota exceeded"), "{error}");
    for command in manual::commands("runbook.md", "Full quota", &[("SIZE", "1GiB"), ("PATH", "/team")])? {
        cluster.shell(&command)?;
    }
    put(cluster, "/team/file").map(drop)
}

/// One of three datanodes is decommissioned, although files need three replicas.
async fn stuck_decommission(cluster: &TestCluster) -> Result<()> {
    cluster.ashlar(&["admin", "decommission", "--yes", "--no-wait", "dn3"])?;
    let finding = until_finding(cluster, "stuck-decommission").await?;
    ensure!(finding.summary.contains("(dn3) cannot leave"), "{}", finding.summary);
    let node = finding.commands[1].rsplit(' ').next().context("expected a number")?.to_owned();
    for command in finding.runbook_commands("Stuck decommission", &[("NODE", &node)])? {
        cluster.shell(&command)?;
    }
    until_no_findings(cluster).await
}

fn add_datanode(cluster: &mut TestCluster, name: &str, rack: &str) -> Result<()> {
    let root = cluster.root();
    let seed = cluster.address("nn1")?;
    let root = root.to_str().context("path is not UTF-8")?;
    cluster.ashlar(&["init", root, "--join", &seed, "--datanode", name, "--rack", rack])?;
    cluster.spawn(name)
}

/// A datanode has a rack, and the others have none.
async fn wrong_rack(cluster: &mut TestCluster) -> Result<()> {
    let root = cluster.root();
    add_datanode(cluster, "dn4", "/r9")?;
    let finding = until_finding(cluster, "wrong-rack-map").await?;
    ensure!(finding.summary.contains("(dn3)") && finding.summary.contains("stand in no rack"), "{}", finding.summary);
    ensure!(finding.remedy == "set `rack` in [datanode] on these datanodes", "{}", finding.remedy);
    for name in ["dn1", "dn2", "dn3"] {
        let file = root.join(format!("node-{name}.toml"));
        let text = fs::read_to_string(&file)?;
        fs::write(&file, text.replace("[datanode]", "[datanode]\nrack = \"/r1\""))?;
        cluster.stop(name).await?;
        cluster.spawn(name)?;
    }
    until_no_findings(cluster).await
}

/// A policy requires three racks, but only two exist.
async fn too_few_racks(cluster: &mut TestCluster) -> Result<()> {
    cluster.ashlar(&["fs", "mkdir", "/precious"])?;
    let output = cluster.ashlar(&["admin", "policy", "set", "spread", "spread", "--path", "/precious"])?;
    ensure!(output.contains("note: only 2 racks have datanodes in service, and 3 are requested"), "{output}");
    put(cluster, "/precious/file")?;
    let finding = until_finding(cluster, "too-few-racks").await?;
    for command in finding.runbook_commands("Too few racks", &[("DIR", "/precious")])? {
        cluster.shell(&command)?;
    }
    ensure!(finding.remedy.starts_with("add datanodes in other racks"), "{}", finding.remedy);
    add_datanode(cluster, "dn5", "/r5")?;
    until_no_findings(cluster).await
}

async fn slow_datanode(cluster: &TestCluster) -> Result<()> {
    let start = Instant::now();
    cluster.pause("dn1")?;
    // The pause is too short to make the datanode suspect, which simulates overload.
    until("some heartbeats are late", async || Ok(start.elapsed() > Duration::from_millis(3500))).await?;
    cluster.resume("dn1")?;
    let finding = until_finding(cluster, "slow-datanode").await?;
    ensure!(finding.summary.contains("(dn1) stops for up to"), "{}", finding.summary);
    Ok(())
}
