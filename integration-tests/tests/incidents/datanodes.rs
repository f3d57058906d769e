//! Incidents of datanode processes and their hosts.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration_tests::{ClusterOptions, ShiftedClock, TestCluster, binary, until};

use crate::doctor::{until_finding, until_no_findings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn datanodes() -> Result<()> {
    let options = ClusterOptions { namenodes: 1, datanodes: 5, ..ClusterOptions::default() }.fast_repair();
    let mut cluster = TestCluster::start(options).await?;
    until_no_findings(&cluster).await?;
    killed_datanode(&mut cluster).await.context("killed")?;
    hung_datanode(&cluster).await.context("hanging")?;
    permanently_lost(&mut cluster).await.context("permanently lost")?;
    clock_ahead(&mut cluster).await.context("clock ahead")?;
    other_version(&mut cluster).await.context("other version")?;
    copied_datanode(&mut cluster).await.context("copied")?;
    // This runs last, because its finding persists for ten minutes.
    flapping_datanode(&mut cluster).await.context("flapping")?;
    cluster.finish(&["is this a copy of its disk"]).await
}

async fn killed_datanode(cluster: &mut TestCluster) -> Result<()> {
    cluster.kill("dn1")?;
    let finding = until_finding(cluster, "lost-datanode").await?;
    ensure!(
        finding.summary.contains("(dn1) is ") && finding.summary.contains("no heartbeat for"),
        "{}",
        finding.summary
    );
    ensure!(finding.remedy.starts_with("start it again"), "{}", finding.remedy);
    cluster.spawn("dn1")?;
    until_no_findings(cluster).await
}

async fn hung_datanode(cluster: &TestCluster) -> Result<()> {
    cluster.pause("dn1")?;
    let finding = until_finding(cluster, "lost-datanode").await?;
    ensure!(
        finding.summary.contains("(dn1) is ") && finding.summary.contains("no heartbeat for"),
        "{}",
        finding.summary
    );
    cluster.resume("dn1")?;
    until_no_findings(cluster).await
}

async fn permanently_lost(cluster: &mut TestCluster) -> Result<()> {
    cluster.kill("dn5")?;
    let finding = until_finding(cluster, "lost-datanode").await?;
    let node = finding.commands[0].rsplit(' ').next().context("expected a number")?.to_owned();
    for command in finding.runbook_commands("Lost datanode", &[("NODE", &node)])? {
        cluster.shell(&command)?;
    }
    ensure!(!cluster.ashlar(&["admin", "report"])?.contains("dn5"));
    until_no_findings(cluster).await
}

async fn clock_ahead(cluster: &mut TestCluster) -> Result<()> {
    cluster.stop("dn3").await?;
    let library = clock_library(&cluster.root())?;
    cluster.spawn_with("dn3", binary(), &[("LD_PRELOAD", library)])?;
    let finding = until_finding(cluster, "clock-skew").await?;
    ensure!(
        finding.summary.contains("(dn3)") && finding.summary.contains("ahead of the others"),
        "{}",
        finding.summary
    );
    cluster.stop("dn3").await?;
    cluster.spawn("dn3")?;
    until_no_findings(cluster).await
}

/// Builds a preload library that sets the clock of a process one hour ahead, and returns its path.
pub(crate) fn clock_library(dir: &Path) -> Result<String> {
    let clock = ShiftedClock::build(dir)?;
    clock.set_ahead(Duration::from_secs(3600))?;
    Ok(clock.library)
}

async fn other_version(cluster: &mut TestCluster) -> Result<()> {
    // Patch the version string in a copy of the binary.
    let mut program = fs::read(binary())?;
    let version = format!("ashlar-{}", env!("CARGO_PKG_VERSION"));
    let offsets: Vec<usize> = memchr::memmem::find_iter(&program, &version).collect();
    ensure!(!offsets.is_empty(), "the binary does not contain {version}");
    for offset in offsets {
        program[offset + "ashlar-".len()] = b'9';
    }
    let patched_binary = cluster.root().join("ashlar-9");
    fs::write(&patched_binary, program)?;
    ensure!(Command::new("chmod").arg("+x").arg(&patched_binary).status()?.success(), "chmod failed");
    cluster.stop("dn4").await?;
    cluster.spawn_with("dn4", &patched_binary, &[])?;
    let finding = until_finding(cluster, "version-skew").await?;
    ensure!(finding.summary.contains("(dn4) runs ashlar-9"), "{}", finding.summary);
    ensure!(finding.remedy == "upgrade all nodes to the same version", "{}", finding.remedy);
    cluster.stop("dn4").await?;
    cluster.spawn("dn4")?;
    until_no_findings(cluster).await
}

async fn copied_datanode(cluster: &mut TestCluster) -> Result<()> {
    let root = cluster.root();
    let copy = cluster.root().join("copy");
    ensure!(Command::new("cp").arg("-a").arg(root.join("dn2")).arg(&copy).status()?.success(), "cp failed");
    let config = fs::read_to_string(root.join("node-dn2.toml"))?;
    let is_shared = |line: &&str| !line.starts_with("listen") && !line.starts_with("volumes");
    let settings = config.lines().filter(is_shared).collect::<Vec<_>>().join("\n");
    let overrides = "[datanode]\nlisten = \"127.0.0.1:0\"\nvolumes = [\"copy\"]";
    fs::write(root.join("node-dn9.toml"), settings.replace("[datanode]", overrides))?;
    cluster.spawn("dn9")?;
    let finding = until_finding(cluster, "copied-datanode").await?;
    ensure!(
        finding.summary.contains("has the identity of datanode") && finding.summary.contains("(dn2)"),
        "{}",
        finding.summary
    );
    until("the copy logs why it is refused", async || Ok(cluster.log_of("dn9").contains("is this a copy of its disk")))
        .await?;
    ensure!(finding.remedy.contains("stop that one"), "{}", finding.remedy);
    cluster.stop("dn9").await?;
    until_no_findings(cluster).await
}

async fn flapping_datanode(cluster: &mut TestCluster) -> Result<()> {
    for _ in 0..3 {
        cluster.kill("dn1")?;
        cluster.spawn("dn1")?;
    }
    let finding = until_finding(cluster, "flapping-datanode").await?;
    ensure!(finding.summary.contains("(dn1) came back"), "{}", finding.summary);
    cluster.until_healthy().await
}
