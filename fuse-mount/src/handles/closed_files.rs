//! Caches the attributes of recently closed files. While they are unchanged ([`Coherence::is_unchanged`]), stat(2) and
//! reopening for reading need no request.
//!
//! [`Coherence::is_unchanged`]: crate::coherence::Coherence::is_unchanged

use std::collections::HashMap;

use client::Attributes;
use nonpoison::{Mutex, MutexGuard};
use types::InodeId;

use crate::coherence::CacheTicket;

/// The maximum number of files. The cache is cleared when it is full.
const MAX_FILES: usize = 1 << 15;

/// The attributes of closed files, each with the ticket of its request.
#[derive(Debug, Default)]
pub(crate) struct ClosedFiles(Mutex<HashMap<InodeId, (Attributes, CacheTicket)>>);

impl ClosedFiles {
    fn files(&self) -> MutexGuard<'_, HashMap<InodeId, (Attributes, CacheTicket)>> {
        self.0.lock()
    }

    pub(crate) fn insert(&self, attributes: Attributes, ticket: CacheTicket) {
        let mut files = self.files();
        if files.len() >= MAX_FILES {
            files.clear();
        }
        files.insert(attributes.inode, (attributes, ticket));
    }

    pub(crate) fn get(&self, inode: InodeId) -> Option<(Attributes, CacheTicket)> {
        self.files().get(&inode).cloned()
    }

    /// Removes a file that has been opened again.
    pub(crate) fn forget(&self, inode: InodeId) {
        self.files().remove(&inode);
    }
}
