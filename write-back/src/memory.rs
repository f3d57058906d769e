//! The memory limit of dirty data.

use tokio::sync::{Notify, Semaphore};
use types::ByteSize;

/// A smaller limit would block writers whose writes have the maximum size.
const MIN_LIMIT: ByteSize = ByteSize::mib(8);

/// Counts the dirty bytes of all files, with one permit for each byte.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    permits: Semaphore,
    limit: usize,
    exhausted: Notify,
}

impl MemoryBudget {
    pub(crate) fn new(limit: ByteSize) -> Self {
        let limit = usize::try_from(limit.max(MIN_LIMIT).get()).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self { permits: Semaphore::new(limit), limit, exhausted: Notify::new() }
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
        self.permits.add_permits(usize::try_from(bytes).expect("it was in memory"));
    }

    pub(crate) fn used(&self) -> u64 {
        self.limit.saturating_sub(self.permits.available_permits()) as u64
    }

    /// Resolves when a writer has to wait for memory.
    pub(crate) async fn exhausted(&self) {
        self.exhausted.notified().await;
    }
}
