//! Tracks the files for which this client has a write journal or a flushed stream, and delivers recalls to their writers.

use std::collections::HashMap;
use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};
use proto::v1::op::Kind as Op;
use tokio_util::sync::CancellationToken;
use types::InodeId;

/// The open blocks of a client. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct OpenBlockRegistry(Arc<Mutex<HashMap<InodeId, RegisteredFile>>>);

#[derive(Debug, Default)]
struct RegisteredFile {
    /// The number of registrations. It exceeds one if opening a journal overlaps with an older journal of the file.
    registrations: usize,
    recall: CancellationToken,
}

/// Keeps a file in the registry until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenBlockRegistration {
    registry: OpenBlockRegistry,
    inode: InodeId,
    recall: CancellationToken,
}

impl OpenBlockRegistry {
    fn files(&self) -> MutexGuard<'_, HashMap<InodeId, RegisteredFile>> {
        self.0.lock()
    }

    pub(crate) fn register(&self, inode: InodeId) -> OpenBlockRegistration {
        let mut files = self.files();
        let file = files.entry(inode).or_default();
        file.registrations += 1;
        OpenBlockRegistration { registry: self.clone(), inode, recall: file.recall.clone() }
    }

    /// Delivers a recall. Returns `false` if the inode has no open block.
    pub(super) fn recall(&self, inode: InodeId) -> bool {
        self.files().get_mut(&inode).map(|file| std::mem::take(&mut file.recall).cancel()).is_some()
    }

    /// Returns whether an operation changes the content of a file with a journal. It must not be deferred, because it could then be
    /// committed after the replay of later records.
    pub(super) fn forbids_deferral(&self, op: &Op) -> bool {
        let place = match op {
            Op::WriteExtents(write) => &write.place,
            Op::Truncate(truncate) => &truncate.place,
            _ => return false,
        };
        place.as_ref().is_some_and(|place| self.files().contains_key(&InodeId::new(place.base)))
    }
}

impl OpenBlockRegistration {
    /// Resolves when the leader has recalled the journal.
    pub(crate) async fn recalled(&self) {
        self.recall.cancelled().await;
    }
}

impl Drop for OpenBlockRegistration {
    fn drop(&mut self) {
        let mut files = self.registry.files();
        let file = files.get_mut(&self.inode).expect("the file is registered");
        file.registrations -= 1;
        if file.registrations == 0 {
            files.remove(&self.inode);
        }
    }
}
