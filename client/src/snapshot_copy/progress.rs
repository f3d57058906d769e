//! The progress of a restore, of a round of a mirror, or of its verification.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nonpoison::Mutex;

const MAX_NOTICES: usize = 20;
const MAX_UNREADABLE_PATHS: usize = 1000;

/// Counters that a running transfer updates. Clones share them, so another task can display them.
#[derive(Debug, Clone, Default)]
pub struct TransferProgress(Arc<TransferCounters>);

#[derive(Debug, Default)]
struct TransferCounters {
    entries: AtomicU64,
    bytes: AtomicU64,
    owners_not_kept: AtomicU64,
    lock_wait: Mutex<Option<Duration>>,
    notices: Mutex<Vec<String>>,
    unreadable: Mutex<(BTreeSet<Vec<u8>>, u64)>,
}

impl TransferProgress {
    /// Returns the number of files and directories that were created, changed, moved, removed or compared.
    pub fn entries(&self) -> u64 {
        self.0.entries.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes that were copied, shared or compared.
    pub fn bytes(&self) -> u64 {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of entries that got another owner or group than the original, which only the superuser can avoid.
    pub fn owners_not_kept(&self) -> u64 {
        self.0.owners_not_kept.load(Ordering::Relaxed)
    }

    /// Returns the timeout of the wait, while the transfer waits for another mirror or restore to release the directory.
    pub fn lock_wait(&self) -> Option<Duration> {
        *self.0.lock_wait.lock()
    }

    /// Returns up to 20 sentences about what the transfer has left out, such as a quota that only the superuser can set.
    pub fn notices(&self) -> Vec<String> {
        self.0.notices.lock().clone()
    }

    /// Returns up to 1,000 paths that a restore has skipped because of their encryption key, and the number of all. The path
    /// of a directory ends with a slash; it was created without its key.
    pub fn unreadable(&self) -> (Vec<Vec<u8>>, u64) {
        let (paths, count) = &*self.0.unreadable.lock();
        (paths.iter().cloned().collect(), *count)
    }

    pub(super) fn add_unreadable(&self, path: Vec<u8>) {
        let (paths, count) = &mut *self.0.unreadable.lock();
        *count += u64::from(!paths.contains(&path));
        if paths.len() < MAX_UNREADABLE_PATHS {
            paths.insert(path);
        }
    }

    pub(super) fn add_notice(&self, notice: &str) {
        let mut notices = self.0.notices.lock();
        if notices.len() < MAX_NOTICES && !notices.iter().any(|existing_notice| existing_notice == notice) {
            notices.push(notice.to_owned());
        }
    }

    pub(super) fn set_lock_wait(&self, timeout: Option<Duration>) {
        *self.0.lock_wait.lock() = timeout;
    }

    pub(super) fn add_entry(&self) {
        self.0.entries.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn add_bytes(&self, bytes: u64) {
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn add_owner_not_kept(&self) {
        self.0.owners_not_kept.fetch_add(1, Ordering::Relaxed);
    }
}
