//! The source side of Raft snapshots: one checkpoint at a time, created on demand and kept while it is being pulled.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use consensus::{Manifest, ManifestFile, Snapshots};
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use nonpoison::{Mutex, MutexGuard};
use tracing::{info, warn};

use crate::state::store::{self, StateStore, StoreError};

const PREFIX: &str = "state-snapshot-";
/// The idle time after which a checkpoint is removed. It pins obsolete table files and prevents log truncation.
const EXPIRY: Duration = Duration::from_secs(20);
/// The size of the read buffer for checksums, in bytes.
const BUFFER_SIZE: usize = 1 << 20;

/// A checkpoint on disk. Dropping it removes its directory.
#[derive(Debug)]
pub(crate) struct SnapshotExport {
    pub(crate) manifest: Manifest,
    dir: PathBuf,
    last_used: Mutex<Instant>,
}

impl SnapshotExport {
    pub(crate) fn open(&self, file: &ManifestFile) -> io::Result<File> {
        File::open(self.dir.join(&file.name))
    }

    /// Returns a checkpoint of the same state whose files hold no replaced or removed value.
    pub(crate) fn copy_live_rows(&self, is_cancelled: &dyn Fn() -> bool) -> Result<Self, StoreError> {
        static COPIES: AtomicU64 = AtomicU64::new(0);
        let number = COPIES.fetch_add(1, Ordering::Relaxed);
        // Each removes its directory when it is dropped, also after an error.
        let [scratch, mut copy] = ["rows", "copy"].map(|name| Self {
            manifest: Manifest::new(self.manifest.applied(), Vec::new()),
            dir: self.dir.with_file_name(format!("{PREFIX}{name}-{number}")),
            last_used: Mutex::new(Instant::now()),
        });
        store::copy_live_rows(&self.dir, &scratch.dir, is_cancelled)?.checkpoint(&copy.dir)?;
        copy.manifest.files = list_files(&copy.dir, &mut TableChecksums::new())
            .map_err(|error| StoreError::Rocks { action: "be copied", reason: error.to_string() })?;
        Ok(copy)
    }

    /// Restarts the idle time of the checkpoint.
    pub(crate) fn touch(&self) {
        *self.last_used.lock() = Instant::now();
    }

    pub(crate) fn idle(&self) -> Duration {
        self.last_used.lock().elapsed()
    }
}

impl Drop for SnapshotExport {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.dir)
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!(dir = %self.dir.display(), %error, "cannot remove a snapshot");
        }
    }
}

#[derive(Debug, Default)]
enum ExportState {
    #[default]
    None,
    /// A checkpoint is being created. The log is not truncated meanwhile (invariant 4 of the module).
    Creating,
    Ready(Arc<SnapshotExport>),
}

/// The current checkpoint, which Raft, snapshot readers and backups share.
#[derive(Debug)]
pub(crate) struct SnapshotExports {
    current: Mutex<ExportState>,
    /// The channel that requests a new checkpoint; `None` once closed.
    requests: Mutex<Option<Sender<()>>>,
    /// The receiving end of `requests`, which the [`SnapshotExporter`] reads.
    receiver: Receiver<()>,
}

impl SnapshotExports {
    pub(crate) fn new() -> Arc<Self> {
        let (requests, receiver) = bounded(1);
        Arc::new(Self { current: Mutex::default(), requests: Mutex::new(Some(requests)), receiver })
    }

    /// Closes the request channel, which stops the exporter.
    pub(crate) fn close(&self) {
        self.requests.lock().take();
    }

    fn is_closed(&self) -> bool {
        self.requests.lock().is_none()
    }

    fn current(&self) -> MutexGuard<'_, ExportState> {
        self.current.lock()
    }

    /// Returns the checkpoint if its index is at least `min_index`. Otherwise requests a new one and returns `None`.
    pub(crate) fn export_or_order(&self, min_index: u64) -> Option<Arc<SnapshotExport>> {
        let mut current = self.current();
        match &*current {
            ExportState::Ready(export) if export.manifest.index >= min_index => {
                export.touch();
                return Some(export.clone());
            }
            ExportState::Creating => return None,
            ExportState::Ready(_) | ExportState::None => {}
        }
        let requests = self.requests.lock();
        let is_requested = requests.as_ref().is_some_and(|requests| requests.try_send(()).is_ok());
        // A member that is still pulling the replaced checkpoint holds a reference, which keeps its files.
        let previous =
            if is_requested { std::mem::replace(&mut *current, ExportState::Creating) } else { ExportState::None };
        drop((requests, current));
        drop(previous);
        None
    }

    /// Returns the current checkpoint if it has this index and term.
    pub(crate) fn get(&self, index: u64, term: u64) -> Option<Arc<SnapshotExport>> {
        match &*self.current() {
            ExportState::Ready(export) if export.manifest.at() == (index, term) => {
                export.touch();
                Some(export.clone())
            }
            _ => None,
        }
    }

    /// Releases the checkpoint if it has been unused for `idle`.
    pub(crate) fn expire(&self, idle: Duration) {
        let mut current = self.current();
        if matches!(&*current, ExportState::Ready(export) if export.idle() >= idle) {
            let previous = std::mem::take(&mut *current);
            drop(current);
            drop(previous);
        }
    }

    fn publish(&self, export: Option<SnapshotExport>) {
        let state = export.map_or(ExportState::None, |export| ExportState::Ready(Arc::new(export)));
        let previous = std::mem::replace(&mut *self.current(), state);
        // Removing the files is slow, so it happens outside the lock.
        drop(previous);
    }
}

impl Snapshots for SnapshotExports {
    fn get_or_order(&self, min_index: u64) -> Option<Manifest> {
        self.export_or_order(min_index).map(|export| export.manifest.clone())
    }

    /// Returns the index past which the log must not be truncated (invariant 4 of the module).
    fn hold(&self, truncated: u64) -> Option<u64> {
        match &*self.current() {
            ExportState::None => None,
            ExportState::Creating => Some(truncated),
            ExportState::Ready(export) => Some(export.manifest.index),
        }
    }

    fn idle(&self) -> Option<Duration> {
        match &*self.current() {
            ExportState::Ready(export) => Some(export.idle()),
            _ => None,
        }
    }
}

/// The thread that creates checkpoints.
pub(crate) struct SnapshotExporter {
    member_dir: PathBuf,
    store: Arc<StateStore>,
    exports: Arc<SnapshotExports>,
    checksums: Mutex<TableChecksums>,
}

/// The lengths and checksums of the table files in the last checkpoint. These files never change, but an installed state reuses their
/// names, so the key is the name, the inode and the modification time.
type TableChecksums = BTreeMap<(String, u64, SystemTime), (u64, u32)>;

impl SnapshotExporter {
    /// Creates an exporter, and removes the checkpoints that an earlier process left in `member_dir`.
    pub(crate) fn new(member_dir: &Path, store: Arc<StateStore>, exports: &Arc<SnapshotExports>) -> io::Result<Self> {
        for entry in fs::read_dir(member_dir)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(Self { member_dir: member_dir.to_owned(), store, exports: exports.clone(), checksums: Mutex::default() })
    }

    /// Creates and expires checkpoints until the request channel is closed.
    pub(crate) fn run(self) -> Result<(), String> {
        loop {
            match self.exports.receiver.recv_timeout(EXPIRY) {
                Ok(()) => {}
                Err(RecvTimeoutError::Timeout) => {
                    self.exports.expire(EXPIRY);
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            // Raft repeats its request at every tick.
            if self.store.damage().is_some() {
                self.exports.publish(None);
                continue;
            }
            let started = Instant::now();
            let result = self.create_checkpoint();
            match &result {
                Ok(export) => {
                    let index = export.manifest.index;
                    let bytes = export.manifest.bytes();
                    info!(index, bytes, took = ?started.elapsed(), "snapshot ready");
                }
                // The disk may be full, for example. Raft repeats its request.
                Err(error) => warn!(%error, "cannot create a snapshot"),
            }
            self.exports.publish(result.ok());
        }
    }

    pub(super) fn create_checkpoint(&self) -> Result<SnapshotExport, StoreError> {
        let temp_dir = self.member_dir.join(format!("{PREFIX}new"));
        let io = |source: io::Error| StoreError::Rocks { action: "make a checkpoint", reason: source.to_string() };
        if temp_dir.exists() {
            fs::remove_dir_all(&temp_dir).map_err(io)?;
        }
        self.store.checkpoint(&temp_dir)?;
        // The scan follows the checksums of the manifest, so that one of the two finds damage whenever it happens.
        let files = list_files(&temp_dir, &mut self.checksums.lock());
        if let Err(error) = store::verify(&temp_dir, &|| self.exports.is_closed()) {
            self.store.record_error(&error);
            // Its hard links would keep obsolete table files. If this fails, the next attempt or start removes them.
            let _ = fs::remove_dir_all(&temp_dir);
            return Err(error);
        }
        let files = files.map_err(io)?;
        let applied = store::peek(&temp_dir)?;
        let dir = self.member_dir.join(format!("{PREFIX}{}", applied.index));
        if dir.exists() {
            // An earlier checkpoint of the same index is still being pulled, and its export owns the directory.
            let reason = format!("{} is in use", dir.display());
            return Err(StoreError::Rocks { action: "make a checkpoint", reason });
        }
        fs::rename(&temp_dir, &dir).map_err(io)?;
        Ok(SnapshotExport { manifest: Manifest::new(applied, files), dir, last_used: Mutex::new(Instant::now()) })
    }
}

/// Lists the files of a checkpoint, with checksums. Only new files are read.
fn list_files(dir: &Path, checksums: &mut TableChecksums) -> io::Result<Vec<ManifestFile>> {
    let mut cached_checksums = std::mem::take(checksums);
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().into_string().map_err(|_| io::Error::other("a file name is not UTF-8"))?;
        // RocksDB's info log and lock file are not part of the state.
        if name == "LOCK" || name.starts_with("LOG") || !entry.file_type()?.is_file() {
            continue;
        }
        let metadata = entry.metadata()?;
        let identity = (name.clone(), metadata.ino(), metadata.modified()?);
        let (length, crc) = cached_checksums.remove(&identity).map_or_else(|| checksum(&entry.path()), Ok)?;
        checksums.extend(name.ends_with(".sst").then_some((identity, (length, crc))));
        files.push(ManifestFile { name, length, crc });
    }
    files.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(files)
}

/// Returns the length and the CRC-32 of a file.
pub(super) fn checksum(path: &Path) -> io::Result<(u64, u32)> {
    let mut file = File::open(path)?;
    let mut hasher = crc32fast::Hasher::new();
    let mut buffer = vec![0; BUFFER_SIZE];
    let mut length = 0;
    loop {
        let bytes_read = file.read(&mut buffer)?;
        if bytes_read == 0 {
            return Ok((length, hasher.finalize()));
        }
        hasher.update(&buffer[..bytes_read]);
        length += bytes_read as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_table_file_is_not_reread() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let mut checksums = TableChecksums::new();
        let mut list_after_writing = |content: &str, modified: u64| {
            for path in ["1.sst", "CURRENT"].map(|name| directory.path().join(name)) {
                fs::write(&path, content)?;
                File::open(&path)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(modified))?;
            }
            list_files(directory.path(), &mut checksums).map(|files| [files[0].length, files[1].length])
        };
        assert_eq!(list_after_writing("a", 1)?, [1, 1]);
        assert_eq!(list_after_writing("ab", 1)?, [1, 2]);
        assert_eq!(list_after_writing("abc", 2)?, [3, 3]);
        Ok(())
    }
}
