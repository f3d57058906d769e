//! Trees that are created long before they are measured, so that no client still caches them or holds their delegation.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::workloads::{PAGE, WorkloadRunner};
use crate::bench::limits::InterruptFlag;
use crate::bench::user::KernelCaches;

/// The minimum age of old files. A mount keeps an idle delegation for four seconds, and pins a closed file for up to
/// eleven.
const MIN_AGE: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of entries in each directory of a tree.
const FAN_OUT: u32 = 16;
/// One in this many files of a tree is too large to be stored inline.
const LARGE_EVERY: u32 = 8;
const LARGE_FILE: usize = 32 << 10;
/// The minimum size of the large directory. It exceeds one page of a listing.
const LARGE_DIRECTORY: u32 = 1500;

/// Waits for [`MIN_AGE`], and then drops the kernel's caches.
pub(super) fn age(stop: &InterruptFlag) -> anyhow::Result<()> {
    let started = Instant::now();
    // The kernel drops only clean pages.
    rustix::fs::sync();
    while started.elapsed() < MIN_AGE {
        stop.check()?;
        std::thread::sleep(POLL_INTERVAL);
    }
    KernelCaches::All.evict()
}

impl WorkloadRunner<'_> {
    /// Creates the files of the tree with their directories, or replaces their content.
    pub(super) fn write_tree(&self, content: &[u8], create_directories: bool) -> anyhow::Result<u64> {
        self.for_each_file(1, |number| {
            let directory = self.tree().join(format!("{}/{}", number / FAN_OUT / FAN_OUT, number / FAN_OUT % FAN_OUT));
            if create_directories && number.is_multiple_of(FAN_OUT) {
                fs::create_dir_all(&directory)?;
            }
            let length = if number.is_multiple_of(LARGE_EVERY) { LARGE_FILE } else { PAGE };
            fs::write(directory.join(number.to_string()), &content[..length])
        })
    }

    pub(super) fn read_tree(&self) -> anyhow::Result<u64> {
        self.walk(&self.tree(), &|path, is_directory| if is_directory { Ok(()) } else { fs::read(path).map(drop) })
    }

    /// Toggles the group's permission to write on all files and directories.
    pub(super) fn chmod_tree(&self) -> anyhow::Result<u64> {
        self.walk(&self.tree(), &|path, _| {
            let mode = fs::symlink_metadata(path)?.permissions().mode();
            fs::set_permissions(path, Permissions::from_mode((mode & 0o7777) ^ 0o020))
        })
    }

    pub(super) fn remove_tree(&self) -> anyhow::Result<u64> {
        fs::remove_dir_all(self.tree())?;
        Ok(self.files.into())
    }

    pub(super) fn create_large_directory(&self) -> anyhow::Result<u64> {
        fs::create_dir(self.tree())?;
        let runner = WorkloadRunner { files: self.files.max(LARGE_DIRECTORY), ..*self };
        runner.for_each_file(1, |number| File::create_new(self.tree().join(number.to_string())))
    }

    pub(super) fn rename_in_large_directory(&self) -> anyhow::Result<u64> {
        self.for_each_file(1, |number| {
            let path = self.tree().join(number.to_string());
            fs::rename(&path, path.with_extension("new"))
        })
    }

    /// Visits all entries below a directory, and returns the number of files among them.
    fn walk(&self, directory: &Path, visit: &impl Fn(&Path, bool) -> io::Result<()>) -> anyhow::Result<u64> {
        let mut files = 0;
        for entry in fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()? {
            self.stop.check()?;
            let is_directory = entry.file_type()?.is_dir();
            visit(&entry.path(), is_directory)?;
            files += if is_directory { self.walk(&entry.path(), visit)? } else { 1 };
        }
        Ok(files)
    }

    fn tree(&self) -> PathBuf {
        self.root.join("tree")
    }
}

#[cfg(test)]
mod tests {
    use types::ByteSize;

    use super::*;

    #[test]
    fn tree_workloads_reach_every_file() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let runner =
            WorkloadRunner { root: dir.path(), files: 300, size: ByteSize::ZERO, stop: &InterruptFlag::default() };
        let last = dir.path().join("tree/1/2/299");
        runner.write_tree(&vec![1; LARGE_FILE], true)?;
        runner.write_tree(&vec![2; LARGE_FILE], false)?;
        assert_eq!(fs::read(&last)?, [2; PAGE]);
        assert_eq!(runner.read_tree()?, 300);

        let before = fs::metadata(&last)?.permissions();
        assert_eq!(runner.chmod_tree()?, 300);
        assert_ne!(fs::metadata(&last)?.permissions(), before);

        runner.remove_tree()?;
        assert_eq!(dir.path().read_dir()?.count(), 0);
        Ok(())
    }
}
