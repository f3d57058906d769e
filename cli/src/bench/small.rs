//! `bench small`: measures whole files that are too large to be stored inline and too small to stream.

use bytes::Bytes;
use client::{Client, CreateOptions};
use types::{ByteSize, Name, Path};

use super::load::run_concurrently;
use super::report::{BenchReporter, BenchSample, Measurement};
use super::testbed::{BenchClusterSize, ScratchDirArgs, Testbed};

#[derive(Debug, clap::Args)]
pub(crate) struct SmallArgs {
    /// Size of each file
    #[arg(long, default_value = "64KiB")]
    size: ByteSize,
    /// Number of files to write and read per run
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Number of concurrent files
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=4096))]
    outstanding: u32,
    /// Number of runs of each measurement; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    #[command(flatten)]
    pub(super) scratch: ScratchDirArgs,
}

impl SmallArgs {
    pub(super) const CLUSTER_SIZE: BenchClusterSize = BenchClusterSize { namenodes: 3, datanodes: 3 };

    pub(super) async fn measure(&self, testbed: &Testbed, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let client = testbed.connect().await?;
        let content = Bytes::from(vec![7; usize::try_from(self.size.get())?]);
        let mut puts = Vec::new();
        let mut gets = Vec::new();
        for run in 0..self.runs {
            let directory = testbed.path(&format!("small-{run}"))?;
            let parent = directory.clone();
            let data = content.clone();
            puts.push(
                self.measure_operation(testbed, &client, move |client, number| {
                    put(client, parent.clone(), number, data.clone())
                })
                .await?,
            );
            let parent = directory.clone();
            let expected = content.len();
            gets.push(
                self.measure_operation(testbed, &client, move |client, number| {
                    get(client, parent.clone(), number, expected)
                })
                .await?,
            );
            client.delete(&directory, true).await?;
        }
        reporter.print(&Measurement::new("small.put", "ops/s", &puts))?;
        reporter.print(&Measurement::new("small.get", "ops/s", &gets))?;
        Ok(client.close().await?)
    }

    async fn measure_operation<F, O>(&self, testbed: &Testbed, client: &Client, op: F) -> anyhow::Result<BenchSample>
    where
        F: Fn(Client, u64) -> O + Clone + Send + 'static,
        O: Future<Output = anyhow::Result<()>> + Send,
    {
        let meter = testbed.meter();
        let histogram = run_concurrently(std::slice::from_ref(client), self.outstanding, self.count, op).await?;
        let cost = meter.stop();
        Ok(BenchSample::from_ops(self.count, cost.seconds, cost.cpu).with_latencies(&histogram))
    }
}

async fn put(client: Client, directory: Path, number: u64, content: Bytes) -> anyhow::Result<()> {
    let options = CreateOptions { parents: true, ..CreateOptions::default() };
    client.put(&file_path(&directory, number)?, content, options).await?;
    Ok(())
}

async fn get(client: Client, directory: Path, number: u64, expected: usize) -> anyhow::Result<()> {
    let mut reader = client.open(&file_path(&directory, number)?).await?;
    let mut received = 0;
    while let Some(chunk) = reader.next_chunk().await? {
        received += chunk.len();
    }
    anyhow::ensure!(received == expected, "file {number} returned {received} of {expected} bytes");
    Ok(())
}

fn file_path(directory: &Path, number: u64) -> anyhow::Result<Path> {
    Ok(directory.join(Name::new(number.to_string().as_bytes())?)?)
}
