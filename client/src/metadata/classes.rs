//! Tracks whether the cluster supports storage classes, and the classes of recently used files.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use tokio::time::Instant;
use types::InodeId;

/// The cluster level that introduces storage classes.
pub(super) const CLASS_LEVEL: u32 = 3;
const LEVEL_REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const MAX_FILES: usize = 16_384;

/// The storage class state that all clones of a client share.
#[derive(Debug, Default)]
pub(crate) struct ClassState {
    /// The highest level that a leader has reported.
    level: AtomicU32,
    /// The time of the last refresh of `level`. A panic cannot leave it inconsistent, and `Client` must stay unwind
    /// safe.
    level_refreshed: AssertUnwindSafe<tokio::sync::Mutex<Option<Instant>>>,
    /// The storage classes of recently used files. They select the medium of blocks that are written before they are
    /// committed to a file. After a cache miss, the leader moves the blocks to the right medium.
    files: Mutex<HashMap<InodeId, Arc<str>>>,
}

impl ClassState {
    pub(super) fn record_level(&self, level: u32) {
        self.level.fetch_max(level, Ordering::Relaxed);
    }

    /// Records the result of `query`, which runs at most once a second.
    pub(super) async fn refresh_level(&self, query: impl Future<Output = Option<u32>>) {
        let mut refreshed = self.level_refreshed.lock().await;
        if refreshed.is_none_or(|at| at.elapsed() >= LEVEL_REFRESH_INTERVAL) {
            self.record_level(query.await.unwrap_or(0));
            *refreshed = Some(Instant::now());
        }
    }

    pub(crate) fn level(&self) -> u32 {
        self.level.load(Ordering::Relaxed)
    }

    pub(super) fn record_file(&self, file: &v1::Attributes) {
        let mut files = self.files();
        let inode = InodeId::new(file.inode);
        if file.storage_class.is_empty() {
            files.remove(&inode);
        } else if files.get(&inode).is_none_or(|known| **known != *file.storage_class) {
            if files.len() >= MAX_FILES {
                files.clear();
            }
            files.insert(inode, file.storage_class.as_str().into());
        }
    }

    /// Returns the class that a file had in the last reply about it, if that is still cached.
    pub(crate) fn of_file(&self, inode: InodeId) -> Option<Arc<str>> {
        self.files().get(&inode).cloned()
    }

    fn files(&self) -> MutexGuard<'_, HashMap<InodeId, Arc<str>>> {
        self.files.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(inode: u64, class: &str) -> v1::Attributes {
        v1::Attributes { inode, storage_class: class.to_owned(), ..Default::default() }
    }

    #[test]
    fn cache_follows_the_last_reply_and_is_bounded() {
        let state = ClassState::default();
        for (class, expected) in [("FAST", Some("FAST")), ("WARM", Some("WARM")), ("", None)] {
            state.record_file(&file(7, class));
            assert_eq!(state.of_file(InodeId::new(7)).as_deref(), expected);
        }
        (1..=2 * MAX_FILES as u64 + 1).for_each(|inode| state.record_file(&file(inode, "FAST")));
        assert!(state.files().len() <= MAX_FILES);
    }
}
