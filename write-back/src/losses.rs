//! Written data that the cluster has refused after write(2) had returned.
//!
//! A loss fails the next `fsync` of any file or directory, because a program may use that as a barrier for all earlier changes. The `fsync` of another
//! file may be that of another program, so the loss is kept for the next `fsync` of its own file or of a directory. It is also reported to the
//! leader, where `admin doctor` finds it.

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
    /// The losses that neither a call on their file nor the `fsync` of a directory has returned.
    unreported: BTreeMap<InodeId, UnreportedLoss>,
    /// The number of losses not yet reported to the leader, by file or directory.
    unpublished: BTreeMap<InodeId, u64>,
    /// All losses since the engine was started.
    total: usize,
}

#[derive(Debug, Clone, Copy)]
struct UnreportedLoss {
    cause: Cause,
    /// Whether the `fsync` of another file has failed since.
    has_failed_a_sync: bool,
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
        // Beyond the limit, the root stands for all further files. Only the `fsync` of a directory removes that entry.
        let key = if record.unreported.len() < MAX_FILES { inode } else { InodeId::ROOT };
        record.unreported.insert(key, UnreportedLoss { cause: error.cause(), has_failed_a_sync: false });
        record.add_unpublished(inode, 1);
    }

    /// Clears the loss of a file after write(2) has returned that loss.
    pub fn reported_to_writer(&self, inode: InodeId) {
        let mut record = self.lock();
        record.unreported.remove(&inode);
        record.unpublished.remove(&inode);
    }

    /// Queues a report of a file that a killed predecessor was writing. It does not count as a loss of this engine.
    pub fn add_inherited(&self, inode: InodeId) {
        self.lock().add_unpublished(inode, 1);
    }

    /// Fails, once, if data was lost since the last barrier.
    pub fn barrier(&self) -> Result<(), Error> {
        std::mem::take(&mut self.lock().unreported).pop_first().map_or(Ok(()), |(_, loss)| Err(loss.cause.into()))
    }

    /// Like [`Self::barrier`], for the `fsync` of one file. It keeps the losses of other files.
    pub fn file_barrier(&self, inode: InodeId) -> Result<(), Error> {
        let mut record = self.lock();
        let mut cause = record.unreported.remove(&inode).map(|loss| loss.cause);
        for loss in record.unreported.values_mut().filter(|loss| !loss.has_failed_a_sync) {
            loss.has_failed_a_sync = true;
            cause.get_or_insert(loss.cause);
        }
        cause.map_or(Ok(()), |cause| Err(cause.into()))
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

    #[test]
    fn sync_of_another_file_fails_once_and_keeps_the_loss() {
        let [first, second, other] = [7, 8, 9].map(InodeId::new);
        let losses = Losses::default();
        losses.add(first, &Cause::TooLarge.into());
        losses.add(second, &Cause::TooLarge.into());
        let failed = [other, other, first, first].map(|inode| losses.file_barrier(inode).is_err());
        assert_eq!(failed, [true, false, true, false]);
        assert!(losses.barrier().is_err() && losses.file_barrier(second).is_ok());
    }

    #[test]
    fn loss_beyond_the_limit_fails_a_barrier() {
        let losses = Losses::default();
        let inodes: Vec<InodeId> = (100..).take(MAX_FILES + 1).map(InodeId::new).collect();
        inodes.iter().for_each(|inode| losses.add(*inode, &Cause::TooLarge.into()));
        inodes[..MAX_FILES].iter().for_each(|inode| losses.reported_to_writer(*inode));
        assert!(losses.file_barrier(inodes[MAX_FILES]).is_err());
        assert!(losses.barrier().is_err() && losses.barrier().is_ok());
    }
}
