//! Records which clients have unflushed writes, so that a restarted server can detect lost writes.
//!
//! QEMU can reconnect to a restarted server, and does not repeat acknowledged writes. Its next flush must therefore fail if the old server
//! had any in memory. A record is a file in shared memory with one [`PeerIdentity`] on each line. Its name is
//! `CLUSTER-INODE-ADDRESS.RANDOM`, and its server holds a lock on it.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use nonpoison::Mutex;
use tempfile::NamedTempFile;
use tracing::warn;
use types::{ClusterId, InodeId};

use crate::listener::ListenAddress;
use crate::peer::PeerIdentity;

/// The records of all servers of this user on this host.
#[derive(Debug)]
pub(crate) struct CrashRecords {
    directory: PathBuf,
    cluster: ClusterId,
    /// A checksum of the server's address. A client reconnects only to the address that it used before.
    address: u32,
}

impl CrashRecords {
    pub(crate) fn new(cluster: ClusterId, address: &ListenAddress) -> Self {
        let address = match address {
            ListenAddress::Unix(path) => {
                ListenAddress::Unix(std::path::absolute(path).unwrap_or_else(|_| path.clone()))
            }
            ListenAddress::Tcp(_) => address.clone(),
        };
        let directory = format!("/dev/shm/ashlar-nbd-{}", rustix::process::geteuid().as_raw()).into();
        Self { directory, cluster, address: crc32fast::hash(address.to_string().as_bytes()) }
    }

    /// Starts the record of a disk that this server has locked. Without shared memory, it logs a warning and returns `None`.
    pub(crate) fn create(&self, inode: InodeId) -> Option<CrashRecord> {
        let prefix = format!("{}-{}-{:08x}.", self.cluster, inode.get(), self.address);
        CrashRecord::create(&self.directory, &prefix)
            .inspect_err(|error| {
                let directory = self.directory.display();
                warn!(%directory, %error, "cannot record unflushed writes; clients must not reconnect after a crash");
            })
            .ok()
    }
}

/// The record of one open disk. Its file is removed when it is dropped, unless it names a client.
#[derive(Debug)]
pub(crate) struct CrashRecord {
    /// The records that earlier servers of this disk and address have left.
    inherited: Vec<PathBuf>,
    state: Mutex<RecordState>,
}

#[derive(Debug)]
struct RecordState {
    file: NamedTempFile,
    writers: Vec<PeerIdentity>,
    writes: WriteCount,
}

/// The number of writes that a disk has recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WriteCount(u64);

impl CrashRecord {
    fn create(directory: &Path, prefix: &str) -> io::Result<Self> {
        DirBuilder::new().mode(0o700).recursive(true).create(directory)?;
        let metadata = fs::symlink_metadata(directory)?;
        if !metadata.is_dir() || metadata.uid() != rustix::process::geteuid().as_raw() {
            return Err(io::Error::other("it is not a directory owned by this user"));
        }
        // Keeps other servers from removing the new file before it is locked.
        let guard = File::open(directory)?;
        guard.lock()?;
        let mut inherited = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let path = entry.path();
            if is_obsolete(&path) {
                drop(fs::remove_file(path));
            } else if entry.file_name().as_encoded_bytes().starts_with(prefix.as_bytes()) {
                inherited.push(path);
            }
        }
        let file = tempfile::Builder::new().prefix(prefix).tempfile_in(directory)?;
        file.as_file().lock()?;
        Ok(Self { inherited, state: Mutex::new(RecordState { file, writers: Vec::new(), writes: WriteCount(0) }) })
    }

    /// Returns the record of an earlier server that may have lost writes of `client`. An operator accepts the loss by removing it.
    pub(crate) fn find_loss(&self, client: PeerIdentity) -> Option<&Path> {
        self.inherited.iter().map(PathBuf::as_path).find(|path| read_writers(path).contains(&client))
    }

    /// Records a write that is buffered and about to be acknowledged.
    pub(crate) fn record_write(&self, client: PeerIdentity) -> io::Result<()> {
        let mut state = self.state.lock();
        state.writes.0 += 1;
        if state.writers.contains(&client) {
            return Ok(());
        }
        let text: String = state.writers.iter().chain([&client]).map(|writer| format!("{writer}\n")).collect();
        state.file.as_file().write_all_at(text.as_bytes(), 0)?;
        state.writers.push(client);
        Ok(())
    }

    /// Returns the argument for [`Self::record_flush`]. It must be called before the flush starts.
    pub(crate) fn write_count(&self) -> WriteCount {
        self.state.lock().writes
    }

    /// Empties the record after a successful flush, unless there were writes during it.
    pub(crate) fn record_flush(&self, covered: WriteCount) {
        let mut state = self.state.lock();
        if state.writes == covered && !state.writers.is_empty() && state.file.as_file().set_len(0).is_ok() {
            state.writers.clear();
        }
    }
}

impl Drop for RecordState {
    fn drop(&mut self) {
        self.file.disable_cleanup(!self.writers.is_empty());
    }
}

/// Returns whether the server of a record and all its clients have ended.
fn is_obsolete(path: &Path) -> bool {
    let is_unlocked = File::open(path).is_ok_and(|file| file.try_lock().is_ok());
    is_unlocked && read_writers(path).into_iter().all(PeerIdentity::has_exited)
}

fn read_writers(path: &Path) -> Vec<PeerIdentity> {
    fs::read_to_string(path).unwrap_or_default().lines().filter_map(PeerIdentity::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUEST: PeerIdentity = PeerIdentity::Hidden;

    /// Runs a server that ends after `work`, and returns whether its successor finds a loss and how many records are left.
    fn restart_after(work: impl FnOnce(&CrashRecord) -> io::Result<()>) -> io::Result<(bool, usize)> {
        let directory = tempfile::tempdir()?;
        work(&CrashRecord::create(directory.path(), "disk.")?)?;
        assert_eq!(CrashRecord::create(directory.path(), "other.")?.find_loss(GUEST), None);
        let has_loss = CrashRecord::create(directory.path(), "disk.")?.find_loss(GUEST).is_some();
        Ok((has_loss, fs::read_dir(directory.path())?.count()))
    }

    #[test]
    fn flush_covers_only_the_writes_before_it() -> io::Result<()> {
        for is_concurrent in [false, true] {
            let outcome = restart_after(|record| {
                record.record_write(GUEST)?;
                let covered = record.write_count();
                if is_concurrent {
                    record.record_write(GUEST)?;
                }
                record.record_flush(covered);
                Ok(())
            })?;
            assert_eq!(outcome, (is_concurrent, usize::from(is_concurrent)));
        }
        Ok(())
    }

    #[test]
    fn record_of_an_exited_client_is_removed() -> io::Result<()> {
        let exited = PeerIdentity::Process { pid: 1, start_time: u64::MAX };
        assert_eq!(restart_after(|record| record.record_write(exited))?, (false, 0));
        Ok(())
    }
}
