//! File limits: reads from the page cache, sequential writes and the rate of syncs.

use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use types::ByteSize;

use super::{BenchTarget, CHUNK_BYTES, for_each_chunk};
use crate::bench::cost::CostMeter;
use crate::bench::report::{BenchSample, latencies};

/// The size of each synced append in bytes.
pub(super) const APPEND: usize = 4096;
/// The maximum duration of one run of synced appends.
const SYNC_TIME: Duration = Duration::from_secs(2);

/// Creates an unnamed file of the target's size that is entirely in the page cache.
pub(super) fn cached_file(target: &BenchTarget) -> anyhow::Result<File> {
    let mut file = tempfile::tempfile_in(target.dir)?;
    let chunk = vec![7_u8; CHUNK_BYTES];
    for_each_chunk(target.bytes, &target.stop, |length| Ok(file.write_all(&chunk[..length])?))?;
    file.rewind()?;
    Ok(file)
}

pub(super) fn pagecache_read(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let file = cached_file(target)?;
    let mut buffer = vec![0_u8; CHUNK_BYTES];
    let mut offset = 0;
    let meter = CostMeter::start();
    for_each_chunk(target.bytes, &target.stop, |length| {
        file.read_exact_at(&mut buffer[..length], offset)?;
        offset += length as u64;
        Ok(())
    })?;
    let cost = meter.stop();
    Ok(BenchSample::from_bytes(target.bytes.get(), cost.seconds, cost.cpu))
}

/// Measures a sequential write followed by one sync.
pub(super) fn disk_write(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let mut file = tempfile::tempfile_in(target.dir)?;
    let chunk = vec![7_u8; CHUNK_BYTES];
    let meter = CostMeter::start();
    for_each_chunk(target.bytes, &target.stop, |length| Ok(file.write_all(&chunk[..length])?))?;
    file.sync_data()?;
    let cost = meter.stop();
    Ok(BenchSample::from_bytes(target.bytes.get(), cost.seconds, cost.cpu))
}

/// Measures appends that are each synced, like a log without group commit.
pub(super) fn fdatasync(target: &BenchTarget) -> anyhow::Result<BenchSample> {
    let mut file = tempfile::tempfile_in(target.dir)?;
    repeat_append(target, |record| {
        file.write_all(record)?;
        Ok(file.sync_data()?)
    })
}

/// Times calls of `append` for [`SYNC_TIME`], or until the bytes of the target are written.
pub(super) fn repeat_append(
    target: &BenchTarget,
    mut append: impl FnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<BenchSample> {
    let record = [7_u8; APPEND];
    let mut histogram = latencies();
    let max_appends = target.bytes.get().div_ceil(ByteSize::new(APPEND as u64).get());
    let meter = CostMeter::start();
    while histogram.is_empty() || (meter.elapsed() < SYNC_TIME && histogram.len() < max_appends) {
        target.stop.check()?;
        let started = Instant::now();
        append(&record)?;
        histogram.record(started.elapsed().as_nanos() as u64)?;
    }
    let cost = meter.stop();
    Ok(BenchSample::from_ops(histogram.len(), cost.seconds, cost.cpu).with_latencies(&histogram))
}
