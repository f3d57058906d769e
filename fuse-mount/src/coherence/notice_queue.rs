//! Queues the notices for the kernel by inode, so that one that blocks delays no other inode. It does no IO.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use types::InodeId;

use super::dentry_key::DentryKey;
use super::kernel_notice::KernelNotice;

/// The number of queued names of one directory from which untracked names are omitted. Other clients can change any number
/// of those while a request blocks the directory, and they expire within a second.
const MAX_UNTRACKED_BACKLOG: usize = 1 << 12;

/// A sequence of batches that are sent one after the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Lane {
    Inode(InodeId),
    /// All evictions. They come in such numbers that they would otherwise occupy every sender.
    Evictions,
}

/// The notices of one lane, without duplicates.
#[derive(Debug)]
pub(super) struct NoticeBatch {
    lane: Lane,
    /// The position of its first notice among all batches.
    sequence: u64,
    names: HashSet<DentryKey>,
    evicted: Vec<(DentryKey, InodeId)>,
    length: Option<(InodeId, u64)>,
    pages: Option<InodeId>,
    unwatch: Option<InodeId>,
}

impl NoticeBatch {
    /// Removes and returns the notices. A length precedes the pages, and the end of a watch is last (invariant 4).
    pub(super) fn drain(&mut self) -> impl Iterator<Item = KernelNotice> {
        let names = self.names.drain().map(KernelNotice::Name);
        let evicted = self.evicted.drain(..).map(|(key, inode)| KernelNotice::Evicted(key, inode));
        names
            .chain(evicted)
            .chain(self.length.take().map(|(inode, length)| KernelNotice::Length(inode, length)))
            .chain(self.pages.take().map(KernelNotice::Pages))
            .chain(self.unwatch.take().map(KernelNotice::Unwatch))
    }
}

/// The notices that have not reached the kernel yet.
#[derive(Debug, Default)]
pub(super) struct NoticeQueue {
    pending: HashMap<Lane, NoticeBatch>,
    /// The lanes with a batch that is being sent.
    busy: HashSet<Lane>,
    /// The lanes that are pending and not busy, oldest first.
    ready: VecDeque<Lane>,
    /// The sequence numbers of the batches that are pending or being sent.
    unfinished: BTreeSet<u64>,
    next_sequence: u64,
}

impl NoticeQueue {
    pub(super) fn push(&mut self, notice: KernelNotice) {
        match notice {
            KernelNotice::Name(key) => drop(self.batch(Lane::Inode(key.directory)).names.insert(key)),
            KernelNotice::UntrackedName(key) => {
                let names = &mut self.batch(Lane::Inode(key.directory)).names;
                if names.len() < MAX_UNTRACKED_BACKLOG {
                    names.insert(key);
                }
            }
            KernelNotice::Pages(inode) => self.batch(Lane::Inode(inode)).pages = Some(inode),
            KernelNotice::Length(inode, length) => self.batch(Lane::Inode(inode)).length = Some((inode, length)),
            KernelNotice::Evicted(key, inode) => self.batch(Lane::Evictions).evicted.push((key, inode)),
            KernelNotice::Unwatch(directory) => self.batch(Lane::Inode(directory)).unwatch = Some(directory),
        }
    }

    fn batch(&mut self, lane: Lane) -> &mut NoticeBatch {
        self.pending.entry(lane).or_insert_with(|| {
            let sequence = self.next_sequence;
            self.next_sequence += 1;
            self.unfinished.insert(sequence);
            if !self.busy.contains(&lane) {
                self.ready.push_back(lane);
            }
            NoticeBatch {
                lane,
                sequence,
                names: HashSet::new(),
                evicted: Vec::new(),
                length: None,
                pages: None,
                unwatch: None,
            }
        })
    }

    /// Returns the number of batches that can be sent at the same time, including those that are being sent.
    pub(super) fn concurrency(&self) -> usize {
        self.ready.len() + self.busy.len()
    }

    /// Takes the oldest batch that can be sent. The caller must pass it to [`Self::finish`].
    pub(super) fn take(&mut self) -> Option<NoticeBatch> {
        let lane = self.ready.pop_front()?;
        self.busy.insert(lane);
        self.pending.remove(&lane)
    }

    /// Records that a batch has reached the kernel.
    pub(super) fn finish(&mut self, batch: &NoticeBatch) {
        self.unfinished.remove(&batch.sequence);
        self.busy.remove(&batch.lane);
        if self.pending.contains_key(&batch.lane) {
            self.ready.push_back(batch.lane);
        }
    }

    /// Returns the position that [`Self::progress`] reaches when all notices so far have reached the kernel.
    pub(super) const fn end(&self) -> u64 {
        self.next_sequence
    }

    /// Returns the position before which all batches have reached the kernel.
    pub(super) fn progress(&self) -> u64 {
        self.unfinished.first().copied().unwrap_or(self.next_sequence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(directory: u64, name: impl ToString) -> DentryKey {
        DentryKey { directory: InodeId::new(directory), name: name.to_string().into_bytes() }
    }

    #[test]
    fn blocked_inode_delays_only_itself_and_the_progress() {
        let mut queue = NoticeQueue::default();
        queue.push(KernelNotice::Name(key(1, "a")));
        let blocked = queue.take().expect("a batch");
        queue.push(KernelNotice::Name(key(1, "b")));
        queue.push(KernelNotice::Name(key(2, "c")));
        let end = queue.end();
        assert_eq!(queue.concurrency(), 2);
        let mut other = queue.take().expect("a batch of the other directory");
        assert_eq!(other.drain().collect::<Vec<_>>(), [KernelNotice::Name(key(2, "c"))]);
        queue.finish(&other);
        assert!(queue.take().is_none() && queue.progress() == 0);
        queue.finish(&blocked);
        let later = queue.take().expect("the notice behind the blocked one");
        queue.push(KernelNotice::Pages(InodeId::new(3)));
        assert!(queue.progress() < end);
        queue.finish(&later);
        assert_eq!(queue.progress(), end, "notices after the end do not count");
    }

    /// Checks invariants 4 and 5.
    #[test]
    fn backlog_is_merged_and_bounded_and_ends_with_the_unwatch() {
        let mut queue = NoticeQueue::default();
        queue.push(KernelNotice::Unwatch(InodeId::new(1)));
        (0..2 * MAX_UNTRACKED_BACKLOG).for_each(|index| queue.push(KernelNotice::UntrackedName(key(1, index))));
        (0..2).for_each(|_| queue.push(KernelNotice::Name(key(1, "tracked"))));
        let notices: Vec<_> = queue.take().expect("a batch").drain().collect();
        assert_eq!(notices.len(), MAX_UNTRACKED_BACKLOG + 2);
        assert!(notices.contains(&KernelNotice::Name(key(1, "tracked"))));
        assert_eq!(notices.last(), Some(&KernelNotice::Unwatch(InodeId::new(1))));
    }
}
