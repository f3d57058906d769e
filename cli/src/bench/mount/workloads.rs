//! The workloads of `bench mount`, which make the same system calls on both file systems.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use hdrhistogram::Histogram;
use rustix::fs::{Advice, fadvise};

use super::super::cost::BenchCost;
use super::super::report::{BenchSample, latencies};
use super::super::user::KernelCaches;

/// The size of each sequential read and write in bytes.
const CHUNK_BYTES: usize = 1 << 20;
const SMALL_IO_BYTES: usize = 4096;
/// The number of threads that create files.
const CREATE_THREADS: u32 = 8;
/// The number of threads that read at random offsets.
const READ_THREADS: u64 = 4;
/// The number of random reads per run.
const READS: u64 = 20_000;
/// The number of small files per directory.
const FILES_PER_DIRECTORY: u32 = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MountWorkload {
    Write,
    Read,
    Random,
    Create,
    WalkCold,
    Walk,
}

/// The directory in which a workload runs, and its size.
#[derive(Debug, Clone)]
pub(super) struct MountWorkloadTarget {
    pub(super) root: PathBuf,
    pub(super) bytes: u64,
    pub(super) files: u32,
}

/// The bytes or operations that a run completed.
pub(super) struct WorkloadOutcome {
    bytes: u64,
    ops: u64,
    latencies: Option<Histogram<u64>>,
}

impl WorkloadOutcome {
    pub(super) fn sample(self, cost: BenchCost) -> BenchSample {
        match self {
            Self { ops: 0, bytes, .. } => BenchSample::from_bytes(bytes, cost.seconds, cost.cpu),
            Self { ops, latencies: Some(latencies), .. } => {
                BenchSample::from_ops(ops, cost.seconds, cost.cpu).with_latencies(&latencies)
            }
            Self { ops, .. } => BenchSample::from_ops(ops, cost.seconds, cost.cpu),
        }
    }

    fn ops(ops: u64, latencies: Option<Histogram<u64>>) -> Self {
        Self { bytes: 0, ops, latencies }
    }
}

impl MountWorkloadTarget {
    fn large_file(&self) -> PathBuf {
        self.root.join("large")
    }

    fn tree(&self) -> PathBuf {
        self.root.join("tree")
    }

    fn small_file(&self, index: u32) -> PathBuf {
        self.tree().join((index / FILES_PER_DIRECTORY).to_string()).join(index.to_string())
    }

    /// Syncs the tree's directory, which with `durability=fsync` waits for all earlier changes.
    fn commit_deferred_changes(&self) -> std::io::Result<()> {
        File::open(self.tree())?.sync_all()
    }

    fn is_written(&self) -> bool {
        fs::metadata(self.large_file()).is_ok_and(|metadata| metadata.size() == self.bytes)
    }
}

impl MountWorkload {
    pub(super) const ALL: [Self; 6] = [Self::Write, Self::Read, Self::Random, Self::Create, Self::WalkCold, Self::Walk];

    pub(super) const fn metric(self) -> &'static str {
        match self {
            Self::Write => "mount.write",
            Self::Read => "mount.read",
            Self::Random => "mount.random_4k",
            Self::Create => "mount.create",
            Self::WalkCold => "mount.walk_cold",
            Self::Walk => "mount.walk",
        }
    }

    pub(super) const fn baseline_metric(self) -> &'static str {
        match self {
            Self::Write => "limit.fuse_write",
            Self::Read => "limit.fuse_read",
            Self::Random => "limit.fuse_random_4k",
            Self::Create => "limit.fuse_create",
            Self::WalkCold => "limit.fuse_walk_cold",
            Self::Walk => "limit.fuse_walk",
        }
    }

    pub(super) const fn unit(self) -> &'static str {
        match self {
            Self::Write | Self::Read => "MB/s",
            Self::Random => "reads/s",
            Self::Create => "files/s",
            Self::WalkCold | Self::Walk => "entries/s",
        }
    }

    /// Creates or removes files and sets up the caches before timing starts.
    pub(super) fn prepare(self, target: &MountWorkloadTarget) -> anyhow::Result<()> {
        match self {
            Self::Write => {
                if target.large_file().exists() {
                    fs::remove_file(target.large_file())?;
                }
            }
            Self::Read | Self::Random => {
                if !target.is_written() {
                    write(target)?;
                }
                // Warm the cache: datanodes bypass it for large writes, while the baseline's file is already cached.
                read(target)?;
                // Evict only the mount's pages of this file. The caches behind the mount stay warm.
                fadvise(File::open(target.large_file())?, 0, None, Advice::DontNeed)?;
            }
            Self::Create => {
                if target.tree().exists() {
                    fs::remove_dir_all(target.tree())?;
                }
                for directory in 0..target.files.div_ceil(FILES_PER_DIRECTORY) {
                    fs::create_dir_all(target.tree().join(directory.to_string()))?;
                }
                target.commit_deferred_changes()?;
            }
            Self::WalkCold | Self::Walk => {
                if !target.small_file(target.files - 1).exists() {
                    Self::Create.prepare(target)?;
                    create(target)?;
                }
                match self {
                    Self::WalkCold => KernelCaches::Names.evict()?,
                    _ => drop(walk(&target.tree())?),
                }
            }
        }
        Ok(())
    }

    pub(super) fn run(self, target: &MountWorkloadTarget) -> anyhow::Result<WorkloadOutcome> {
        match self {
            Self::Write => write(target),
            Self::Read => read(target),
            Self::Random => read_random(target),
            Self::Create => create(target),
            Self::WalkCold | Self::Walk => Ok(WorkloadOutcome::ops(walk(&target.tree())?, None)),
        }
    }
}

/// Writes the large file from end to end, and makes it durable.
fn write(target: &MountWorkloadTarget) -> anyhow::Result<WorkloadOutcome> {
    let file = OpenOptions::new().create(true).truncate(true).write(true).open(target.large_file())?;
    let chunk: Vec<u8> = (0..CHUNK_BYTES).map(|offset| (offset % 251) as u8).collect();
    let mut offset = 0;
    while offset < target.bytes {
        let length = CHUNK_BYTES.min(usize::try_from(target.bytes - offset).unwrap_or(CHUNK_BYTES));
        file.write_all_at(&chunk[..length], offset)?;
        offset += length as u64;
    }
    file.sync_all()?;
    Ok(WorkloadOutcome { bytes: target.bytes, ops: 0, latencies: None })
}

fn read(target: &MountWorkloadTarget) -> anyhow::Result<WorkloadOutcome> {
    let file = File::open(target.large_file())?;
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut offset = 0;
    while offset < target.bytes {
        let length = file.read_at(&mut buffer, offset)?;
        anyhow::ensure!(
            length > 0 && buffer[0] == (offset % CHUNK_BYTES as u64 % 251) as u8,
            "the file has wrong content at offset {offset}"
        );
        offset += length as u64;
    }
    Ok(WorkloadOutcome { bytes: offset, ops: 0, latencies: None })
}

/// Reads random pages, with a different sequence in each thread.
fn read_random(target: &MountWorkloadTarget) -> anyhow::Result<WorkloadOutcome> {
    let pages = (target.bytes / SMALL_IO_BYTES as u64).max(1);
    let mut merged_histogram = latencies();
    let histograms: anyhow::Result<Vec<_>> = std::thread::scope(|scope| {
        let reader = |thread: u64| {
            move || {
                let file = File::open(target.large_file())?;
                // Disable read-ahead.
                fadvise(&file, 0, None, Advice::Random)?;
                let mut buffer = vec![0; SMALL_IO_BYTES];
                let mut latencies = latencies();
                let mut state = thread.wrapping_mul(0x9e37_79b9_7f4a_7c15);
                for _ in 0..READS / READ_THREADS {
                    state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                    let started = Instant::now();
                    file.read_exact_at(&mut buffer, (state >> 20) % pages * SMALL_IO_BYTES as u64)?;
                    latencies.record(started.elapsed().as_nanos() as u64)?;
                }
                anyhow::Ok(latencies)
            }
        };
        let threads: Vec<_> = (0..READ_THREADS).map(|thread| scope.spawn(reader(thread))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a reader does not panic")).collect()
    });
    for latencies in histograms? {
        merged_histogram.add(latencies)?;
    }
    Ok(WorkloadOutcome::ops(READS, Some(merged_histogram)))
}

/// Creates, writes and closes the small files in parallel.
fn create(target: &MountWorkloadTarget) -> anyhow::Result<WorkloadOutcome> {
    let mut merged_histogram = latencies();
    let histograms: anyhow::Result<Vec<_>> = std::thread::scope(|scope| {
        let writer = |thread: u32| {
            move || {
                let content = vec![7; SMALL_IO_BYTES];
                let mut latencies = latencies();
                for index in (thread..target.files).step_by(CREATE_THREADS as usize) {
                    let started = Instant::now();
                    fs::write(target.small_file(index), &content)?;
                    latencies.record(started.elapsed().as_nanos() as u64)?;
                }
                anyhow::Ok(latencies)
            }
        };
        let threads: Vec<_> = (0..CREATE_THREADS).map(|thread| scope.spawn(writer(thread))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a writer does not panic")).collect()
    });
    for latencies in histograms? {
        merged_histogram.add(latencies)?;
    }
    target.commit_deferred_changes()?;
    Ok(WorkloadOutcome::ops(target.files.into(), Some(merged_histogram)))
}

/// Stats every entry of a tree, as `ls -lR` does, and returns the number of entries.
fn walk(directory: &Path) -> anyhow::Result<u64> {
    let mut entries = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = fs::symlink_metadata(entry.path())?;
        entries += 1;
        if metadata.is_dir() {
            entries += walk(&entry.path())?;
        }
    }
    Ok(entries)
}
