//! `ashlar bench steady`: repeats some operations for a time. Several of them, under different users, show how a cluster is shared.

use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{Client, CreateOptions, MkdirOptions};
use futures::future::try_join_all;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;
use types::{Name, Path};

use super::load::run_concurrently;
use super::report::{BenchReporter, BenchSample, Measurement, latencies};
use super::testbed::{BenchClusterSize, ScratchDirArgs, Testbed};

/// The content that `put` stores. It exceeds the default inline limit, and so reaches a datanode.
static CONTENT: [u8; 64 << 10] = [7; 64 << 10];
/// The number of files that are created at once for `stat` and `list`.
const CONCURRENT_CREATIONS: u32 = 256;

#[derive(Debug, clap::Args)]
pub(super) struct SteadyArgs {
    /// Operations, which are repeated in turn
    #[arg(required = true)]
    operations: Vec<SteadyOperation>,
    /// Duration of the measurement
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = types::duration::parse)]
    duration: Duration,
    /// Number of connections, each with its own session
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    clients: u32,
    /// Number of concurrent operations, over all clients
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    outstanding: u32,
    /// Pause after each operation
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = types::duration::parse)]
    pause: Duration,
    /// Number of files that `stat` and `list` read
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    files: u64,
    #[command(flatten)]
    pub(super) scratch: ScratchDirArgs,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum SteadyOperation {
    /// Read the attributes of a file
    Stat,
    /// List a whole directory
    List,
    /// Create an empty file
    Create,
    /// Store a file of 64 KiB
    Put,
}

impl SteadyOperation {
    const fn metric(self) -> &'static str {
        match self {
            Self::Stat => "steady.stat",
            Self::List => "steady.list",
            Self::Create => "steady.create",
            Self::Put => "steady.put",
        }
    }
}

/// What each of the concurrent workers does.
#[derive(Debug, Clone)]
struct SteadyPlan {
    operations: Vec<SteadyOperation>,
    /// The directories of the files to read, and of the new entries.
    old: Path,
    new: Path,
    files: u64,
    pause: Duration,
}

fn numbered(directory: &Path, number: u64) -> anyhow::Result<Path> {
    Ok(directory.join(Name::new(number.to_string().as_bytes())?)?)
}

async fn store(client: &Client, path: &Path, content: &'static [u8]) -> anyhow::Result<()> {
    Ok(client.put(path, Bytes::from_static(content), CreateOptions::default()).await.map(drop)?)
}

impl SteadyPlan {
    async fn prepare(&self, clients: &[Client]) -> anyhow::Result<()> {
        for directory in [&self.old, &self.new] {
            clients[0].mkdir(directory, MkdirOptions { parents: true, ..MkdirOptions::default() }).await?;
        }
        let old = self.old.clone();
        let create = move |client: Client, number| {
            let path = numbered(&old, number);
            async move { store(&client, &path?, &[]).await }
        };
        run_concurrently(clients, CONCURRENT_CREATIONS, self.files, create).await.map(drop)
    }

    async fn execute(&self, client: &Client, operation: SteadyOperation, number: u64) -> anyhow::Result<()> {
        match operation {
            SteadyOperation::Stat => drop(client.stat(&numbered(&self.old, number % self.files)?).await?),
            SteadyOperation::List => {
                let mut listing = client.list(&self.old).await?;
                while listing.next_page().await?.is_some() {}
            }
            SteadyOperation::Create => store(client, &numbered(&self.new, number)?, &[]).await?,
            SteadyOperation::Put => store(client, &numbered(&self.new, number)?, &CONTENT).await?,
        }
        Ok(())
    }

    /// Returns the position and the latency of each operation that ends in time. A histogram for each worker would take too much memory.
    async fn work(self, client: Client, worker: u32, end: Instant) -> anyhow::Result<Vec<(usize, Duration)>> {
        let mut times = Vec::new();
        for (number, (position, operation)) in
            (u64::from(worker) << 32..).zip(self.operations.iter().enumerate().cycle())
        {
            let started = Instant::now();
            self.execute(&client, *operation, number).await?;
            if Instant::now() >= end {
                break;
            }
            times.push((position, started.elapsed()));
            if !self.pause.is_zero() {
                tokio::time::sleep(self.pause).await;
            }
        }
        Ok(times)
    }
}

impl SteadyArgs {
    pub(super) const CLUSTER_SIZE: BenchClusterSize = BenchClusterSize { namenodes: 3, datanodes: 3 };

    pub(super) async fn measure(&self, testbed: &Testbed, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let clients = try_join_all((0..self.clients).map(|_| testbed.connect())).await?;
        let (old, new) = (testbed.path("old")?, testbed.path("new")?);
        let plan = SteadyPlan { operations: self.operations.clone(), old, new, files: self.files, pause: self.pause };
        plan.prepare(&clients).await?;
        reporter.note("measuring")?;
        let end = Instant::now().checked_add(self.duration).filter(|_| !self.duration.is_zero());
        let end = end.ok_or_else(|| anyhow::anyhow!("--duration is out of range"))?;
        let workers = (0..self.outstanding).zip(clients.iter().cycle());
        let mut workers =
            JoinSet::from_iter(workers.map(|(worker, client)| plan.clone().work(client.clone(), worker, end)));
        let mut histograms: Vec<Histogram<u64>> = self.operations.iter().map(|_| latencies()).collect();
        while let Some(times) = workers.join_next().await {
            for (position, time) in times?? {
                histograms[position].record(time.as_nanos() as u64)?;
            }
        }
        for (operation, histogram) in self.operations.iter().zip(&histograms) {
            let sample =
                BenchSample { value: histogram.len() as f64 / self.duration.as_secs_f64(), ..Default::default() };
            reporter.print(&Measurement::new(operation.metric(), "ops/s", &[sample.with_latencies(histogram)]))?;
        }
        Ok(try_join_all(clients.iter().map(Client::close)).await.map(drop)?)
    }
}
