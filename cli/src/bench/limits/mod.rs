//! `bench limits`: measures the machine without Ashlar, as a baseline for Ashlar's results.
//!
//! 1. A limit does the minimum work for its task: no checksums, framing or locks.
//! 2. Data is transferred in chunks of [`CHUNK_BYTES`] bytes, between ordinary blocking threads.
//! 3. The first run is a warm-up, because a virtual machine is slow when it first touches memory.
//! 4. Files stay in the page cache and are never synced, unless the sync is being measured.

mod disk;
mod encrypted;
mod memory;
mod network;
mod sync_chain;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use types::ByteSize;

use super::report::{BenchReporter, BenchSample, Measurement};

/// The number of bytes transferred per call.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// A baseline benchmark: its metric, its unit and the function that runs it once.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BaselineBenchmark {
    pub(crate) metric: &'static str,
    pub(crate) unit: &'static str,
    run: fn(&BenchTarget) -> anyhow::Result<BenchSample>,
}

pub(crate) const SENDFILE: BaselineBenchmark =
    BaselineBenchmark { metric: "limit.sendfile", unit: "MB/s", run: network::sendfile };
pub(crate) const PAGECACHE_READ: BaselineBenchmark =
    BaselineBenchmark { metric: "limit.pagecache_read", unit: "MB/s", run: disk::pagecache_read };
pub(crate) const CHAIN3: BaselineBenchmark =
    BaselineBenchmark { metric: "limit.chain3", unit: "MB/s", run: network::chain3 };
pub(crate) const FSYNC3: BaselineBenchmark =
    BaselineBenchmark { metric: "limit.fsync3", unit: "MB/s", run: network::fsync3 };
pub(crate) const FDATASYNC: BaselineBenchmark =
    BaselineBenchmark { metric: "limit.fdatasync", unit: "syncs/s", run: disk::fdatasync };

pub(crate) const DISK_WRITE: BaselineBenchmark =
    BaselineBenchmark { metric: "limit.disk_write", unit: "MB/s", run: disk::disk_write };

const ALL: [BaselineBenchmark; 12] = [
    BaselineBenchmark { metric: "limit.memcpy", unit: "MB/s", run: memory::memcpy },
    BaselineBenchmark { metric: "limit.crc32", unit: "MB/s", run: memory::crc32 },
    BaselineBenchmark { metric: "limit.tcp", unit: "MB/s", run: network::tcp },
    BaselineBenchmark { metric: "limit.tls", unit: "MB/s", run: encrypted::tls },
    SENDFILE,
    PAGECACHE_READ,
    CHAIN3,
    FSYNC3,
    DISK_WRITE,
    FDATASYNC,
    BaselineBenchmark { metric: "limit.sync_chain", unit: "syncs/s", run: sync_chain::one_hop },
    BaselineBenchmark { metric: "limit.sync_chain3", unit: "syncs/s", run: sync_chain::three_hops },
];

/// The directory and the amount of data with which a limit is measured.
#[derive(Debug)]
pub(crate) struct BenchTarget<'a> {
    pub(crate) dir: &'a Path,
    pub(crate) bytes: ByteSize,
    pub(crate) stop: InterruptFlag,
}

/// A shared flag that is set when the user interrupts the benchmark.
#[derive(Debug, Clone, Default)]
pub(crate) struct InterruptFlag(Arc<AtomicBool>);

#[derive(Debug, thiserror::Error)]
#[error("interrupted")]
pub(crate) struct Interrupted;

impl InterruptFlag {
    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn check(&self) -> Result<(), Interrupted> {
        if self.0.load(Ordering::Relaxed) { Err(Interrupted) } else { Ok(()) }
    }
}

impl BaselineBenchmark {
    pub(crate) fn run_once(&self, target: &BenchTarget) -> anyhow::Result<BenchSample> {
        target.stop.check()?;
        (self.run)(target)
    }

    pub(crate) fn measurement(&self, samples: &[BenchSample]) -> Measurement {
        Measurement::new(self.metric, self.unit, samples)
    }
}

/// Returns the names of all limits.
pub(crate) fn metrics() -> impl Iterator<Item = &'static str> {
    ALL.into_iter().map(|baseline| baseline.metric)
}

/// Measures the limits in `only`, or all if it is empty, and prints each result when it is ready. Blocks the thread.
pub(crate) fn run(
    target: &BenchTarget,
    only: &[String],
    runs: usize,
    reporter: &mut BenchReporter,
) -> anyhow::Result<()> {
    for baseline in ALL {
        if !only.is_empty() && !only.iter().any(|name| name == baseline.metric) {
            continue;
        }
        baseline.run_once(target)?;
        let samples: Vec<BenchSample> = (0..runs).map(|_| baseline.run_once(target)).collect::<anyhow::Result<_>>()?;
        reporter.print(&baseline.measurement(&samples))?;
    }
    Ok(())
}

/// Calls `process` with the length of each chunk of `bytes`. Fails if `stop` is set.
fn for_each_chunk(
    bytes: ByteSize,
    stop: &InterruptFlag,
    mut process: impl FnMut(usize) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut remaining = bytes.get();
    while remaining > 0 {
        stop.check()?;
        let length = remaining.min(CHUNK_BYTES as u64);
        process(length as usize)?;
        remaining -= length;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_limit_runs_and_cleans_up() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let target = BenchTarget {
            dir: dir.path(),
            bytes: ByteSize::new(3 * CHUNK_BYTES as u64 + 5),
            stop: InterruptFlag::default(),
        };
        for baseline in ALL {
            let sample = baseline.run_once(&target).expect(baseline.metric);
            assert!(sample.value > 0.0, "{}", baseline.metric);
        }
        let leftovers: Vec<_> = dir.path().read_dir().expect("the directory can be listed").collect();
        assert!(leftovers.is_empty(), "{leftovers:?}");
    }

    #[test]
    fn stopped_limit_returns_interrupted() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let target = BenchTarget { dir: dir.path(), bytes: ByteSize::mib(1), stop: InterruptFlag::default() };
        target.stop.set();
        for baseline in ALL {
            assert!(baseline.run_once(&target).expect_err("stopped").is::<Interrupted>(), "{}", baseline.metric);
        }
    }
}
