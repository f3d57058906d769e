//! The ordered queue of locally acknowledged operations that must still reach the leader.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use proto::v1;
use tokio::time::Instant;
use types::deferred::{BATCH_CHANGES, QUEUE_CHANGES, QUEUE_RAW_BYTES};
use types::{InodeId, SessionId};

use super::changes::ChangeEffects;
use crate::model::error::Fault;

/// The time for which a change waits for others to share its commit.
const BATCH_DELAY: Duration = Duration::from_millis(50);
/// The target size of a batch. The change that reaches it is the last one.
const BATCH_BYTES: usize = 256 << 10;
/// The maximum number of inodes with unreported lost changes.
const MAX_LOSSES: usize = 1 << 16;

#[derive(Debug)]
pub(super) enum DeferredItem {
    Change(Box<(v1::DeferredChange, ChangeEffects)>),
    /// A watch of a directory that an earlier change may create.
    Watch(InodeId, Arc<v1::Principal>),
    Return(InodeId),
}

#[derive(Debug)]
struct QueuedItem {
    sequence: u64,
    queued_at: Instant,
    session: SessionId,
    item: DeferredItem,
}

impl QueuedItem {
    fn change(&self) -> Option<&(v1::DeferredChange, ChangeEffects)> {
        if let DeferredItem::Change(change) = &self.item { Some(change) } else { None }
    }
}

/// A commit of the first items of the queue. They stay queued until it completes.
#[derive(Debug)]
pub(super) struct DeferredBatch {
    pub(super) session: SessionId,
    pub(super) commit: v1::CommitDeferred,
    pub(super) items: usize,
}

/// The function that was passed to [`Client::observe_pending_changes`](crate::Client::observe_pending_changes).
struct PendingObserver {
    report: Box<dyn FnMut(bool) + Send>,
    was_pending: bool,
}

impl fmt::Debug for PendingObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PendingObserver")
    }
}

#[derive(Debug, Default)]
pub(super) struct DeferredQueue {
    items: VecDeque<QueuedItem>,
    /// The sequence number of the newest item.
    last: u64,
    /// The sequence number of the newest change.
    last_change: u64,
    /// The sequence number of the newest item that a caller waits for.
    awaited_sequence: u64,
    raw_bytes: u64,
    /// Inodes whose removal is queued.
    removed: HashSet<InodeId>,
    losses: BTreeMap<InodeId, Arc<Fault>>,
    /// The last loss, until a barrier has reported it.
    unreported_loss: Option<Arc<Fault>>,
    /// Whether the sync of a file has failed since that loss.
    has_failed_a_file_sync: bool,
    /// The numbers of lost changes by delegated directory, until they are taken.
    losses_by_directory: BTreeMap<InodeId, usize>,
    lost_count: usize,
    /// The number of queued changes that modify an inode. Opening a file does not.
    modifications: usize,
    observer: Option<PendingObserver>,
}

impl DeferredQueue {
    pub(super) fn push(&mut self, session: SessionId, item: DeferredItem) {
        self.last += 1;
        let entry = QueuedItem { sequence: self.last, queued_at: super::clock::now(), session, item };
        if let Some((_, effects)) = entry.change() {
            self.last_change = self.last;
            self.raw_bytes += effects.raw_bytes;
            self.removed.extend(effects.removed);
            self.modifications += usize::from(!effects.changed.is_empty());
        }
        self.items.push_back(entry);
        self.notify_observer();
    }

    pub(super) fn set_observer(&mut self, report: Box<dyn FnMut(bool) + Send>) {
        self.observer = Some(PendingObserver { report, was_pending: false });
        self.notify_observer();
    }

    const fn is_pending(&self) -> bool {
        self.modifications > 0 || self.has_unreported_loss()
    }

    fn notify_observer(&mut self) {
        let is_pending = self.is_pending();
        if let Some(observer) = &mut self.observer
            && std::mem::replace(&mut observer.was_pending, is_pending) != is_pending
        {
            (observer.report)(is_pending);
        }
    }

    pub(super) const fn last(&self) -> u64 {
        self.last
    }

    pub(super) const fn last_change(&self) -> u64 {
        self.last_change
    }

    /// Returns the sequence number of the newest change, unless all changes are committed or reported as lost.
    pub(super) fn last_pending_change(&self) -> Option<u64> {
        self.is_pending().then_some(self.last_change)
    }

    /// Returns the sequence number up to which all items have left the queue.
    pub(super) fn completed(&self) -> u64 {
        self.items.front().map_or(self.last, |oldest| oldest.sequence - 1)
    }

    pub(super) fn is_full(&self) -> bool {
        self.items.len() >= QUEUE_CHANGES || self.raw_bytes >= QUEUE_RAW_BYTES
    }

    pub(super) fn removes(&self, inode: InodeId) -> bool {
        self.removed.contains(&inode)
    }

    /// Makes the items up to `sequence` due immediately.
    pub(super) fn expedite(&mut self, sequence: u64) {
        self.awaited_sequence = self.awaited_sequence.max(sequence);
    }

    /// Returns when the next batch is to be sent.
    pub(super) fn due(&self) -> Option<Instant> {
        let oldest = self.items.front()?;
        let is_urgent = oldest.sequence <= self.awaited_sequence || self.items.len() >= BATCH_CHANGES;
        Some(if is_urgent { oldest.queued_at } else { oldest.queued_at + BATCH_DELAY })
    }

    /// Builds the next batch, or returns `None` if the queue is empty. `first_unused_inode` is the lowest inode number
    /// that later changes may get.
    pub(super) fn batch(&self, first_unused_inode: u64) -> Option<DeferredBatch> {
        let session = self.items.front()?.session;
        let next_inode = self.items.iter().find_map(|entry| entry.change()?.0.inode).unwrap_or(first_unused_inode);
        let mut commit = v1::CommitDeferred { next_inode, ..Default::default() };
        let mut items = 0;
        let mut bytes = 0;
        let mut has_watches = false;
        for entry in self.items.iter().take(BATCH_CHANGES).take_while(|entry| entry.session == session) {
            match &entry.item {
                DeferredItem::Change(_) if bytes >= BATCH_BYTES => break,
                DeferredItem::Change(change) => {
                    bytes += change.0.encoded_len();
                    commit.changes.push(change.0.clone());
                }
                DeferredItem::Watch(..) => has_watches = true,
                // Watches are sent after the commit, and must be active before other clients can change anything.
                DeferredItem::Return(directory) if has_watches && !self.removes(*directory) => break,
                DeferredItem::Return(directory) => commit.returned.push(directory.get()),
            }
            items += 1;
        }
        Some(DeferredBatch { session, commit, items })
    }

    /// Removes and returns up to `items` items, stopping at the first change that was not applied. After such a
    /// refusal the returns stay queued, because the leader has ignored them.
    pub(super) fn pop(&mut self, items: usize, applied: usize) -> Vec<DeferredItem> {
        let mut changes = self.items.iter().take(items).enumerate().filter(|(_, entry)| entry.change().is_some());
        let end = changes.nth(applied).map_or(items, |(index, _)| index);
        let is_ignored = |entry: &QueuedItem| end < items && matches!(entry.item, DeferredItem::Return(_));
        let (returns, entries): (Vec<_>, Vec<_>) = self.items.drain(..end).partition(is_ignored);
        returns.into_iter().rev().for_each(|entry| self.items.push_front(entry));
        entries.iter().for_each(|entry| self.release(entry));
        self.notify_observer();
        entries.into_iter().map(|entry| entry.item).collect()
    }

    /// Drops the oldest change and all others of its delegation. Returns the directory and the number of lost
    /// changes.
    pub(super) fn fail(&mut self, fault: Fault) -> Option<(InodeId, usize)> {
        let directory = self.items.iter().find_map(QueuedItem::change)?.0.directory;
        let is_lost = |entry: &QueuedItem| entry.change().is_some_and(|(change, _)| change.directory == directory);
        let (lost_items, remaining_items): (VecDeque<_>, _) = self.items.drain(..).partition(is_lost);
        self.items = remaining_items;
        lost_items.iter().for_each(|entry| self.release(entry));
        // Opening a file changes nothing that programs could miss.
        let changed_inodes =
            lost_items.iter().filter_map(|entry| Some(&entry.change()?.1.changed)).filter(|inodes| !inodes.is_empty());
        let count = changed_inodes.clone().count();
        self.add_losses(changed_inodes.flatten().copied().collect(), fault);
        self.lost_count += count;
        if count > 0 && self.losses_by_directory.len() < MAX_LOSSES {
            *self.losses_by_directory.entry(InodeId::new(directory)).or_default() += count;
        }
        Some((InodeId::new(directory), count))
    }

    /// Records that these inodes have lost changes.
    pub(super) fn add_losses(&mut self, inodes: Vec<InodeId>, fault: Fault) {
        if inodes.is_empty() {
            return;
        }
        let fault = Arc::new(fault);
        while self.losses.len() > MAX_LOSSES {
            self.losses.pop_first();
        }
        self.losses.extend(inodes.into_iter().map(|inode| (inode, fault.clone())));
        self.unreported_loss = Some(fault);
        self.has_failed_a_file_sync = false;
        self.notify_observer();
    }

    pub(super) const fn has_unreported_loss(&self) -> bool {
        self.unreported_loss.is_some()
    }

    /// Returns a loss of this inode that neither its own sync nor a barrier has reported.
    pub(super) fn loss_of(&self, inode: InodeId) -> Option<Fault> {
        self.losses.get(&inode).filter(|_| self.has_unreported_loss()).cloned().map(Fault::ChangeLost)
    }

    fn release(&mut self, entry: &QueuedItem) {
        let Some((_, effects)) = entry.change() else { return };
        self.raw_bytes -= effects.raw_bytes;
        self.modifications -= usize::from(!effects.changed.is_empty());
        if let Some(inode) = effects.removed {
            self.removed.remove(&inode);
        }
    }

    /// Returns a loss of this inode, or else any loss that no barrier has reported.
    pub(super) fn take_loss(&mut self, inode: InodeId) -> Option<Fault> {
        let unreported_loss = self.unreported_loss.take();
        self.notify_observer();
        self.losses.remove(&inode).or(unreported_loss).map(Fault::ChangeLost)
    }

    /// Returns a loss of this file, or else any loss that no sync has reported. The next barrier still fails.
    pub(super) fn take_file_loss(&mut self, inode: InodeId) -> Option<Fault> {
        let is_first = !std::mem::replace(&mut self.has_failed_a_file_sync, true);
        let unreported_loss = self.unreported_loss.clone().filter(|_| is_first);
        self.losses.remove(&inode).or(unreported_loss).map(Fault::ChangeLost)
    }

    pub(super) fn take_lost_changes(&mut self) -> Vec<(InodeId, usize)> {
        std::mem::take(&mut self.losses_by_directory).into_iter().collect()
    }

    pub(super) fn uncommitted(&self) -> usize {
        self.lost_count + self.items.iter().filter_map(QueuedItem::change).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_pending_until_committed_or_reported() {
        let (sender, reports) = std::sync::mpsc::channel();
        let reported = || reports.try_iter().collect::<Vec<bool>>();
        let mut queue = DeferredQueue::default();
        queue.set_observer(Box::new(move |is_pending| sender.send(is_pending).expect("the receiver exists")));
        let session = SessionId::new(1);
        let modification = || {
            let effects = ChangeEffects { changed: vec![InodeId::new(5)], ..ChangeEffects::default() };
            DeferredItem::Change(Box::new((v1::DeferredChange::default(), effects)))
        };
        queue.push(session, DeferredItem::Change(Box::default()));
        assert!(reported().is_empty(), "no inode is modified");
        queue.push(session, modification());
        queue.push(session, modification());
        queue.pop(2, 2);
        assert_eq!(reported(), [true]);
        queue.pop(1, 1);
        assert_eq!(reported(), [false]);
        queue.push(session, modification());
        queue.fail(Fault::SessionLost);
        assert_eq!(
            [6, 6, 5, 5].map(|file| queue.take_file_loss(InodeId::new(file)).is_some()),
            [true, false, true, false]
        );
        assert_eq!(reported(), [true]);
        assert!(queue.take_loss(InodeId::ROOT).is_some());
        assert_eq!(reported(), [false]);
    }

    #[test]
    fn loss_of_a_file_lasts_until_its_sync_or_a_barrier() {
        let [synced, other, intact] = [5, 6, 7].map(InodeId::new);
        let mut queue = DeferredQueue::default();
        queue.add_losses(vec![synced, other], Fault::SessionLost);
        assert!(queue.take_file_loss(synced).is_some());
        assert_eq!([synced, other, intact].map(|file| queue.loss_of(file).is_some()), [false, true, false]);
        assert!(queue.take_loss(InodeId::ROOT).is_some());
        assert!(queue.loss_of(other).is_none() && queue.last_pending_change().is_none());
    }

    #[test]
    fn return_shares_a_batch_with_later_changes_and_outlasts_their_refusal() {
        let mut queue = DeferredQueue::default();
        let change = || DeferredItem::Change(Box::default());
        for item in [change(), DeferredItem::Return(InodeId::new(5)), change()] {
            queue.push(SessionId::new(1), item);
        }
        assert_eq!(queue.batch(0).map(|batch| batch.items), Some(3));
        assert_eq!(queue.pop(3, 1).len(), 1);
        assert!(queue.fail(Fault::SessionLost).is_some());
        let commit = queue.batch(0).expect("the return is queued").commit;
        assert_eq!((commit.changes.len(), commit.returned, queue.completed()), (0, vec![5], 1));
    }
}
