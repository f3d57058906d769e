//! `bench meta`: measures concurrent, durable namespace operations.
//!
//! `meta.create` creates an empty file with one command; `meta.create_close` opens and closes one, which takes two. The
//! files are spread over [`DIRECTORIES`] directories. `--populate`, `--failover` and `--start` each run only their own
//! measurement.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use client::{Client, CreateOptions, MkdirOptions};
use types::{ByteSize, Name, Path};

use super::cost::CostMeter;
use super::limits::Interrupted;
use super::load::run_concurrently;
use super::populate::PopulatePlan;
use super::processes::BenchProcesses;
use super::report::{BenchReporter, BenchSample, Measurement};
use super::testbed::{BenchClusterSize, ScratchDirArgs, Testbed, leader_log_statistics};
use super::{failover, start};

const DIRECTORIES: u64 = 16;
const SMALL_FILE: ByteSize = ByteSize::kib(4);
/// The number of stats per file. Reads are cheaper than changes, so more of them are run.
const STATS_PER_FILE: u64 = 5;
const LISTS_PER_DIRECTORY: u64 = 16;

#[derive(Debug, clap::Args)]
pub(crate) struct MetaArgs {
    /// Number of namenodes in the temporary cluster, if no cluster is given
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=5))]
    members: u32,
    /// Number of connections, each with its own session
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    clients: u32,
    /// Number of concurrent operations, over all clients
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=65536))]
    outstanding: u32,
    /// Number of files to create per run
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(16..))]
    count: u64,
    /// Number of runs of each measurement; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Fill /populated up to this many small files, and keep them
    #[arg(long, value_name = "FILES", value_parser = clap::value_parser!(u64).range(1..))]
    populate: Option<u64>,
    /// Files per directory for --populate
    #[arg(long, value_name = "FILES", default_value_t = 1000, requires = "populate",
        value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    files_per_directory: u64,
    /// File size for --populate, at most the inline limit of the cluster
    #[arg(long, default_value = "0B", requires = "populate")]
    size: ByteSize,
    /// Measure only the pause for clients when the leader is killed and when it transfers leadership
    #[arg(long, conflicts_with = "populate")]
    failover: bool,
    /// Number of kills and leadership transfers to measure; 0 skips them
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(..=10_000))]
    kills: u32,
    /// Measure only the time from the restart of the killed cluster in --cluster-dir to its first read
    #[arg(long, requires = "cluster_dir", conflicts_with_all = ["populate", "failover"])]
    start: bool,
    /// Cluster directory for --populate, --failover and --start, as for `ashlar quickstart`; created if missing, and kept
    #[arg(long, value_name = "DIR")]
    cluster_dir: Option<PathBuf>,
    #[command(flatten)]
    scratch: ScratchDirArgs,
}

/// The phases of a run, in order. Later phases use the files of earlier ones.
#[derive(Debug, Clone, Copy)]
enum MetaPhase {
    Create,
    Stat,
    List,
    Rename,
    Delete,
    SmallFile,
    DeleteSmall,
    CreateClose,
    DeleteClosed,
}

impl MetaPhase {
    const ALL: [Self; 9] = [
        Self::Create,
        Self::Stat,
        Self::List,
        Self::Rename,
        Self::Delete,
        Self::SmallFile,
        Self::DeleteSmall,
        Self::CreateClose,
        Self::DeleteClosed,
    ];

    /// Returns the name of the metric, or `None` for a cleanup phase.
    const fn metric(self) -> Option<&'static str> {
        match self {
            Self::Create => Some("meta.create"),
            Self::Stat => Some("meta.stat"),
            Self::List => Some("meta.list"),
            Self::Rename => Some("meta.rename"),
            Self::Delete => Some("meta.delete"),
            Self::SmallFile => Some("meta.small_file"),
            Self::CreateClose => Some("meta.create_close"),
            Self::DeleteSmall | Self::DeleteClosed => None,
        }
    }

    const fn unit(self) -> &'static str {
        if matches!(self, Self::List) { "entries/s" } else { "ops/s" }
    }

    const fn is_read(self) -> bool {
        matches!(self, Self::Stat | Self::List)
    }
}

impl MetaArgs {
    fn cluster_size(&self) -> BenchClusterSize {
        BenchClusterSize { namenodes: self.members as usize, datanodes: 1 }
    }

    pub(super) async fn run(
        &self,
        cluster_config: Option<client::Config>,
        reporter: &mut BenchReporter,
    ) -> anyhow::Result<()> {
        let has_cluster_dir = self.cluster_dir.is_some();
        anyhow::ensure!(
            !has_cluster_dir || self.populate.is_some() || self.failover || self.start,
            "--cluster-dir requires --populate, --failover or --start"
        );
        anyhow::ensure!(
            cluster_config.is_none() || !(has_cluster_dir || self.failover),
            "this benchmark kills servers and needs its own cluster; remove --cluster and --config"
        );
        match (self.populate, cluster_config) {
            (Some(files), Some(config)) => {
                return until_interrupted(self.populate(
                    files,
                    &config,
                    CostMeter::start_with_local_servers(),
                    reporter,
                ))
                .await;
            }
            (Some(_), None) => {
                anyhow::ensure!(has_cluster_dir, "no cluster is specified; use --config, --cluster or --cluster-dir");
            }
            (None, cluster_config) if !self.failover && !self.start => {
                let kills = if cluster_config.is_none() && self.members >= 3 { self.kills } else { 0 };
                let testbed = Testbed::start(cluster_config, self.cluster_size(), &self.scratch, reporter).await?;
                testbed.run_and_clean_up(async |testbed| self.measure(testbed, reporter).await).await?;
                if kills == 0 {
                    return Ok(());
                }
            }
            (None, _) => {}
        }
        self.with_processes(reporter).await
    }

    /// Runs the measurements that need each server in a separate process.
    async fn with_processes(&self, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let dir = self.cluster_dir.as_deref();
        let mut cluster = BenchProcesses::prepare(dir, self.cluster_size(), &self.scratch, reporter)?;
        let result = until_interrupted(self.measure_processes(&mut cluster, reporter)).await;
        let stop_result = cluster.stop().await;
        result.and(stop_result)
    }

    async fn measure_processes(
        &self,
        cluster: &mut BenchProcesses,
        reporter: &mut BenchReporter,
    ) -> anyhow::Result<()> {
        if let Some(files) = self.populate {
            cluster.start()?;
            cluster.ready().await?;
            let meter = cluster.meter();
            self.populate(files, &cluster.client_config(), meter, reporter).await?;
            return cluster.check();
        }
        match &self.cluster_dir {
            Some(dir) if self.start => start::measure(cluster, dir, self.runs, reporter).await,
            Some(_) | None => failover::measure(cluster, self.kills, reporter).await,
        }
    }

    async fn populate(
        &self,
        files: u64,
        config: &client::Config,
        meter: CostMeter,
        reporter: &mut BenchReporter,
    ) -> anyhow::Result<()> {
        let clients = self.connect(async || Ok(Client::connect(config.clone()).await?)).await?;
        let plan = PopulatePlan {
            files,
            per_directory: self.files_per_directory,
            size: self.size,
            outstanding: self.outstanding,
        };
        let measurement = plan.measure(&clients, meter).await?;
        reporter.print(&measurement)?;
        close(clients).await
    }

    async fn connect(&self, connect: impl AsyncFn() -> anyhow::Result<Client>) -> anyhow::Result<Vec<Client>> {
        let mut clients = Vec::new();
        for _ in 0..self.clients {
            clients.push(connect().await?);
        }
        Ok(clients)
    }

    async fn measure(&self, testbed: &Testbed, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let clients = self.connect(|| testbed.connect()).await?;
        for index in 0..DIRECTORIES {
            let options = MkdirOptions { parents: true, ..MkdirOptions::default() };
            clients[0].mkdir(&directory_path(testbed.base(), index)?, options).await?;
        }
        let mut samples = vec![Vec::new(); MetaPhase::ALL.len()];
        for _ in 0..self.runs {
            for (phase, samples) in MetaPhase::ALL.into_iter().zip(&mut samples) {
                samples.push(self.run_phase(testbed, &clients, phase).await?);
            }
        }
        for (phase, samples) in MetaPhase::ALL.into_iter().zip(&samples) {
            if let Some(metric) = phase.metric() {
                reporter.print(&Measurement::new(metric, phase.unit(), samples))?;
            }
        }
        close(clients).await
    }

    async fn run_phase(&self, testbed: &Testbed, clients: &[Client], phase: MetaPhase) -> anyhow::Result<BenchSample> {
        let listed_entries = Arc::new(AtomicU64::new(0));
        let count = match phase {
            MetaPhase::Stat => self.count * STATS_PER_FILE,
            MetaPhase::List => DIRECTORIES * LISTS_PER_DIRECTORY,
            _ => self.count,
        };
        let files = self.count;
        let before = leader_log_statistics(&clients[0]).await;
        let meter = testbed.meter();
        let histogram = run_concurrently(clients, self.outstanding, count, {
            let base = testbed.base().clone();
            let listed_entries = Arc::clone(&listed_entries);
            move |client, index| {
                let base = base.clone();
                let listed_entries = Arc::clone(&listed_entries);
                async move { run_operation(&client, &base, phase, index, files, &listed_entries).await }
            }
        })
        .await?;
        let cost = meter.stop();
        let after = leader_log_statistics(&clients[0]).await;

        let op_count = if matches!(phase, MetaPhase::List) { listed_entries.load(Ordering::Relaxed) } else { count };
        let mut sample = BenchSample::from_ops(op_count, cost.seconds, cost.cpu).with_latencies(&histogram);
        if let (false, Some(before), Some(after)) = (phase.is_read(), before, after) {
            // The counters restart if the leader changes, in which case nothing is reported.
            let syncs = after.syncs.saturating_sub(before.syncs) as f64;
            let commands = after.commands.saturating_sub(before.commands) as f64;
            if syncs > 0.0 {
                sample = sample
                    .with_extra("fsyncs_per_s", syncs / cost.seconds)
                    .with_extra("commands_per_sync", commands / syncs);
            }
        }
        Ok(sample)
    }
}

/// Runs `work`, and cancels it on Ctrl-C.
pub(super) async fn until_interrupted(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::select! {
        result = work => result,
        _ = tokio::signal::ctrl_c() => Err(Interrupted.into()),
    }
}

async fn close(clients: Vec<Client>) -> anyhow::Result<()> {
    for client in clients {
        client.close().await?;
    }
    Ok(())
}

async fn run_operation(
    client: &Client,
    base: &Path,
    phase: MetaPhase,
    index: u64,
    files: u64,
    listed_entries: &AtomicU64,
) -> anyhow::Result<()> {
    match phase {
        MetaPhase::Create => {
            client.put(&file_path(base, "f", index)?, Bytes::new(), CreateOptions::default()).await?;
        }
        MetaPhase::Stat => {
            client.stat(&file_path(base, "f", scatter_index(index, files))?).await?;
        }
        MetaPhase::List => {
            let mut listing = client.list(&directory_path(base, index)?).await?;
            while let Some(page) = listing.next_page().await? {
                listed_entries.fetch_add(page.len() as u64, Ordering::Relaxed);
            }
        }
        MetaPhase::Rename => client.rename(&file_path(base, "f", index)?, &file_path(base, "r", index)?, false).await?,
        MetaPhase::Delete => client.delete(&file_path(base, "r", index)?, false).await?,
        MetaPhase::SmallFile => {
            const CONTENT: [u8; SMALL_FILE.get() as usize] = [7; SMALL_FILE.get() as usize];
            client.put(&file_path(base, "s", index)?, Bytes::from_static(&CONTENT), CreateOptions::default()).await?;
        }
        MetaPhase::DeleteSmall => client.delete(&file_path(base, "s", index)?, false).await?,
        MetaPhase::CreateClose => {
            client.create(&file_path(base, "c", index)?, CreateOptions::default()).await?.close().await?;
        }
        MetaPhase::DeleteClosed => client.delete(&file_path(base, "c", index)?, false).await?,
    }
    Ok(())
}

fn directory_path(base: &Path, index: u64) -> anyhow::Result<Path> {
    Ok(base.join(Name::new(format!("d{}", index % DIRECTORIES).as_bytes())?)?)
}

fn file_path(base: &Path, kind: &str, index: u64) -> anyhow::Result<Path> {
    Ok(directory_path(base, index)?.join(Name::new(format!("{kind}{index}").as_bytes())?)?)
}

/// Maps consecutive numbers to pseudo-random numbers below `files`, using a Weyl sequence.
fn scatter_index(index: u64, files: u64) -> u64 {
    index.wrapping_mul(0x9e37_79b9_7f4a_7c15) % files
}
