//! Syncs the directories of a volume, batching concurrent requests.
//!
//! 1. A sync covers only the entries that existed when it started. Callers that arrive during a sync wait for the next
//!    one, and share it.
//! 2. A directory counts as durable only once this process has synced its parent. Its creator may have crashed before
//!    the sync, may still be syncing, or may not have needed durability.
//! 3. A failed sync fails all its waiters and is not retried.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nonpoison::{Condvar, Mutex};
use types::BlockId;
use types::inventory::Bucket;

use super::StoreError;
use super::error::io_context;
use crate::replica::{FINAL, final_directory};

/// Makes the entries of a directory durable. Tests substitute their own implementation.
pub(super) trait SyncDirectory: std::fmt::Debug + Send + Sync {
    fn sync(&self, directory: &File, path: &Path) -> io::Result<()>;
}

#[derive(Debug)]
pub(super) struct Fsync;

impl SyncDirectory for Fsync {
    fn sync(&self, directory: &File, _: &Path) -> io::Result<()> {
        directory.sync_all()
    }
}

#[derive(Debug)]
pub(super) struct DirectorySyncer {
    sync: Box<dyn SyncDirectory>,
    /// The directories with a sync that is running, awaited or failed.
    gates: Mutex<BTreeMap<PathBuf, Arc<SyncGate>>>,
    /// The directories whose entry in their parent is known to be durable.
    durable: Mutex<BTreeSet<FinalSubdirectory>>,
}

/// A directory below `final/`, by its number on its level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FinalSubdirectory {
    Upper(u64),
    Lower(u64),
}

/// Batches the sync requests for one directory.
#[derive(Debug, Default)]
struct SyncGate {
    state: Mutex<SyncGateState>,
    changed: Condvar,
}

/// The progress of the syncs of one directory.
#[derive(Debug, Default)]
struct SyncGateState {
    started: u64,
    completed: u64,
    is_running: bool,
    failure: Option<String>,
    waiters: usize,
}

/// The error of a directory sync.
#[derive(Debug)]
pub(super) enum DirectorySyncError {
    /// The directory could not be opened, so the state of its entries is unknown.
    Open(StoreError),
    /// The sync itself has failed.
    Sync(String),
}

impl DirectorySyncer {
    pub(super) fn new(sync: Box<dyn SyncDirectory>) -> Self {
        Self { sync, gates: Mutex::default(), durable: Mutex::default() }
    }

    /// Makes all current entries of the directory durable.
    pub(super) fn sync(&self, path: &Path) -> Result<(), DirectorySyncError> {
        let gate = Arc::clone(self.gates.lock().entry(path.to_owned()).or_default());
        let result = gate.sync_or_join(|| {
            let directory =
                File::open(path).map_err(|error| DirectorySyncError::Open(io_context("opening a directory")(error)))?;
            self.sync.sync(&directory, path).map_err(|error| DirectorySyncError::Sync(error.to_string()))
        });
        let mut gates = self.gates.lock();
        // Only this thread and the map hold the gate, so the next caller can start with a new one.
        if Arc::strong_count(&gate) == 2 && gate.state.lock().failure.is_none() {
            gates.remove(path);
        }
        result
    }

    /// Makes both directory levels of a block durable in their parents, unless they are known to be (invariant 2).
    pub(super) fn sync_parents(&self, root: &Path, block: BlockId) -> Result<(), DirectorySyncError> {
        let lower = final_directory(root, block);
        let upper = lower.parent().expect("a final directory has two levels");
        let [in_final, in_upper] = FinalSubdirectory::for_block(block);
        for (level, parent) in [(in_final, root.join(FINAL).as_path()), (in_upper, upper)] {
            if !self.durable.lock().contains(&level) {
                self.sync(parent)?;
                self.durable.lock().insert(level);
            }
        }
        Ok(())
    }

    /// Marks the directories of a block as not durable after one of them was created. If it existed before, it was
    /// removed externally.
    pub(super) fn mark_created(&self, block: BlockId) {
        let mut durable = self.durable.lock();
        for level in FinalSubdirectory::for_block(block) {
            durable.remove(&level);
        }
    }
}

impl FinalSubdirectory {
    fn for_block(block: BlockId) -> [Self; 2] {
        let directory = Bucket::directory_of(block);
        [Self::Upper(directory >> 8), Self::Lower(directory)]
    }
}

impl SyncGate {
    /// Waits for a sync that starts after this call, either by running `sync` or by sharing another thread's sync
    /// (invariant 1).
    fn sync_or_join(&self, sync: impl FnOnce() -> Result<(), DirectorySyncError>) -> Result<(), DirectorySyncError> {
        let mut state = self.state.lock();
        let required_sequence = state.started + 1;
        loop {
            // A failed sync is not retried (invariant 3).
            if let Some(reason) = &state.failure {
                return Err(DirectorySyncError::Sync(reason.clone()));
            }
            if state.completed >= required_sequence {
                return Ok(());
            }
            if !state.is_running {
                break;
            }
            state.waiters += 1;
            state = self.changed.wait(state);
            state.waiters -= 1;
        }
        state.is_running = true;
        state.started += 1;
        let sequence = state.started;
        drop(state);
        let result = sync();
        let mut state = self.state.lock();
        state.is_running = false;
        match &result {
            Ok(()) => state.completed = sequence,
            Err(DirectorySyncError::Sync(reason)) => state.failure = Some(reason.clone()),
            // The next caller may be able to open the directory.
            Err(DirectorySyncError::Open(_)) => {}
        }
        self.changed.notify_all();
        result
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::time::{Duration, Instant};

    use super::*;

    /// A fake that reports the start of each sync, and blocks until the test supplies its result.
    #[derive(Debug)]
    struct BlockingSync {
        started: Mutex<Sender<PathBuf>>,
        results: Mutex<Receiver<io::Result<()>>>,
    }

    impl SyncDirectory for BlockingSync {
        fn sync(&self, _: &File, path: &Path) -> io::Result<()> {
            self.started.lock().send(path.to_owned()).expect("the receiver is open");
            self.results.lock().recv().expect("the test sends a result")
        }
    }

    struct SyncFixture {
        directory: tempfile::TempDir,
        directories: DirectorySyncer,
        started: Receiver<PathBuf>,
        results: Sender<io::Result<()>>,
    }

    const TIMEOUT: Duration = Duration::from_secs(30);

    impl SyncFixture {
        fn new() -> Self {
            let (started_sender, started) = channel();
            let (results, result_receiver) = channel();
            let directories = DirectorySyncer::new(Box::new(BlockingSync {
                started: Mutex::new(started_sender),
                results: Mutex::new(result_receiver),
            }));
            Self { directory: tempfile::tempdir().expect("a directory"), directories, started, results }
        }

        fn path(&self) -> &Path {
            self.directory.path()
        }

        fn wait_for_waiters(&self, count: usize) {
            let deadline = Instant::now() + TIMEOUT;
            let waiters = || self.directories.gates.lock().get(self.path()).map(|gate| gate.state.lock().waiters);
            while waiters() != Some(count) {
                assert!(Instant::now() < deadline, "expected {count} waiters, found {:?}", waiters());
                std::thread::yield_now();
            }
        }

        fn expect_sync_start(&self) {
            assert_eq!(self.started.recv_timeout(TIMEOUT).expect("a sync begins"), self.path());
        }
    }

    /// Checks invariant 1.
    #[test]
    fn callers_during_a_sync_share_the_next_one() {
        let fixture = SyncFixture::new();
        let directories = &fixture.directories;
        let path = fixture.path();
        std::thread::scope(|scope| {
            let first = scope.spawn(|| directories.sync(path).is_ok());
            fixture.expect_sync_start();
            let others: Vec<_> = (0..5).map(|_| scope.spawn(|| directories.sync(path).is_ok())).collect();
            fixture.wait_for_waiters(5);
            fixture.results.send(Ok(())).expect("the sync is blocked");
            fixture.expect_sync_start();
            assert!(first.join().expect("no panic"), "the first caller must not wait for later ones");
            assert!(others.iter().all(|other| !other.is_finished()), "later callers must wait for the second sync");
            fixture.results.send(Ok(())).expect("the sync is blocked");
            assert!(others.into_iter().all(|other| other.join().expect("no panic")));
        });
        assert!(fixture.started.try_recv().is_err(), "expected exactly two syncs");
        assert!(fixture.directories.gates.lock().is_empty(), "unused gates are removed");
    }

    /// Checks invariant 3.
    #[test]
    fn failed_sync_fails_all_waiters_without_retry() {
        let fixture = SyncFixture::new();
        let directories = &fixture.directories;
        let path = fixture.path();
        std::thread::scope(|scope| {
            let first = scope.spawn(|| directories.sync(path).is_err());
            fixture.expect_sync_start();
            let others: Vec<_> = (0..3).map(|_| scope.spawn(|| directories.sync(path).is_err())).collect();
            fixture.wait_for_waiters(3);
            fixture.results.send(Err(io::Error::from_raw_os_error(libc::EIO))).expect("the sync is blocked");
            assert!(first.join().expect("no panic"));
            assert!(others.into_iter().all(|other| other.join().expect("no panic")));
        });
        assert!(fixture.started.try_recv().is_err(), "a failed sync must not be retried");
    }

    #[test]
    fn missing_directory_is_an_open_error() {
        let fixture = SyncFixture::new();
        let result = fixture.directories.sync(&fixture.path().join("missing"));
        assert!(matches!(result, Err(DirectorySyncError::Open(_))), "{result:?}");
    }
}
