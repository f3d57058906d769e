//! The memory limit of dirty data.

use tokio::sync::{Notify, Semaphore, watch};
use types::ByteSize;

/// The minimum limit. A smaller one would block writes of the maximum size.
const MIN_LIMIT: ByteSize = ByteSize::mib(8);

/// Counts the dirty bytes of all files, with one permit for each byte.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    permits: Semaphore,
    limit: usize,
    exhausted: Notify,
    /// The dirty bytes of blocked files, which may not be released for a long time.
    pinned: watch::Sender<u64>,
}

impl MemoryBudget {
    pub(crate) fn new(limit: ByteSize) -> Self {
        let limit = usize::try_from(limit.max(MIN_LIMIT).get()).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self { permits: Semaphore::new(limit), limit, exhausted: Notify::new(), pinned: watch::Sender::new(0) }
    }

    /// Reserves memory if enough is free.
    pub(crate) fn try_reserve(&self, bytes: u32) -> bool {
        self.permits.try_acquire_many(bytes).map(|permit| permit.forget()).is_ok()
    }

    /// Signals [`Self::exhausted`], and waits until the memory is reserved.
    pub(crate) async fn reserve(&self, bytes: u32) {
        self.exhausted.notify_one();
        self.permits.acquire_many(bytes).await.expect("the semaphore is never closed").forget();
    }

    pub(crate) fn release(&self, bytes: u64) {
        self.permits.add_permits(usize::try_from(bytes).expect("a reserved size fits usize"));
    }

    pub(crate) fn used(&self) -> u64 {
        self.limit.saturating_sub(self.permits.available_permits()) as u64
    }

    /// Records that the blocked bytes of one file have changed from `old` to `new`.
    pub(crate) fn repin(&self, old: u64, new: u64) {
        self.pinned.send_modify(|pinned| *pinned = *pinned - old + new);
    }

    /// Returns the bytes of all blocked files.
    pub(crate) fn pinned(&self) -> u64 {
        *self.pinned.borrow()
    }

    /// Resolves while blocked files hold more than half of the memory.
    pub(crate) async fn mostly_pinned(&self) {
        let half = self.limit as u64 / 2;
        self.pinned.subscribe().wait_for(|pinned| *pinned > half).await.expect("self owns the sender");
    }

    /// Resolves when a writer has to wait for memory.
    pub(crate) async fn exhausted(&self) {
        self.exhausted.notified().await;
    }
}
