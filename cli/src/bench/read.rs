//! `bench read`: measures sequential and small random reads of a large file.
//!
//! Network reads are compared with plain `sendfile`, and short-circuit reads of local replicas with the page cache.

use client::{Client, Durability};
use types::{ByteSize, Path};

use super::limits::{PAGECACHE_READ, SENDFILE};
use super::load::run_concurrently;
use super::report::{BenchReporter, BenchSample, Measurement};
use super::testbed::{BenchClusterSize, ScratchDirArgs, Testbed};
use super::write::{run_baseline, write_file};
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct ReadArgs {
    /// Size of the file
    #[arg(long, default_value = "1GiB")]
    size: ByteSize,
    /// Read this existing file of the cluster instead of a new one
    #[arg(long, value_name = "PATH", conflicts_with = "size", value_parser = remote::argument())]
    file: Option<RemotePath>,
    /// Number of runs of each measurement; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Size of each random read
    #[arg(long, default_value = "4KiB")]
    random: ByteSize,
    /// Number of concurrent random reads
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4096))]
    outstanding: u32,
    /// Number of random reads per run
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    #[command(flatten)]
    pub(super) scratch: ScratchDirArgs,
}

impl ReadArgs {
    pub(super) const CLUSTER_SIZE: BenchClusterSize = BenchClusterSize { namenodes: 1, datanodes: 3 };

    pub(super) async fn measure(&self, testbed: &Testbed, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let remote_client = testbed.connect_to_read(false).await?;
        let local_client = testbed.connect_to_read(true).await?;
        let path = self.prepare(testbed, &remote_client).await?;
        let size = remote_client.stat(&path).await?.length;
        anyhow::ensure!(
            self.random.get() > 0 && self.random <= size,
            "--random must be between 1B and the size of the file"
        );
        let file = (&path, size);

        let [mut sendfile, mut sequential, mut random] = [const { Vec::new() }; 3];
        let [mut pagecache, mut local, mut local_random] = [const { Vec::new() }; 3];
        for _ in 0..self.runs {
            testbed.flush_dirty_pages().await?;
            sendfile.push(run_baseline(&SENDFILE, testbed, size).await?);
            testbed.flush_dirty_pages().await?;
            sequential.push(self.sequential(testbed, &remote_client, file).await?);
            random.push(self.random(testbed, &remote_client, file).await?);
            testbed.flush_dirty_pages().await?;
            pagecache.push(run_baseline(&PAGECACHE_READ, testbed, size).await?);
            testbed.flush_dirty_pages().await?;
            local.push(self.sequential(testbed, &local_client, file).await?);
            local_random.push(self.random(testbed, &local_client, file).await?);
        }
        let limit = SENDFILE.measurement(&sendfile);
        reporter.print(&limit)?;
        reporter.print(&Measurement::new("read.sequential", "MB/s", &sequential).with_baseline(&limit))?;
        reporter.print(&Measurement::new("read.random_4k", "ops/s", &random))?;
        let limit = PAGECACHE_READ.measurement(&pagecache);
        reporter.print(&limit)?;
        reporter.print(&Measurement::new("read.local", "MB/s", &local).with_baseline(&limit))?;
        reporter.print(&Measurement::new("read.local_random_4k", "ops/s", &local_random))?;
        local_client.close().await?;
        Ok(remote_client.close().await?)
    }

    /// Returns the file given by `--file`, or else writes a new one.
    async fn prepare(&self, testbed: &Testbed, client: &Client) -> anyhow::Result<Path> {
        if let Some(file) = &self.file {
            return Ok(file.path.clone());
        }
        let path = testbed.path("read")?;
        write_file(client.clone(), path.clone(), self.size, Durability::Memory).await?;
        Ok(path)
    }

    async fn sequential(
        &self,
        testbed: &Testbed,
        client: &Client,
        (path, size): (&Path, ByteSize),
    ) -> anyhow::Result<BenchSample> {
        let client = client.clone();
        let path = path.clone();
        let meter = testbed.meter();
        let read = tokio::spawn(async move {
            let mut reader = client.open(&path).await?;
            let mut read = 0;
            while let Some(chunk) = reader.next_chunk().await? {
                read += chunk.len() as u64;
            }
            anyhow::Ok(read)
        })
        .await??;
        let cost = meter.stop();
        anyhow::ensure!(read == size.get(), "read {read} bytes, but the file has {}", size.get());
        Ok(BenchSample::from_bytes(read, cost.seconds, cost.cpu))
    }

    async fn random(
        &self,
        testbed: &Testbed,
        client: &Client,
        (path, size): (&Path, ByteSize),
    ) -> anyhow::Result<BenchSample> {
        let reader = std::sync::Arc::new(client.open(path).await?);
        let length = self.random.get();
        let slots = (size.get() - length) / length + 1;
        let meter = testbed.meter();
        let histogram =
            run_concurrently(std::slice::from_ref(client), self.outstanding, self.count, move |_, number| {
                let reader = std::sync::Arc::clone(&reader);
                async move {
                    let offset = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % slots * length;
                    let mut buffer = vec![0; length as usize];
                    let read = reader.read_at(offset, &mut buffer).await?;
                    anyhow::ensure!(read == buffer.len(), "short read at offset {offset}");
                    Ok(())
                }
            })
            .await?;
        let cost = meter.stop();
        Ok(BenchSample::from_ops(self.count, cost.seconds, cost.cpu).with_latencies(&histogram))
    }
}
