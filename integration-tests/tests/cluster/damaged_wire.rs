//! Bit flips between clients and datanodes that TCP checksums do not detect.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use client::{Client, Config, CreateOptions};
use integration_tests::{
    ClusterOptions, CorruptingProxy, Direction, Pattern, ReservedPort, TestCluster, check_content, until,
};
use serde_json::Value;
use types::{ByteSize, Path};

const LENGTH: usize = 3 << 20;
const FILES: u64 = 8;
/// The number of bytes between bit flips for each proxy. Each exceeds the file length, and they differ so that the
/// flips do not coincide.
const FLIP_INTERVALS: [u64; 3] = [5_000_011, 7_300_003, 9_100_009];
const NO_FLIPS: [u64; 3] = [0; 3];
const NAMES: [&str; 3] = ["dn1", "dn2", "dn3"];

/// A cluster with three datanodes, each behind a corrupting proxy that clients and other datanodes use.
struct ProxiedCluster {
    cluster: TestCluster,
    proxies: Vec<CorruptingProxy>,
    intervals: Vec<Arc<AtomicU64>>,
}

impl ProxiedCluster {
    async fn start(direction: Direction) -> Result<Self> {
        let mut options = ClusterOptions { namenodes: 1, ..ClusterOptions::default() }.fast_repair();
        let mut proxies = Vec::new();
        let intervals: Vec<_> = NO_FLIPS.into_iter().map(|interval| Arc::new(AtomicU64::new(interval))).collect();
        let mut reservations = Vec::new();
        for (name, interval) in NAMES.into_iter().zip(&intervals) {
            let reservation = ReservedPort::new()?;
            let target = reservation.address;
            reservations.push(reservation);
            let proxy = CorruptingProxy::to(target, direction, Arc::clone(interval)).await?;
            options = options.set(name, format!("datanode.listen={target}"));
            options = options.set(name, format!("datanode.advertise={}", proxy.address));
            proxies.push(proxy);
        }
        Ok(Self { cluster: TestCluster::start(options).await?, proxies, intervals })
    }

    fn set_intervals(&self, intervals: [u64; 3]) {
        self.intervals.iter().zip(intervals).for_each(|(proxy, interval)| proxy.store(interval, Ordering::Relaxed));
    }

    fn flipped(&self) -> u64 {
        self.proxies.iter().map(CorruptingProxy::flipped).sum()
    }
}

fn path(file: u64) -> Path {
    Path::parse(format!("/f{file}").as_bytes()).expect("a valid path")
}

async fn put_files(cluster: &TestCluster, files: std::ops::Range<u64>) -> Result<()> {
    let client = cluster.client().await?;
    for file in files {
        let options = CreateOptions { block_size: Some(ByteSize::mib(1)), ..CreateOptions::default() };
        client.put(&path(file), Pattern(file).bytes(0, LENGTH), options).await?;
    }
    Ok(client.close().await?)
}

/// Verifies the files through the proxies, with local reads disabled.
async fn check_files(cluster: &TestCluster, files: std::ops::Range<u64>) -> Result<()> {
    let client = Client::connect(Config { local_reads: false, ..cluster.client_config()? }).await?;
    for file in files {
        let result = check_content(&mut client.open(&path(file)).await?, Pattern(file), LENGTH as u64).await;
        result.with_context(|| format!("file {file}"))?;
    }
    Ok(client.close().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn data_corrupted_in_transit_is_never_stored() -> Result<()> {
    let proxied = ProxiedCluster::start(Direction::Up).await?;
    let cluster = &proxied.cluster;
    proxied.set_intervals(FLIP_INTERVALS);
    // Corrupted packets are resent, so the writer sees no error.
    put_files(cluster, 0..FILES).await?;
    ensure!(proxied.flipped() >= FILES, "only {} bits were flipped", proxied.flipped());
    proxied.set_intervals(NO_FLIPS);
    until("every block is fully replicated", async || Ok(cluster.passes_fsck())).await?;
    let report: Value = serde_json::from_str(&cluster.ashlar(&["admin", "scrub", "--json"])?)?;
    ensure!(report["bad"] == 0, "{report}");
    check_files(cluster, 0..FILES).await?;
    proxied.cluster.finish(&[]).await
}

/// A reader reports each checksum error, but only the datanode can determine whether the replica itself is damaged.
#[tokio::test(flavor = "multi_thread")]
async fn corrupted_reads_are_retried_and_drop_no_replica() -> Result<()> {
    let proxied = ProxiedCluster::start(Direction::Down).await?;
    let cluster = &proxied.cluster;
    put_files(cluster, 0..FILES).await?;
    let initial_replicas = all_replicas(cluster)?;
    proxied.set_intervals(FLIP_INTERVALS);
    until("enough bits are flipped", async || {
        check_files(cluster, 0..FILES).await?;
        Ok(proxied.flipped() >= 2 * FILES)
    })
    .await?;
    proxied.set_intervals(NO_FLIPS);
    // When the scrub ends, all reported replicas have been verified, so none can be dropped later.
    cluster.ashlar(&["admin", "scrub"])?;
    let fsck = cluster.ashlar(&["admin", "fsck", "--json", "--blocks"])?;
    ensure!(!fsck.contains("\"live\":2") && !fsck.contains("\"live\":1,"), "{fsck}");
    ensure!(all_replicas(cluster)? == initial_replicas, "the set of replicas changed");
    check_files(cluster, 0..FILES).await?;
    proxied.cluster.finish(&[]).await
}

fn all_replicas(cluster: &TestCluster) -> Result<Vec<PathBuf>> {
    Ok(NAMES.iter().map(|name| cluster.replicas(name)).collect::<Result<Vec<_>>>()?.concat())
}
