//! What programs do to file systems, one kind of call at a time.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Instant, UNIX_EPOCH};

use rustix::fs::{Advice, fadvise};
use types::ByteSize;

use crate::bench::limits::Stop;
use crate::bench::mount::forget_names;

const PAGE: usize = 4096;
const MIB: usize = 1 << 20;
/// Each has a directory of its own, because the kernel changes one name of a directory at a time.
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
    /// Write 4 KiB at random offsets of the large file, and fsync at the end
    WriteRandom,
    /// Write the large file and fsync
    WriteLarge,
    /// Read the large file, which is not in the page cache
    ReadLarge,
    /// Read 4 KiB at random offsets of the large file, in four threads
    ReadRandom,
}

impl Workload {
    /// Returns its name and the unit of its result.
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
            Self::WriteRandom => ("write-random", "ops/s"),
            Self::WriteLarge => ("write-large", "MiB/s"),
            Self::ReadLarge => ("read-large", "MiB/s"),
            Self::ReadRandom => ("read-random", "ops/s"),
        }
    }
}

/// An empty directory for one run.
pub(super) struct Workspace<'a> {
    pub(super) root: &'a Path,
    pub(super) files: u32,
    pub(super) size: ByteSize,
    pub(super) stop: &'a Stop,
}

impl Workspace<'_> {
    /// Prepares a workload, runs it, and returns its rate.
    pub(super) fn measure(&self, workload: Workload) -> anyhow::Result<f64> {
        // No store can compress it.
        let mut content = vec![0; MIB];
        getrandom::fill(&mut content).map_err(|error| anyhow::anyhow!("no source of randomness: {error}"))?;
        self.prepare(workload, &mut content)?;
        let begun = Instant::now();
        let done = self.run(workload, &mut content)?;
        Ok(done as f64 / begun.elapsed().as_secs_f64())
    }

    fn prepare(&self, workload: Workload, content: &mut [u8]) -> anyhow::Result<()> {
        (0..THREADS).try_for_each(|thread| fs::create_dir(self.root.join(thread.to_string())))?;
        match workload {
            Workload::Create | Workload::Mkdir | Workload::Unpack | Workload::AppendFsync | Workload::WriteLarge => {}
            Workload::WriteSmall | Workload::Open | Workload::StatCold | Workload::Rename | Workload::Unlink => {
                self.run(Workload::Create, content)?;
            }
            Workload::WriteRandom | Workload::ReadLarge | Workload::ReadRandom => {
                self.run(Workload::WriteLarge, content)?;
                fadvise(File::open(self.large())?, 0, None, Advice::DontNeed)?;
            }
        }
        if workload == Workload::StatCold {
            forget_names()?;
        }
        Ok(())
    }

    /// Returns how many operations it did, or how many MiB it moved.
    fn run(&self, workload: Workload, content: &mut [u8]) -> anyhow::Result<u64> {
        let page = &content[..PAGE];
        match workload {
            Workload::Create => self.each(THREADS, |number| File::create_new(self.small(number))),
            Workload::WriteSmall => self.each(THREADS, |number| open_to_write(&self.small(number))?.write_all(page)),
            Workload::Open => self.each(THREADS, |number| File::open(self.small(number))),
            Workload::StatCold => self.each(THREADS, |number| fs::metadata(self.small(number))),
            Workload::Rename => {
                self.each(THREADS, |number| fs::rename(self.small(number), self.small(number).with_extension("new")))
            }
            Workload::Unlink => self.each(THREADS, |number| fs::remove_file(self.small(number))),
            Workload::Mkdir => self.each(THREADS, |number| fs::create_dir(self.small(number))),
            Workload::Unpack => self.each(1, |number| unpack(&self.small(number), page)),
            Workload::AppendFsync => {
                let file = File::options().create_new(true).append(true).open(self.large())?;
                self.each(1, |_| (&file).write_all(page).and_then(|()| file.sync_all()))
            }
            Workload::WriteRandom => {
                let file = open_to_write(&self.large())?;
                let done = self.each(1, |number| file.write_all_at(page, self.scattered(number)))?;
                Ok(file.sync_all().map(|()| done)?)
            }
            Workload::WriteLarge => {
                let file = File::create_new(self.large())?;
                let done = self.each_mib(|offset| file.write_all_at(content, offset))?;
                Ok(file.sync_all().map(|()| done)?)
            }
            Workload::ReadLarge => {
                let file = File::open(self.large())?;
                self.each_mib(|offset| file.read_exact_at(content, offset))
            }
            Workload::ReadRandom => {
                let file = File::open(self.large())?;
                fadvise(&file, 0, None, Advice::Random)?;
                self.each(THREADS, |number| file.read_exact_at(&mut [0; PAGE], self.scattered(number)))
            }
        }
    }

    fn each<T>(&self, threads: u32, operation: impl Fn(u32) -> io::Result<T> + Sync) -> anyhow::Result<u64> {
        let work = &|first| {
            for number in (first..self.files).step_by(threads as usize) {
                self.stop.check()?;
                operation(number)?;
            }
            anyhow::Ok(())
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..threads).map(|first| scope.spawn(move || work(first))).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("a workload does not panic"))
        })?;
        Ok(self.files.into())
    }

    fn each_mib(&self, mut operation: impl FnMut(u64) -> io::Result<()>) -> anyhow::Result<u64> {
        for number in 0..self.mib() {
            self.stop.check()?;
            operation(number * MIB as u64)?;
        }
        Ok(self.mib())
    }

    fn mib(&self) -> u64 {
        self.size.get().div_ceil(MIB as u64).max(1)
    }

    /// Returns the offset of a page. The factor is a prime, so no page comes twice before all have come.
    fn scattered(&self, number: u32) -> u64 {
        u64::from(number) * 2_654_435_761 % (self.mib() * (MIB / PAGE) as u64) * PAGE as u64
    }

    fn small(&self, number: u32) -> PathBuf {
        self.root.join(format!("{}/{number}", number % THREADS))
    }

    fn large(&self) -> PathBuf {
        self.root.join("large")
    }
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
