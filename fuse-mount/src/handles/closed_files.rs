//! Attributes of files that programs had open: opening one again for reading, and stat(2), need no request while nothing has changed
//! ([`Coherence::is_unchanged`]).
//!
//! [`Coherence::is_unchanged`]: crate::coherence::Coherence::is_unchanged

use std::collections::HashMap;

use client::Attributes;
use nonpoison::{Mutex, MutexGuard};
use types::InodeId;

use crate::coherence::Ticket;

/// Files at once. When there are more, all are dropped.
const MOST: usize = 1 << 15;

/// With the time at which the attributes were requested.
#[derive(Debug, Default)]
pub(crate) struct ClosedFiles(Mutex<HashMap<InodeId, (Attributes, Ticket)>>);

impl ClosedFiles {
    fn files(&self) -> MutexGuard<'_, HashMap<InodeId, (Attributes, Ticket)>> {
        self.0.lock()
    }

    pub(crate) fn note(&self, attributes: Attributes, ticket: Ticket) {
        let mut files = self.files();
        if files.len() >= MOST {
            files.clear();
        }
        files.insert(attributes.inode, (attributes, ticket));
    }

    pub(crate) fn get(&self, inode: InodeId) -> Option<(Attributes, Ticket)> {
        self.files().get(&inode).cloned()
    }

    /// It is open again.
    pub(crate) fn forget(&self, inode: InodeId) {
        self.files().remove(&inode);
    }
}
