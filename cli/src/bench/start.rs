//! `meta.start`: measures the time from restarting a killed cluster to its first successful read.

use std::path::Path as FilePath;
use std::time::Instant;

use anyhow::ensure;
use client::Client;
use types::Path;

use super::processes::BenchProcesses;
use super::report::{BenchReporter, BenchSample, Measurement};

/// Starts the cluster `runs` times, killing all servers after each run.
pub(super) async fn measure(
    cluster: &mut BenchProcesses,
    dir: &FilePath,
    runs: u32,
    reporter: &mut BenchReporter,
) -> anyhow::Result<()> {
    let root = Path::parse(b"/")?;
    let mut samples = Vec::new();
    for _ in 0..runs {
        let started = Instant::now();
        cluster.start()?;
        let client = Client::connect(cluster.client_config()).await?;
        let usage = client.stat(&root).await?.usage.unwrap_or_default();
        let seconds = started.elapsed().as_secs_f64();
        ensure!(usage.entries > 0, "{} has no files; create some with --populate N", dir.display());
        let mut sample =
            BenchSample { value: seconds, ..BenchSample::default() }.with_extra("files", usage.files as f64);
        if let Some(memory) = cluster.namenode_memory_mib() {
            sample = sample.with_extra("namenode_mib", memory);
        }
        samples.push(sample);
        client.close().await?;
        cluster.kill_all()?;
    }
    reporter.print(&Measurement::new("meta.start", "s", &samples))
}
