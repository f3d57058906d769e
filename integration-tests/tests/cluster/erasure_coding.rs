//! Erasure coding in ordinary operation: conversion, degraded reads, rebuilds, drains, deletion and media.

use anyhow::{Context, Result, ensure};
use client::CreateOptions;
use integration_tests::{
    ClusterOptions, Pattern, SmallDisks, TestCluster, check_content, http, no_disks_here, skipped, until,
};
use types::{ByteSize, Path};

pub(crate) const BLOCK: usize = 1 << 20;

/// Returns the options of a cluster that codes and rebuilds within seconds.
pub(crate) fn options(datanodes: usize) -> ClusterOptions {
    ClusterOptions { namenodes: 1, datanodes, superuser: true, ..ClusterOptions::default() }
        .fast_repair()
        .with("ASHLAR_NAMENODE__CODING_INTERVAL", "300ms")
        .with("ASHLAR_NAMENODE__REBUILD_DELAY", "0s")
        .with("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB")
}

pub(crate) fn path(file: u64) -> Path {
    Path::parse(format!("/f{file}").as_bytes()).expect("a valid path")
}

/// Files `/f0`, `/f1` and so on, of one length.
#[derive(Debug, Clone)]
pub(crate) struct NumberedFiles {
    pub(crate) numbers: std::ops::Range<u64>,
    pub(crate) length: usize,
}

impl NumberedFiles {
    pub(crate) async fn write(cluster: &TestCluster, count: u64, length: usize) -> Result<Self> {
        let client = cluster.client().await?;
        for file in 0..count {
            let options = CreateOptions { block_size: Some(ByteSize::new(BLOCK as u64)), ..CreateOptions::default() };
            client.put(&path(file), Pattern(file).bytes(0, length), options).await?;
        }
        client.close().await?;
        Ok(Self { numbers: 0..count, length })
    }

    pub(crate) async fn check(&self, cluster: &TestCluster) -> Result<()> {
        let client = cluster.client().await?;
        for file in self.numbers.clone() {
            check_content(&mut client.open(&path(file)).await?, Pattern(file), self.length as u64).await?;
        }
        Ok(client.close().await?)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.numbers.clone().count() as u64 * self.length as u64
    }
}

/// The metrics of the leader at one moment.
pub(crate) struct ScrapedMetrics(String);

impl ScrapedMetrics {
    pub(crate) async fn scrape(cluster: &TestCluster) -> Result<Self> {
        let address = cluster.web_address(&cluster.leader().await?)?;
        Ok(Self(http::get(address, "/metrics", &[]).await?.text()))
    }

    pub(crate) fn get(&self, series: &str) -> u64 {
        let value = self
            .0
            .lines()
            .find_map(|line| line.strip_prefix("ashlar_namenode_")?.strip_prefix(series)?.strip_prefix(' '));
        value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no {series} in {}", self.0))
    }

    pub(crate) fn bytes(&self, kind: &str) -> u64 {
        self.get(&format!("stripe_bytes{{kind=\"{kind}\"}}"))
    }

    /// Returns whether all stripes are complete, and have no other replicas and no dead members.
    pub(crate) fn is_settled(&self) -> bool {
        let pending =
            ["stripes_degraded", "stripes_retiring", "corrupt_replicas", "under_replicated_blocks", "misplaced_bytes"];
        pending.iter().all(|series| self.get(series) == 0) && self.bytes("surplus") + self.bytes("dead") == 0
    }
}

/// Sets the stage of the default storage class.
pub(crate) fn set_standard_class(cluster: &TestCluster, stage: &str) -> Result<()> {
    cluster.ashlar(&["admin", "class", "set", "STANDARD", stage]).map(drop)
}

pub(crate) async fn until_metrics(
    cluster: &TestCluster,
    description: &str,
    condition: impl Fn(&ScrapedMetrics) -> bool,
) -> Result<()> {
    let result = until(description, async || Ok(condition(&ScrapedMetrics::scrape(cluster).await?))).await;
    result.with_context(|| String::from_utf8_lossy(&cluster.ashlar_raw(&["admin", "status"]).stdout).into_owned())
}

/// Waits until three quarters of the files are in settled stripes. The last blocks may not fill one.
pub(crate) async fn until_coded(cluster: &TestCluster, files: &NumberedFiles) -> Result<()> {
    let is_coded = |metrics: &ScrapedMetrics| {
        metrics.is_settled()
            && 4 * metrics.bytes("live") >= 3 * files.bytes()
            && metrics.get("coding_waiting_bytes{reason=\"queued\"}") == 0
    };
    until_metrics(cluster, "the files are coded", is_coded).await
}

/// Writes files of one block, codes them, and waits until the datanodes have deleted the other replicas.
pub(crate) async fn write_coded(cluster: &TestCluster, count: u64, stage: &str) -> Result<NumberedFiles> {
    let files = NumberedFiles::write(cluster, count, BLOCK).await?;
    set_standard_class(cluster, stage)?;
    until_coded(cluster, &files).await?;
    cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    Ok(files)
}

fn replica_count(cluster: &TestCluster, datanodes: usize) -> Result<usize> {
    (1..=datanodes).map(|node| Ok(cluster.replicas(&format!("dn{node}"))?.len())).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn coded_files_take_less_space_and_survive_two_dead_hosts() -> Result<()> {
    let mut cluster = TestCluster::start(options(6).with("ASHLAR_NAMENODE__REPAIR_AFTER", "1h")).await?;
    let files = NumberedFiles::write(&cluster, 8, 3 * BLOCK + 70_001).await?;
    let mut cached = cluster.client().await?.open(&path(0)).await?;
    set_standard_class(&cluster, "any:4+2")?;
    until_coded(&cluster, &files).await?;
    let metrics = ScrapedMetrics::scrape(&cluster).await?;
    ensure!(100 * metrics.bytes("parity") <= 54 * metrics.bytes("live"));
    until("the surplus replicas are deleted", async || Ok(replica_count(&cluster, 6)? <= 64)).await?;

    cluster.kill("dn1")?;
    cluster.kill("dn2")?;
    files.check(&cluster).await?;
    check_content(&mut cached, Pattern(0), files.length as u64)
        .await
        .context("with a block map from before the conversion")?;
    until_metrics(&cluster, "the stripes have no margin", |metrics| metrics.get("stripes{margin=\"0\"}") > 0).await?;
    ensure!(ScrapedMetrics::scrape(&cluster).await?.get("missing_blocks") == 0);
    ensure!(!cluster.ashlar_raw(&["admin", "status"]).status.success(), "the cluster must be unhealthy");
    ensure!(!cluster.ashlar_raw(&["admin", "ok-to-stop", "dn3"]).status.success(), "a third host must not stop");
    files.check(&cluster).await?;

    cluster.kill("dn3")?;
    until_metrics(&cluster, "the loss is reported", |metrics| metrics.get("missing_blocks") > 0).await?;
    ["dn1", "dn2", "dn3"].into_iter().try_for_each(|name| cluster.spawn(name))?;
    until_coded(&cluster, &files).await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_columns_are_rebuilt_on_spare_hosts() -> Result<()> {
    let mut cluster = TestCluster::start(options(6)).await?;
    let files = NumberedFiles::write(&cluster, 60, 64 << 10).await?;
    set_standard_class(&cluster, "any:2+2")?;
    until_coded(&cluster, &files).await?;
    cluster.kill("dn1")?;
    cluster.kill("dn2")?;
    until_metrics(&cluster, "both hosts are dead", |metrics| metrics.get("datanodes{state=\"dead\"}") == 2).await?;
    until("everything is rebuilt", async || Ok(cluster.passes_fsck())).await?;
    until_coded(&cluster, &files).await?;

    // The files are now only readable through rebuilt data and rebuilt parity.
    cluster.kill("dn3")?;
    cluster.kill("dn4")?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_moves_columns_and_then_narrows_stripes() -> Result<()> {
    let mut cluster = TestCluster::start(options(6)).await?;
    let files = NumberedFiles::write(&cluster, 6, 3 * BLOCK).await?;
    set_standard_class(&cluster, "any:3+2")?;
    until_coded(&cluster, &files).await?;
    for name in ["dn6", "dn5"] {
        cluster.ashlar(&["admin", "decommission", "--yes", name])?;
        cluster.kill(name)?;
    }
    let is_narrow = |metrics: &ScrapedMetrics| metrics.is_settled() && metrics.bytes("parity") >= files.bytes() * 3 / 4;
    until_metrics(&cluster, "the files are in 2+2 stripes", is_narrow).await?;
    cluster.kill("dn1")?;
    cluster.kill("dn2")?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_and_class_change_retire_stripes() -> Result<()> {
    // Any dead member retires its stripe: the deleted files may be a small part of one.
    let options =
        options(4).with("ASHLAR_NAMENODE__TRASH_EXPIRY", "0s").with("ASHLAR_NAMENODE__STRIPE_DEAD_SHARE", "1");
    let cluster = TestCluster::start(options).await?;
    let files = NumberedFiles::write(&cluster, 16, BLOCK).await?;
    set_standard_class(&cluster, "any:2+2")?;
    until_coded(&cluster, &files).await?;
    for file in 0..8 {
        cluster.ashlar(&["fs", "rm", &format!("/f{file}")])?;
    }
    let files = NumberedFiles { numbers: 8..16, ..files };
    until_metrics(&cluster, "the dead members are gone", |metrics| metrics.bytes("live") <= files.bytes()).await?;
    until_coded(&cluster, &files).await?;
    files.check(&cluster).await?;
    let scrubbed = cluster.ashlar(&["admin", "scrub", "--stripes"])?;
    ensure!(scrubbed.contains("with correct parity, 0 with wrong parity") && !scrubbed.starts_with("0B"), "{scrubbed}");

    set_standard_class(&cluster, "any")?;
    until_metrics(&cluster, "no stripe is left", |metrics| metrics.bytes("parity") == 0).await?;
    until("each block has three replicas, and nothing else is stored", async || Ok(replica_count(&cluster, 4)? == 24))
        .await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reclaim_replaces_a_stripe_directly() -> Result<()> {
    let mut cluster = TestCluster::start(options(4).with("ASHLAR_NAMENODE__STRIPE_DEAD_SHARE", "100")).await?;
    let files = NumberedFiles::write(&cluster, 16, BLOCK).await?;
    set_standard_class(&cluster, "any:2+2")?;
    until_coded(&cluster, &files).await?;
    cluster.ashlar(&["fs", "rm", "--skip-trash", "--yes", "/f0", "/f1", "/f2", "/f3"])?;
    until_metrics(&cluster, "the members are dead", |metrics| metrics.bytes("dead") == 4 * BLOCK as u64).await?;
    cluster.ashlar(&["admin", "reclaim", "--yes"])?;
    let files = NumberedFiles { numbers: 4..16, ..files };
    until_coded(&cluster, &files).await?;
    let is_replacement = |line: &str| line.contains("stripe committed") && !line.contains("\"replaces\":0");
    ensure!(cluster.log_of("nn1").lines().any(is_replacement), "the stripe was dissolved into replicas");
    cluster.kill("dn1")?;
    cluster.kill("dn2")?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_and_stripes_move_to_the_medium_of_their_class() -> Result<()> {
    let mut cluster = TestCluster::start(options(4)).await?;
    let files = NumberedFiles::write(&cluster, 8, BLOCK).await?;
    set_standard_class(&cluster, "archive:2+2")?;
    let is_waiting =
        |metrics: &ScrapedMetrics| metrics.get("coding_waiting_bytes{reason=\"too_few_hosts\"}") == files.bytes();
    until_metrics(&cluster, "the blocks wait for the medium", is_waiting).await?;
    let doctor = String::from_utf8(cluster.ashlar_raw(&["admin", "doctor"]).stdout)?;
    ensure!(doctor.contains("STANDARD"), "{doctor}");

    let archive = tempfile::tempdir()?;
    for name in ["dn1", "dn2", "dn3", "dn4"] {
        let volume = archive.path().join(name);
        let config = cluster.config(name);
        std::fs::create_dir(&volume)?;
        cluster.shell(&format!("ashlar datanode -c {} format {}", config.display(), volume.display()))?;
        let volumes = format!("volumes = [{{ path = \"{}\", medium = \"archive\" }}, ", volume.display());
        std::fs::write(&config, std::fs::read_to_string(&config)?.replace("volumes = [", &volumes))?;
        cluster.stop(name).await?;
        cluster.spawn(name)?;
    }
    until_coded(&cluster, &files).await?;
    until("the first volumes are empty", async || Ok(replica_count(&cluster, 4)? == 0)).await?;
    files.check(&cluster).await?;

    set_standard_class(&cluster, "hdd:2+2")?;
    // Expect all members, and the parity of at least one stripe.
    until("the columns have moved back", async || Ok(replica_count(&cluster, 4)? >= 8 + 2)).await?;
    until_coded(&cluster, &files).await?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn balance_moves_columns_to_an_empty_host() -> Result<()> {
    if skipped("balance_moves_columns_to_an_empty_host", &[no_disks_here()]) {
        return Ok(());
    }
    let mut cluster = TestCluster::start(options(5).with("ASHLAR_DATANODE__RESERVE", "4MiB")).await?;
    let disks = SmallDisks::mount_for(&mut cluster, &["dn1", "dn2", "dn3", "dn4", "dn5"], "64m").await?;
    cluster.stop("dn5").await?;
    set_standard_class(&cluster, "any:2+2")?;
    let mut files = NumberedFiles { numbers: 0..0, length: BLOCK };
    let client = cluster.client().await?;
    // Each column is one block. A source keeps less than that above its share, so the new host ends within 7% of the mean.
    while files.numbers.end < 24 {
        for file in files.numbers.end..files.numbers.end + 2 {
            client.put(&path(file), Pattern(file).bytes(0, BLOCK), CreateOptions::default()).await?;
        }
        files.numbers.end += 2;
        until_metrics(&cluster, "the batch is coded", |metrics| metrics.bytes("live") == files.bytes()).await?;
    }
    until_coded(&cluster, &files).await?;
    cluster.spawn("dn5")?;
    cluster.until_healthy().await?;
    cluster.ashlar(&["admin", "balance", "--threshold", "8%"])?;
    ensure!(!cluster.replicas("dn5")?.is_empty());
    until_coded(&cluster, &files).await?;
    cluster.kill("dn1")?;
    cluster.kill("dn2")?;
    files.check(&cluster).await?;
    cluster.finish(&[]).await?;
    drop(disks);
    Ok(())
}
