//! `bench write`: compares replicated writes of large files with a minimal three-hop pipeline, which also syncs its
//! files for the durable levels.

use bytes::Bytes;
use client::{Client, CreateOptions, Durability};
use futures::future::try_join_all;
use types::{ByteSize, Path};

use super::limits::{BaselineBenchmark, BenchTarget, CHAIN3, CHUNK_BYTES, FSYNC3, InterruptFlag};
use super::report::{BenchReporter, BenchSample, Measurement};
use super::testbed::{BenchClusterSize, ScratchDirArgs, Testbed};

#[derive(Debug, clap::Args)]
pub(crate) struct WriteArgs {
    /// Size of each file
    #[arg(long, default_value = "1GiB")]
    size: ByteSize,
    /// Durability level: memory, close or always [default: memory, then close]
    #[arg(long)]
    level: Vec<Durability>,
    /// Number of files written concurrently
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    files: u32,
    /// Number of runs of each measurement; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    #[command(flatten)]
    pub(super) scratch: ScratchDirArgs,
}

impl WriteArgs {
    pub(super) const CLUSTER_SIZE: BenchClusterSize = BenchClusterSize { namenodes: 1, datanodes: 3 };

    pub(super) async fn measure(&self, testbed: &Testbed, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let client = testbed.connect().await?;
        let default = [Durability::Memory, Durability::Close];
        let levels = if self.level.is_empty() { &default[..] } else { &self.level[..] };
        let mut baseline_samples = vec![Vec::new(); levels.len()];
        let mut samples = vec![Vec::new(); levels.len()];
        // Warm up, so that the machine has touched the memory that the files will occupy.
        run_baseline(&CHAIN3, testbed, ByteSize::new(self.total_bytes())).await?;
        // Alternate between each level and its baseline, so that background load affects both equally.
        for _ in 0..self.runs {
            for (index, level) in levels.iter().enumerate() {
                testbed.flush_dirty_pages().await?;
                baseline_samples[index]
                    .push(run_baseline(&baseline_for(*level), testbed, ByteSize::new(self.total_bytes())).await?);
                testbed.flush_dirty_pages().await?;
                samples[index].push(self.run(testbed, &client, *level).await?);
            }
        }
        for (index, level) in levels.iter().enumerate() {
            let baseline = baseline_for(*level).measurement(&baseline_samples[index]);
            reporter.print(&baseline)?;
            reporter.print(&Measurement::new(metric(*level), "MB/s", &samples[index]).with_baseline(&baseline))?;
        }
        Ok(client.close().await?)
    }

    fn total_bytes(&self) -> u64 {
        self.size.get() * u64::from(self.files)
    }

    async fn run(&self, testbed: &Testbed, client: &Client, level: Durability) -> anyhow::Result<BenchSample> {
        let paths: Vec<Path> =
            (0..self.files).map(|file| testbed.path(&format!("write-{file}"))).collect::<Result<_, _>>()?;
        let meter = testbed.meter();
        try_join_all(paths.iter().map(|path| write_file(client.clone(), path.clone(), self.size, level))).await?;
        let cost = meter.stop();
        for path in &paths {
            client.delete(path, false).await?;
        }
        testbed.wait_until_empty(client).await?;
        Ok(BenchSample::from_bytes(self.total_bytes(), cost.seconds, cost.cpu))
    }
}

const fn baseline_for(level: Durability) -> BaselineBenchmark {
    match level {
        Durability::Memory => CHAIN3,
        Durability::Close | Durability::Always => FSYNC3,
    }
}

const fn metric(level: Durability) -> &'static str {
    match level {
        Durability::Memory => "write.memory",
        Durability::Close => "write.close",
        Durability::Always => "write.always",
    }
}

/// Writes a file of `size` bytes in a task of its own.
pub(super) async fn write_file(client: Client, path: Path, size: ByteSize, level: Durability) -> anyhow::Result<()> {
    let write = async move {
        let chunk = Bytes::from_iter((0..CHUNK_BYTES).map(|index| (index / 7) as u8));
        // The full blocks of a visible file are synced at every level.
        let atomic = level == Durability::Memory;
        let options = CreateOptions { parents: true, atomic, durability: Some(level), ..CreateOptions::default() };
        let mut writer = client.create(&path, options).await?;
        let mut remaining = size.get();
        while remaining > 0 {
            let length = remaining.min(CHUNK_BYTES as u64);
            writer.write(chunk.slice(..length as usize)).await?;
            remaining -= length;
        }
        writer.close().await?;
        anyhow::Ok(())
    };
    tokio::spawn(write).await?
}

/// Runs a baseline once, on the disk of the cluster.
pub(super) async fn run_baseline(
    baseline: &BaselineBenchmark,
    testbed: &Testbed,
    bytes: ByteSize,
) -> anyhow::Result<BenchSample> {
    let baseline = *baseline;
    let dir = testbed.local().to_owned();
    tokio::task::spawn_blocking(move || {
        baseline.run_once(&BenchTarget { dir: &dir, bytes, stop: InterruptFlag::default() })
    })
    .await?
}
