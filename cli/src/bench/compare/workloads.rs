//! The workloads of `bench compare`, each of which exercises one kind of file system call.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Instant, UNIX_EPOCH};

use rustix::fs::{Advice, fadvise};
use types::ByteSize;

use crate::bench::limits::InterruptFlag;
use crate::bench::user::KernelCaches;

pub(super) const PAGE: usize = 4096;
/// The page size of PostgreSQL.
const DATABASE_PAGE: usize = 8192;
const MIB: usize = 1 << 20;
/// The number of threads in parallel workloads. Each uses its own directory, because the kernel serializes changes
/// within a directory.
const THREADS: u32 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(super) enum Workload {
    /// Create empty files, in four threads
    Create,
    /// Open empty files, write 4 KiB and close them, in four threads
    WriteSmall,
    /// Open files for reading and close them, in four threads
    Open,
    /// Stat files whose names the kernel has not cached, in four threads
    StatCold,
    /// Rename files, in four threads
    Rename,
    /// Remove files, in four threads
    Unlink,
    /// Create directories, in four threads
    Mkdir,
    /// Create files of 4 KiB and set their time and mode, as tar does
    Unpack,
    /// Append 4 KiB and fsync
    AppendFsync,
    /// Overwrite 8 KiB at a random offset of the large file and fsync
    OverwriteFsync,
    /// Write 4 KiB at random offsets of the large file, and fsync at the end
    WriteRandom,
    /// Write the large file and fsync
    WriteLarge,
    /// Read the large file for the first time after it was written
    ReadFirst,
    /// Read the large file again; it is in the caches of servers, but not in that of the directory
    ReadLarge,
    /// Read 4 KiB at random offsets of the large file, in four threads
    ReadRandom,
    /// Stat old files by name, in four threads
    StatOld,
    /// List an old tree and read its files
    ReadOld,
    /// Change all modes in an old tree, as chmod -R does
    ChmodOld,
    /// Truncate and rewrite the files of an old tree
    RewriteOld,
    /// Rename files in an old directory of at least 1,500 entries
    RenameOld,
    /// Remove an old tree, as rm -r does
    RemoveOld,
    /// Read an old tree, change its modes, and remove it
    MixedOld,
}

impl Workload {
    /// Returns the name of the workload and the unit of its result.
    pub(super) const fn label(self) -> (&'static str, &'static str) {
        match self {
            Self::Create => ("create", "ops/s"),
            Self::WriteSmall => ("write-small", "ops/s"),
            Self::Open => ("open", "ops/s"),
            Self::StatCold => ("stat-cold", "ops/s"),
            Self::Rename => ("rename", "ops/s"),
            Self::Unlink => ("unlink", "ops/s"),
            Self::Mkdir => ("mkdir", "ops/s"),
            Self::Unpack => ("unpack", "files/s"),
            Self::AppendFsync => ("append-fsync", "ops/s"),
            Self::OverwriteFsync => ("overwrite-fsync", "ops/s"),
            Self::WriteRandom => ("write-random", "ops/s"),
            Self::WriteLarge => ("write-large", "MiB/s"),
            Self::ReadFirst => ("read-first", "MiB/s"),
            Self::ReadLarge => ("read-large", "MiB/s"),
            Self::ReadRandom => ("read-random", "ops/s"),
            Self::StatOld => ("stat-old", "ops/s"),
            Self::ReadOld => ("read-old", "files/s"),
            Self::ChmodOld => ("chmod-old", "files/s"),
            Self::RewriteOld => ("rewrite-old", "files/s"),
            Self::RenameOld => ("rename-old", "ops/s"),
            Self::RemoveOld => ("remove-old", "files/s"),
            Self::MixedOld => ("mixed-old", "files/s"),
        }
    }

    /// Returns whether the workload's files must age between preparation and measurement.
    pub(super) const fn needs_old_files(self) -> bool {
        matches!(
            self,
            Self::StatOld
                | Self::ReadOld
                | Self::ChmodOld
                | Self::RewriteOld
                | Self::RenameOld
                | Self::RemoveOld
                | Self::MixedOld
        )
    }

    /// Returns whether the workload drops the kernel's caches, which requires root.
    pub(super) const fn needs_root(self) -> bool {
        matches!(self, Self::StatCold) || self.needs_old_files()
    }
}

/// Prepares and runs one workload in an initially empty directory.
pub(super) struct WorkloadRunner<'a> {
    pub(super) root: &'a Path,
    pub(super) files: u32,
    pub(super) size: ByteSize,
    pub(super) stop: &'a InterruptFlag,
}

impl WorkloadRunner<'_> {
    /// Runs a prepared workload, and returns its rate.
    pub(super) fn measure(&self, workload: Workload) -> anyhow::Result<f64> {
        let mut content = random_content()?;
        let started = Instant::now();
        let count = self.run(workload, &mut content)?;
        if workload.needs_old_files() {
            self.commit_deferred_changes()?;
        }
        Ok(count as f64 / started.elapsed().as_secs_f64())
    }

    /// Creates the files that a workload needs.
    pub(super) fn prepare(&self, workload: Workload) -> anyhow::Result<()> {
        let content = &mut random_content()?;
        (0..THREADS).try_for_each(|thread| fs::create_dir(self.root.join(thread.to_string())))?;
        match workload {
            Workload::Create | Workload::Mkdir | Workload::Unpack | Workload::AppendFsync | Workload::WriteLarge => {}
            Workload::WriteSmall
            | Workload::Open
            | Workload::StatCold
            | Workload::StatOld
            | Workload::Rename
            | Workload::Unlink => {
                self.run(Workload::Create, content)?;
            }
            Workload::OverwriteFsync
            | Workload::WriteRandom
            | Workload::ReadFirst
            | Workload::ReadLarge
            | Workload::ReadRandom => {
                self.run(Workload::WriteLarge, content)?;
                if matches!(workload, Workload::ReadLarge | Workload::ReadRandom) {
                    // A store may have bypassed the page cache of its servers when writing.
                    self.evict_large_file()?;
                    self.run(Workload::ReadLarge, content)?;
                }
                self.evict_large_file()?;
            }
            Workload::ReadOld
            | Workload::ChmodOld
            | Workload::RewriteOld
            | Workload::RemoveOld
            | Workload::MixedOld => {
                self.write_tree(content, true)?;
            }
            Workload::RenameOld => {
                self.create_large_directory()?;
            }
        }
        if workload.needs_old_files() {
            self.commit_deferred_changes()?;
        }
        if workload == Workload::StatCold {
            KernelCaches::Names.evict()?;
        }
        Ok(())
    }

    /// Drops the large file from the page cache of the file system that is measured.
    fn evict_large_file(&self) -> io::Result<()> {
        Ok(fadvise(File::open(self.large_file())?, 0, None, Advice::DontNeed)?)
    }

    /// Syncs the directory, which on a mount of Ashlar waits for all earlier changes.
    fn commit_deferred_changes(&self) -> io::Result<()> {
        File::open(self.root)?.sync_all()
    }

    /// Runs a workload and returns the number of operations or of MiB transferred.
    fn run(&self, workload: Workload, content: &mut [u8]) -> anyhow::Result<u64> {
        let page = &content[..PAGE];
        match workload {
            Workload::Create => self.for_each_file(THREADS, |index| File::create_new(self.small_file(index))),
            Workload::WriteSmall => {
                self.for_each_file(THREADS, |index| open_to_write(&self.small_file(index))?.write_all(page))
            }
            Workload::Open => self.for_each_file(THREADS, |index| File::open(self.small_file(index))),
            Workload::StatCold | Workload::StatOld => {
                self.for_each_file(THREADS, |index| fs::metadata(self.small_file(index)))
            }
            Workload::Rename => self.for_each_file(THREADS, |index| {
                fs::rename(self.small_file(index), self.small_file(index).with_extension("new"))
            }),
            Workload::Unlink => self.for_each_file(THREADS, |index| fs::remove_file(self.small_file(index))),
            Workload::Mkdir => self.for_each_file(THREADS, |index| fs::create_dir(self.small_file(index))),
            Workload::Unpack => self.for_each_file(1, |index| unpack(&self.small_file(index), page)),
            Workload::AppendFsync => {
                let file = File::options().create_new(true).append(true).open(self.large_file())?;
                self.for_each_file(1, |_| (&file).write_all(page).and_then(|()| file.sync_all()))
            }
            Workload::OverwriteFsync => {
                let file = open_to_write(&self.large_file())?;
                self.for_each_file(1, |index| {
                    file.write_all_at(&content[..DATABASE_PAGE], self.scattered_offset(index, DATABASE_PAGE))?;
                    file.sync_all()
                })
            }
            Workload::WriteRandom => {
                let file = open_to_write(&self.large_file())?;
                let count =
                    self.for_each_file(1, |index| file.write_all_at(page, self.scattered_offset(index, PAGE)))?;
                Ok(file.sync_all().map(|()| count)?)
            }
            Workload::WriteLarge => {
                let file = File::create_new(self.large_file())?;
                let count = self.for_each_mib(|offset| file.write_all_at(content, offset))?;
                Ok(file.sync_all().map(|()| count)?)
            }
            Workload::ReadFirst | Workload::ReadLarge => {
                let file = File::open(self.large_file())?;
                self.for_each_mib(|offset| file.read_exact_at(content, offset))
            }
            Workload::ReadRandom => {
                let file = File::open(self.large_file())?;
                fadvise(&file, 0, None, Advice::Random)?;
                self.for_each_file(THREADS, |index| {
                    file.read_exact_at(&mut [0; PAGE], self.scattered_offset(index, PAGE))
                })
            }
            Workload::ReadOld => self.read_tree(),
            Workload::ChmodOld => self.chmod_tree(),
            Workload::RewriteOld => self.write_tree(content, false),
            Workload::RenameOld => self.rename_in_large_directory(),
            Workload::RemoveOld => self.remove_tree(),
            Workload::MixedOld => {
                self.read_tree()?;
                self.chmod_tree()?;
                self.remove_tree()
            }
        }
    }

    /// Calls `operation` for each file number, spread over `threads` threads. Returns the number of calls.
    pub(super) fn for_each_file<T>(
        &self,
        threads: u32,
        operation: impl Fn(u32) -> io::Result<T> + Sync,
    ) -> anyhow::Result<u64> {
        let work = &|first| {
            for index in (first..self.files).step_by(threads as usize) {
                self.stop.check()?;
                operation(index)?;
            }
            anyhow::Ok(())
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..threads).map(|first| scope.spawn(move || work(first))).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("a workload does not panic"))
        })?;
        Ok(self.files.into())
    }

    fn for_each_mib(&self, mut operation: impl FnMut(u64) -> io::Result<()>) -> anyhow::Result<u64> {
        for index in 0..self.mib() {
            self.stop.check()?;
            operation(index * MIB as u64)?;
        }
        Ok(self.mib())
    }

    fn mib(&self) -> u64 {
        self.size.get().div_ceil(MIB as u64).max(1)
    }

    /// Returns the offset of a pseudo-random page. The factor is prime, so every page is visited before any repeats.
    fn scattered_offset(&self, index: u32, page: usize) -> u64 {
        u64::from(index) * 2_654_435_761 % (self.mib() * (MIB / page) as u64) * page as u64
    }

    fn small_file(&self, index: u32) -> PathBuf {
        self.root.join(format!("{}/{index}", index % THREADS))
    }

    fn large_file(&self) -> PathBuf {
        self.root.join("large")
    }
}

/// Returns 1 MiB that no store can compress.
fn random_content() -> anyhow::Result<Vec<u8>> {
    let mut content = vec![0; MIB];
    getrandom::fill(&mut content).map_err(|error| anyhow::anyhow!("no source of randomness: {error}"))?;
    Ok(content)
}

fn open_to_write(path: &Path) -> io::Result<File> {
    File::options().write(true).open(path)
}

fn unpack(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(content)?;
    file.set_modified(UNIX_EPOCH)?;
    file.set_permissions(Permissions::from_mode(0o640))
}
