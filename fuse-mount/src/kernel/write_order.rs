//! Keeps a read from refilling the page cache with bytes that a running write replaces.
//!
//! Linux copies a write into the cached pages, and unlocks them before it sends the request. If they are then invalidated, a read
//! fetches them again, and nothing repairs them when the write ends. Programs would read old bytes after their own `fsync`.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use fuser::INodeNo;
use nonpoison::Mutex;
use tokio::sync::Notify;

/// The number of reads that are remembered. It covers those that other threads receive while one is preempted.
const RECENT_READS: usize = 64;

/// A read or a write of the kernel.
#[derive(Debug, Clone)]
pub(crate) struct Transfer {
    /// The number of the request. It grows in the order in which the kernel has queued them.
    pub(crate) unique: u64,
    pub(crate) inode: INodeNo,
    pub(crate) range: Range<u64>,
}

impl Transfer {
    pub(crate) const fn new(unique: u64, inode: INodeNo, offset: u64, length: u64) -> Self {
        Self { unique, inode, range: offset..offset.saturating_add(length) }
    }

    fn must_follow(&self, write: &Self) -> bool {
        self.inode == write.inode
            && self.unique > write.unique
            && self.range.start < write.range.end
            && write.range.start < self.range.end
    }
}

#[derive(Debug, Default)]
pub(crate) struct WriteOrder {
    state: Mutex<Transfers>,
    write_ended: Notify,
}

#[derive(Debug, Default)]
struct Transfers {
    running_writes: Vec<Transfer>,
    recent_reads: VecDeque<Transfer>,
}

/// Delays later reads of its range until it is dropped.
#[derive(Debug)]
pub(crate) struct OrderedWrite {
    order: Arc<WriteOrder>,
    unique: u64,
    /// Whether another thread has already served such a read. The caller must then invalidate the pages after the write.
    pub(crate) is_overtaken: bool,
}

impl WriteOrder {
    pub(crate) fn begin_write(self: &Arc<Self>, write: Transfer) -> OrderedWrite {
        let (unique, mut state) = (write.unique, self.state.lock());
        let is_overtaken = state.recent_reads.iter().any(|read| read.must_follow(&write));
        state.running_writes.push(write);
        OrderedWrite { order: Arc::clone(self), unique, is_overtaken }
    }

    /// Waits for the earlier writes of the range.
    pub(crate) async fn begin_read(&self, read: Transfer) {
        loop {
            // Created before the check, so that it sees a write that ends in between.
            let write_ended = self.write_ended.notified();
            if self.try_begin_read(&read) {
                return;
            }
            write_ended.await;
        }
    }

    fn try_begin_read(&self, read: &Transfer) -> bool {
        let mut state = self.state.lock();
        if state.running_writes.iter().any(|write| read.must_follow(write)) {
            return false;
        }
        if state.recent_reads.len() == RECENT_READS {
            state.recent_reads.pop_front();
        }
        state.recent_reads.push_back(read.clone());
        true
    }
}

impl Drop for OrderedWrite {
    fn drop(&mut self) {
        self.order.state.lock().running_writes.retain(|write| write.unique != self.unique);
        self.order.write_ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;

    const fn page(unique: u64, inode: u64, number: u64) -> Transfer {
        Transfer::new(unique, INodeNo(inode), number * 4096, 4096)
    }

    #[test]
    fn read_waits_only_for_earlier_writes_of_its_range() {
        let order = Arc::<WriteOrder>::default();
        let write = order.begin_write(page(10, 2, 1));
        for unrelated in [page(8, 2, 1), page(12, 3, 1), page(12, 2, 0), page(12, 2, 2)] {
            assert!(order.begin_read(unrelated).now_or_never().is_some());
        }
        let mut read = pin!(order.begin_read(page(14, 2, 1)));
        assert!(read.as_mut().now_or_never().is_none());
        drop(write);
        assert!(read.now_or_never().is_some());
    }

    #[test]
    fn write_notices_a_later_read_that_was_served_first() {
        let order = Arc::<WriteOrder>::default();
        assert!(order.begin_read(page(12, 2, 1)).now_or_never().is_some());
        let is_overtaken = |write| order.begin_write(write).is_overtaken;
        assert_eq!([page(10, 2, 1), page(10, 2, 2), page(14, 2, 1)].map(is_overtaken), [true, false, false]);
    }
}
