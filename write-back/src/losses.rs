//! Written data that the cluster has refused after write(2) had returned.
//!
//! A loss fails the next `fsync` of any file or directory, because a program may use that as a barrier for all earlier changes. The `fsync` of another
//! file may be that of another program, so the loss is kept for the next `fsync` of its own file or of a directory. It is also reported to the
//! leader, where `admin doctor` finds it.

use std::collections::BTreeMap;
use std::fmt;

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
    observer: Option<LossObserver>,
}

/// The function that was passed to [`Losses::observe`].
struct LossObserver(Box<dyn FnMut(bool) + Send>);

impl fmt::Debug for LossObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LossObserver")
    }
}

#[derive(Debug, Clone, Copy)]
struct UnreportedLoss {
    cause: Cause,
    /// Whether the `fsync` of another file has failed since.
    has_failed_a_sync: bool,
}

impl LossRecord {
    /// Changes the unreported losses, and notifies the observer if the first has appeared or the last is gone.
    fn update_unreported<T>(&mut self, change: impl FnOnce(&mut BTreeMap<InodeId, UnreportedLoss>) -> T) -> T {
        let was_empty = self.unreported.is_empty();
        let result = change(&mut self.unreported);
        if let Some(LossObserver(report)) = self.observer.as_mut().filter(|_| self.unreported.is_empty() != was_empty) {
            report(was_empty);
        }
        result
    }

    fn add_unreported(&mut self, inode: InodeId, cause: Cause) {
        self.update_unreported(|losses| losses.insert(inode, UnreportedLoss { cause, has_failed_a_sync: false }));
    }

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
        record.add_unreported(key, error.cause());
        record.add_unpublished(inode, 1);
    }

    /// Clears the loss of a file after write(2) has returned that loss.
    pub fn reported_to_writer(&self, inode: InodeId) {
        let mut record = self.lock();
        record.update_unreported(|losses| losses.remove(&inode));
        record.unpublished.remove(&inode);
    }

    /// Queues a report of a file that a killed predecessor was writing. It does not count as a loss of this engine.
    pub fn add_inherited(&self, inode: InodeId) {
        self.lock().add_unpublished(inode, 1);
    }

    /// Fails the next barrier, because a killed predecessor may have lost changes of any file. It does not count as a loss
    /// of this engine.
    pub fn add_inherited_changes(&self, directory: InodeId) {
        let mut record = self.lock();
        record.add_unreported(InodeId::ROOT, Cause::Refused(Code::Io.into()));
        record.add_unpublished(directory, 1);
    }

    /// Calls `report` with `true` when a loss awaits a barrier, and with `false` when none is left. It must be set
    /// before the first loss, and must neither block nor use the engine.
    pub fn observe(&self, report: impl FnMut(bool) + Send + 'static) {
        self.lock().observer = Some(LossObserver(Box::new(report)));
    }

    /// Fails, once, if data was lost since the last barrier.
    pub fn barrier(&self) -> Result<(), Error> {
        self.lock().update_unreported(std::mem::take).pop_first().map_or(Ok(()), |(_, loss)| Err(loss.cause.into()))
    }

    /// Like [`Self::barrier`], for the `fsync` of one file. It keeps the losses of other files.
    pub fn file_barrier(&self, inode: InodeId) -> Result<(), Error> {
        let mut record = self.lock();
        let mut cause = record.update_unreported(|losses| losses.remove(&inode)).map(|loss| loss.cause);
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
    fn inherited_changes_are_observed_until_a_directory_is_synced() {
        let (sender, reports) = std::sync::mpsc::channel();
        let losses = Losses::default();
        losses.observe(move |is_unreported| sender.send(is_unreported).expect("the receiver exists"));
        losses.add_inherited_changes(InodeId::new(5));
        assert!(losses.file_barrier(InodeId::new(7)).is_err());
        assert_eq!(reports.try_iter().collect::<Vec<_>>(), [true]);
        assert!(losses.barrier().is_err() && losses.barrier().is_ok());
        assert_eq!((reports.try_iter().collect::<Vec<_>>(), losses.total()), (vec![false], 0));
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
