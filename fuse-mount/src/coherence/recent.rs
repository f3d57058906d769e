//! Remembers briefly which untracked inodes have no extended attributes. `ls -l` requests those right after it has read
//! the entries, also in directories that are too large or too many to track.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use types::InodeId;

/// The maximum number of inodes, which exceeds what a listing reads within their lifetime.
const MAX_INODES: usize = 1 << 16;

/// Inodes without extended attributes, each with the time at which the kernel received it.
#[derive(Debug, Default)]
pub(super) struct NoXattrCache(HashMap<InodeId, Instant>);

impl NoXattrCache {
    pub(super) fn insert(&mut self, inode: InodeId, now: Instant) {
        if self.0.len() >= MAX_INODES {
            self.0.clear();
        }
        self.0.insert(inode, now);
    }

    /// Returns whether an inode was inserted less than `lifetime` ago.
    pub(super) fn contains(&self, inode: InodeId, now: Instant, lifetime: Duration) -> bool {
        self.0.get(&inode).is_some_and(|inserted_at| now.duration_since(*inserted_at) < lifetime)
    }

    pub(super) fn forget(&mut self, inode: InodeId) {
        self.0.remove(&inode);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
