//! Written data that the cluster has refused after write(2) had returned.
//!
//! A loss fails the next `fsync` of any file or directory, because a program may use that as a barrier for all earlier changes. It is also reported
//! to the leader, where `admin doctor` finds it.

use std::collections::BTreeMap;

use client::Client;
use nonpoison::{Mutex, MutexGuard};
use tracing::debug;
use types::{Code, InodeId};

use crate::error::{Cause, Error};

/// The maximum number of tracked files. One is enough to fail a barrier.
const MAX_FILES: usize = 1024;
/// The maximum number of files that a report lists.
const MAX_LISTED_FILES: usize = 5;

/// The lost writes of all files.
#[derive(Debug, Default)]
pub struct Losses(Mutex<LossRecord>);

#[derive(Debug, Default)]
struct LossRecord {
    /// The losses that no `fsync` or `write` has reported yet.
    unsynced: BTreeMap<InodeId, Cause>,
    /// The number of losses not yet reported to the leader, by file or directory.
    unpublished: BTreeMap<InodeId, u64>,
    /// All losses since the engine was started.
    total: usize,
}

impl LossRecord {
    fn add_unpublished(&mut self, inode: InodeId, count: u64) {
        if self.unpublished.len() < MAX_FILES {
            *self.unpublished.entry(inode).or_default() += count;
        }
    }
}

impl Losses {
    fn lock(&self) -> MutexGuard<'_, LossRecord> {
        self.0.lock()
    }

    pub(crate) fn total(&self) -> usize {
        self.lock().total
    }

    /// Records that a file has lost written data.
    pub(crate) fn add(&self, inode: InodeId, error: &Error) {
        // Data of a removed file does not count as lost.
        if error.has_code(Code::NotFound) {
            return;
        }
        let mut record = self.lock();
        record.total += 1;
        if record.unsynced.len() < MAX_FILES {
            record.unsynced.insert(inode, error.cause());
        }
        record.add_unpublished(inode, 1);
    }

    /// Clears the loss of a file after write(2) has returned the error.
    pub fn reported_to_writer(&self, inode: InodeId) {
        let mut record = self.lock();
        record.unsynced.remove(&inode);
        record.unpublished.remove(&inode);
    }

    /// Queues a report of a file that a killed predecessor was writing. It does not count as a loss of this engine.
    pub fn add_inherited(&self, inode: InodeId) {
        self.lock().add_unpublished(inode, 1);
    }

    /// Fails, once, if data was lost since the last barrier.
    pub fn barrier(&self) -> Result<(), Error> {
        std::mem::take(&mut self.lock().unsynced).pop_first().map_or(Ok(()), |(_, cause)| Err(cause.into()))
    }

    /// Reports these losses and the losses of deferred changes to the leader. After a failure they are kept for the
    /// next attempt.
    pub async fn publish(&self, client: &Client, mount: &str) {
        let losses = {
            let mut record = self.lock();
            client
                .take_lost_changes()
                .into_iter()
                .for_each(|(directory, count)| record.add_unpublished(directory, count as u64));
            std::mem::take(&mut record.unpublished)
        };
        if losses.is_empty() {
            return;
        }
        let inodes: Vec<InodeId> = losses.keys().copied().take(MAX_LISTED_FILES).collect();
        if let Err(error) = client.admin().report_lost_writes(mount, losses.values().sum(), &inodes).await {
            debug!(%error, "lost writes are not reported yet");
            let mut record = self.lock();
            losses.into_iter().for_each(|(inode, count)| record.add_unpublished(inode, count));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreported_loss_fails_one_barrier() {
        let losses = Losses::default();
        let inode = InodeId::new(7);
        let cause = Cause::Refused(Code::QuotaExceeded.into());
        losses.add(inode, &cause.into());
        assert_eq!(losses.barrier().map_err(|error| error.cause()), Err(cause));
        assert!(losses.barrier().is_ok());
        losses.add(inode, &cause.into());
        losses.reported_to_writer(inode);
        assert!(losses.barrier().is_ok() && losses.lock().unpublished.is_empty());
        assert_eq!(losses.total(), 2);
    }
}
