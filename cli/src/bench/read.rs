//! `bench read`: a large file from end to end and small pieces of it at random, over the network against a bare `sendfile`, and
//! from the files of replicas on this machine against reading the page cache.

use client::{Client, Durability};
use types::{ByteSize, Path};

use super::limits::{PAGECACHE_READ, SENDFILE};
use super::load::drive;
use super::report::{Measurement, Reporter, Sample};
use super::testbed::{Place, Shape, Testbed};
use super::write::{bare, write_file};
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
    pub(super) place: Place,
}

impl ReadArgs {
    pub(super) const SHAPE: Shape = Shape { namenodes: 1, datanodes: 3 };

    pub(super) async fn measure(&self, testbed: &Testbed, reporter: &mut Reporter) -> anyhow::Result<()> {
        let far = testbed.connect_to_read(false).await?;
        let near = testbed.connect_to_read(true).await?;
        let path = self.prepare(testbed, &far).await?;
        let size = far.stat(&path).await?.length;
        anyhow::ensure!(
            self.random.get() > 0 && self.random <= size,
            "--random must be between 1B and the size of the file"
        );
        let file = (&path, size);

        let [mut sendfile, mut sequential, mut random] = [const { Vec::new() }; 3];
        let [mut pagecache, mut local, mut local_random] = [const { Vec::new() }; 3];
        for _ in 0..self.runs {
            testbed.settle().await?;
            sendfile.push(bare(&SENDFILE, testbed, size).await?);
            testbed.settle().await?;
            sequential.push(self.sequential(testbed, &far, file).await?);
            random.push(self.random(testbed, &far, file).await?);
            testbed.settle().await?;
            pagecache.push(bare(&PAGECACHE_READ, testbed, size).await?);
            testbed.settle().await?;
            local.push(self.sequential(testbed, &near, file).await?);
            local_random.push(self.random(testbed, &near, file).await?);
        }
        let limit = SENDFILE.measurement(&sendfile);
        reporter.print(&limit)?;
        reporter.print(&Measurement::new("read.sequential", "MB/s", &sequential).against(&limit))?;
        reporter.print(&Measurement::new("read.random_4k", "ops/s", &random))?;
        let limit = PAGECACHE_READ.measurement(&pagecache);
        reporter.print(&limit)?;
        reporter.print(&Measurement::new("read.local", "MB/s", &local).against(&limit))?;
        reporter.print(&Measurement::new("read.local_random_4k", "ops/s", &local_random))?;
        near.close().await?;
        Ok(far.close().await?)
    }

    /// Returns the file to read, which it writes unless the user has named one.
    async fn prepare(&self, testbed: &Testbed, client: &Client) -> anyhow::Result<Path> {
        if let Some(file) = &self.file {
            return Ok(file.path.clone());
        }
        let path = testbed.place("read")?;
        write_file(client.clone(), path.clone(), self.size, Durability::Memory).await?;
        Ok(path)
    }

    async fn sequential(
        &self,
        testbed: &Testbed,
        client: &Client,
        (path, size): (&Path, ByteSize),
    ) -> anyhow::Result<Sample> {
        let reading = client.clone();
        let path = path.clone();
        let meter = testbed.meter();
        let read = tokio::spawn(async move {
            let mut reader = reading.open(&path).await?;
            let mut read = 0;
            while let Some(chunk) = reader.next_chunk().await? {
                read += chunk.len() as u64;
            }
            anyhow::Ok(read)
        })
        .await??;
        let cost = meter.stop();
        anyhow::ensure!(read == size.get(), "{read} bytes were read of a file of {}", size.get());
        Ok(Sample::of_bytes(read, cost.seconds, cost.cpu))
    }

    async fn random(
        &self,
        testbed: &Testbed,
        client: &Client,
        (path, size): (&Path, ByteSize),
    ) -> anyhow::Result<Sample> {
        let reader = std::sync::Arc::new(client.open(path).await?);
        let length = self.random.get();
        let places = (size.get() - length) / length + 1;
        let meter = testbed.meter();
        let histogram = drive(std::slice::from_ref(client), self.outstanding, self.count, move |_, number| {
            let reader = std::sync::Arc::clone(&reader);
            async move {
                let offset = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % places * length;
                let mut buffer = vec![0; length as usize];
                let got = reader.read_at(offset, &mut buffer).await?;
                anyhow::ensure!(got == buffer.len(), "short read at offset {offset}");
                Ok(())
            }
        })
        .await?;
        let cost = meter.stop();
        Ok(Sample::of_ops(self.count, cost.seconds, cost.cpu).with_latencies(&histogram))
    }
}
