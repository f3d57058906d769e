//! `bench repair`: kills a datanode of an idle cluster and measures how fast its replicas are restored.
//!
//! Timing runs from when the leader first detects an under-replicated block until none is left. Each byte is read,
//! written, synced and read back once. The baseline writes and syncs a file of the same size.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use client::{Admin, Client, Durability, Redundancy};
use types::{ByteSize, Path};

use super::limits::{BenchTarget, DISK_WRITE, InterruptFlag};
use super::meta::until_interrupted;
use super::processes::BenchProcesses;
use super::report::{BenchReporter, BenchSample, Measurement};
use super::testbed::{BenchClusterSize, ScratchDirArgs};
use super::write::write_file;

/// One more datanode than replicas, so that every survivor receives copies and each block has exactly one target.
const CLUSTER_SIZE: BenchClusterSize = BenchClusterSize { namenodes: 1, datanodes: 4 };
/// The datanode to kill. The choice is arbitrary, because the replicas of a block are on different hosts.
const VICTIM: &str = "dn2";
/// The interval at which the leader scans for missing replicas.
const SCAN_INTERVAL: &str = "200ms";
/// The time without heartbeats after which a datanode counts as dead. It exceeds any delay caused by load.
const DEAD_AFTER: &str = "5s";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const REPAIR_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub(crate) struct RepairArgs {
    /// Total size of the files, without replication; each of four datanodes holds three quarters of it
    #[arg(long, default_value = "1GiB")]
    size: ByteSize,
    /// Number of files
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=4096))]
    files: u32,
    #[command(flatten)]
    scratch: ScratchDirArgs,
}

impl RepairArgs {
    pub(super) async fn run(&self, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let mut cluster = BenchProcesses::prepare(None, CLUSTER_SIZE, &self.scratch, reporter)?;
        for (name, value) in [
            ("ASHLAR_NAMENODE__SCAN_INTERVAL", SCAN_INTERVAL),
            ("ASHLAR_NAMENODE__SUSPECT_AFTER", DEAD_AFTER),
            ("ASHLAR_NAMENODE__DEAD_AFTER", DEAD_AFTER),
            ("ASHLAR_NAMENODE__REPAIR_AFTER", DEAD_AFTER),
        ] {
            cluster.set(name, value);
        }
        let result = until_interrupted(self.measure(&mut cluster, reporter)).await;
        let stop_result = cluster.stop().await;
        result.and(stop_result)
    }

    async fn measure(&self, cluster: &mut BenchProcesses, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        cluster.start()?;
        cluster.ready().await?;
        let config = cluster.client_config();
        let client = Client::connect(config.clone()).await?;
        let file_size = ByteSize::new(self.size.get() / u64::from(self.files));
        for file in 0..self.files {
            let path = Path::parse(format!("/repair/{file}").as_bytes())?;
            write_file(client.clone(), path, file_size, Durability::Close).await?;
        }
        client.close().await?;
        // Measure the baseline now, with the page cache as the writes left it.
        let dir = cluster.dir().to_owned();
        let bytes = ByteSize::new(self.size.get() * 3 / 4);
        let baseline = tokio::task::spawn_blocking(move || {
            rustix::fs::sync();
            DISK_WRITE.run_once(&BenchTarget { dir: &dir, bytes, stop: InterruptFlag::default() })
        });
        let baseline = DISK_WRITE.measurement(&[baseline.await??]);
        tokio::task::spawn_blocking(rustix::fs::sync).await?;

        let admin = Admin::unconnected(&config);
        let report = admin.report().await?;
        let victim = report
            .iter()
            .find(|datanode| datanode.host == VICTIM)
            .context("the datanode to be killed has not registered")?;
        let lost_bytes: u64 = victim.storages.iter().map(|storage| storage.used.get()).sum();
        let replicas: u64 = victim.storages.iter().map(|storage| storage.replicas).sum();
        ensure!(lost_bytes > 0, "the datanode to be killed has no replicas; increase --size");
        cluster.kill(VICTIM)?;
        wait_until(&admin, "the lost replicas are detected", |counts| counts.under_replicated > 0).await?;
        let meter = cluster.meter();
        wait_until(&admin, "all replicas are restored", |counts| counts.under_replicated == 0).await?;
        let cost = meter.stop();
        cluster.check()?;
        let sample = BenchSample::from_bytes(lost_bytes, cost.seconds, cost.cpu)
            .with_extra("bytes", lost_bytes as f64)
            .with_extra("replicas", replicas as f64)
            .with_extra("seconds", cost.seconds);
        reporter.print(&baseline)?;
        reporter.print(&Measurement::new("repair.node", "MB/s", &[sample]).with_baseline(&baseline))
    }
}

/// Waits until the leader's latest block counts satisfy `condition`.
async fn wait_until(admin: &Admin, description: &str, condition: impl Fn(&Redundancy) -> bool) -> anyhow::Result<()> {
    let deadline = Instant::now() + REPAIR_TIMEOUT;
    loop {
        let members = admin.status().await;
        let leader =
            members.into_iter().filter_map(|(_, status)| status.ok()).find(|member| member.leader == Some(member.node));
        if leader.and_then(|leader| leader.redundancy).is_some_and(|counts| condition(&counts)) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "timed out after {REPAIR_TIMEOUT:?} waiting until {description}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
