//! The directories that have a quota. The state has no index of them, so each member follows its writes, and searches the older rows
//! when the list is first needed.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Instant;

use namespace::query;
use namespace::view::{RowWrite, ViewError};
use nonpoison::Mutex;
use types::InodeId;

use crate::state::store::StateStore;

/// The number of directories that one step of the search reads.
const PAGE: usize = 4096;

#[derive(Debug)]
pub(crate) struct QuotaDirectories {
    /// It may also have directories that have lost their quota during the search.
    found: Mutex<BTreeSet<InodeId>>,
    /// The last directory that the search has read, or `None` once it is complete. It is held during a step.
    cursor: Mutex<Option<InodeId>>,
}

impl Default for QuotaDirectories {
    fn default() -> Self {
        Self { found: Mutex::default(), cursor: Mutex::new(Some(InodeId::NONE)) }
    }
}

impl QuotaDirectories {
    /// Follows the writes of a batch.
    pub(crate) fn update(&self, writes: &[RowWrite]) -> Result<(), ViewError> {
        let written = query::quotas_written_by(writes)?;
        let mut found = self.found.lock();
        for (directory, has_quota) in written {
            if has_quota {
                found.insert(directory)
            } else {
                found.remove(&directory)
            };
        }
        Ok(())
    }

    /// Starts the search again, after the state was replaced.
    pub(crate) fn restart_search(&self) {
        *self.cursor.lock() = Some(InodeId::NONE);
    }

    /// Continues the search until `deadline`, and returns whether it is complete. It blocks on the disk.
    pub(crate) fn search(&self, store: &StateStore, deadline: Instant) -> Result<bool, ViewError> {
        loop {
            let mut cursor = self.cursor.lock();
            let Some(after) = cursor.filter(|_| Instant::now() < deadline) else { return Ok(cursor.is_none()) };
            let (directories, next) = query::find_quotas(&store.state().snapshot_for_scan(), after, PAGE)?;
            self.found.lock().extend(directories);
            *cursor = next;
        }
    }

    /// Returns the first known directory after an inode number.
    pub(crate) fn next_after(&self, directory: InodeId) -> Option<InodeId> {
        self.found.lock().range((Bound::Excluded(directory), Bound::Unbounded)).next().copied()
    }
}
