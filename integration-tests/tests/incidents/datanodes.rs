use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration_tests::{Cluster, Options, ShiftedClock, binary, until};

use crate::doctor::{diagnosis, well};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn datanodes() -> Result<()> {
    let options = Options { namenodes: 1, datanodes: 5, ..Options::default() }.fast_repair();
    let mut cluster = Cluster::start(options).await?;
    well(&cluster).await?;
    killed(&mut cluster).await.context("killed")?;
    hanging(&cluster).await.context("hanging")?;
    gone_for_good(&mut cluster).await.context("gone for good")?;
    clock_ahead(&mut cluster).await.context("clock ahead")?;
    other_version(&mut cluster).await.context("other version")?;
    copied(&mut cluster).await.context("copied")?;
    // Last: it is remembered for ten minutes.
    flapping(&mut cluster).await.context("flapping")?;
    cluster.finish(&["is this a copy of its disk"]).await
}

async fn killed(cluster: &mut Cluster) -> Result<()> {
    cluster.kill("dn1")?;
    let finding = diagnosis(cluster, "lost-datanode").await?;
    ensure!(finding.what.contains("(dn1) is ") && finding.what.contains("no heartbeat for"), "{}", finding.what);
    ensure!(finding.way_out.starts_with("start it again"), "{}", finding.way_out);
    cluster.spawn("dn1")?;
    well(cluster).await
}

async fn hanging(cluster: &Cluster) -> Result<()> {
    cluster.pause("dn1")?;
    let finding = diagnosis(cluster, "lost-datanode").await?;
    ensure!(finding.what.contains("(dn1) is ") && finding.what.contains("no heartbeat for"), "{}", finding.what);
    cluster.resume("dn1")?;
    well(cluster).await
}

async fn gone_for_good(cluster: &mut Cluster) -> Result<()> {
    cluster.kill("dn5")?;
    let finding = diagnosis(cluster, "lost-datanode").await?;
    let node = finding.commands[0].rsplit(' ').next().context("a number")?.to_owned();
    for command in finding.by_the_book("Lost datanode", &[("NODE", &node)])? {
        cluster.shell(&command)?;
    }
    ensure!(!cluster.ashlar(&["admin", "report"])?.contains("dn5"));
    well(cluster).await
}

async fn clock_ahead(cluster: &mut Cluster) -> Result<()> {
    cluster.stop("dn3").await?;
    let library = clock_library(&cluster.root())?;
    cluster.spawn_with("dn3", binary(), &[("LD_PRELOAD", library)])?;
    let finding = diagnosis(cluster, "clock-skew").await?;
    ensure!(finding.what.contains("(dn3)") && finding.what.contains("ahead of the others"), "{}", finding.what);
    cluster.stop("dn3").await?;
    cluster.spawn("dn3")?;
    well(cluster).await
}

/// A library that puts the clock of a process an hour ahead.
pub(crate) fn clock_library(dir: &Path) -> Result<String> {
    let clock = ShiftedClock::build(dir)?;
    clock.set_ahead(Duration::from_secs(3600))?;
    Ok(clock.library)
}

async fn other_version(cluster: &mut Cluster) -> Result<()> {
    // The same program, which says that it is another one.
    let mut program = fs::read(binary())?;
    let said = format!("ashlar-{}", env!("CARGO_PKG_VERSION"));
    let places: Vec<usize> = memchr::memmem::find_iter(&program, &said).collect();
    ensure!(!places.is_empty(), "the program does not hold {said}");
    for place in places {
        program[place + "ashlar-".len()] = b'9';
    }
    let other = cluster.root().join("ashlar-9");
    fs::write(&other, program)?;
    ensure!(Command::new("chmod").arg("+x").arg(&other).status()?.success(), "chmod failed");
    cluster.stop("dn4").await?;
    cluster.spawn_with("dn4", &other, &[])?;
    let finding = diagnosis(cluster, "version-skew").await?;
    ensure!(finding.what.contains("(dn4) runs ashlar-9"), "{}", finding.what);
    ensure!(finding.way_out == "upgrade all nodes to the same version", "{}", finding.way_out);
    cluster.stop("dn4").await?;
    cluster.spawn("dn4")?;
    well(cluster).await
}

async fn copied(cluster: &mut Cluster) -> Result<()> {
    let root = cluster.root();
    let copy = cluster.root().join("copy");
    ensure!(Command::new("cp").arg("-a").arg(root.join("dn2")).arg(&copy).status()?.success(), "cp failed");
    let config = fs::read_to_string(root.join("node-dn2.toml"))?;
    let listens = |line: &&str| !line.starts_with("listen") && !line.starts_with("volumes");
    let settings = config.lines().filter(listens).collect::<Vec<_>>().join("\n");
    let own = "[datanode]\nlisten = \"127.0.0.1:0\"\nvolumes = [\"copy\"]";
    fs::write(root.join("node-dn9.toml"), settings.replace("[datanode]", own))?;
    cluster.spawn("dn9")?;
    let finding = diagnosis(cluster, "copied-datanode").await?;
    ensure!(
        finding.what.contains("has the identity of datanode") && finding.what.contains("(dn2)"),
        "{}",
        finding.what
    );
    until("the copy says why it is refused", async || Ok(cluster.log_of("dn9").contains("is this a copy of its disk")))
        .await?;
    ensure!(finding.way_out.contains("stop that one"), "{}", finding.way_out);
    cluster.stop("dn9").await?;
    well(cluster).await
}

async fn flapping(cluster: &mut Cluster) -> Result<()> {
    for _ in 0..3 {
        cluster.kill("dn1")?;
        cluster.spawn("dn1")?;
    }
    let finding = diagnosis(cluster, "flapping-datanode").await?;
    ensure!(finding.what.contains("(dn1) came back"), "{}", finding.what);
    cluster.until_healthy().await
}
