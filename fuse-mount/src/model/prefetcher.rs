//! Runs the requests that go ahead of a scan, and lets the scan wait for their results.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::User;
use nonpoison::Mutex;
use tokio::sync::watch;
use types::InodeId;

use super::scan_cache::ScanCache;

/// The time after which a prefetch is abandoned. It may wait for something that the program does not need, such as the
/// content of a file that is only opened.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// A value that can be prefetched.
pub(crate) trait PrefetchedValue: Send + Sync + 'static {
    /// Returns an estimate of its memory in bytes.
    fn size(&self) -> usize;
}

/// The result of a prefetch. If the prefetch fails, the channel closes without a value.
type PendingValue<T> = watch::Receiver<Option<Arc<T>>>;

/// The prefetched values of one kind, by inode. Callers must check that a value is still current.
#[derive(Debug)]
pub(crate) struct Prefetcher<T>(Arc<Mutex<ScanCache<PendingValue<T>>>>);

impl<T: PrefetchedValue> Prefetcher<T> {
    /// Creates a prefetcher that keeps up to `capacity` bytes. Must be called on a runtime.
    pub(crate) fn new(capacity: usize) -> Self {
        let cache = Arc::new(Mutex::new(ScanCache::new(capacity)));
        let weak = Arc::downgrade(&cache);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(EXPIRY_INTERVAL).await;
                let Some(cache) = weak.upgrade() else { return };
                cache.lock().expire(Instant::now());
            }
        });
        Self(cache)
    }

    /// Records a visit of the first inode of `window`, which continues with its successors, and prefetches them if the
    /// user is scanning.
    pub(crate) fn advance<F: Future<Output = Option<T>> + Send + 'static>(
        &self,
        user: &User,
        window: &[InodeId],
        is_current: impl FnOnce(&T) -> bool,
        fetch: impl Fn(InodeId) -> F,
    ) {
        let Some(&visited) = window.first() else { return };
        let cached = self.0.lock().get(user, visited).and_then(|pending| pending.borrow().clone());
        if cached.is_some_and(|value| !is_current(&value)) {
            // The same cause has probably outdated the successors, which would each miss in turn.
            window.iter().for_each(|inode| self.discard(*inode));
        }
        self.0.lock().visit(user, visited, Instant::now());
        self.extend(user, window, window.get(1).copied(), fetch);
        // A value that was fetched for this very visit was not predicted, and must earn no credit later.
        self.0.lock().mark_visited(user, visited);
    }

    /// Prefetches the inodes of `window` if the user is scanning. `next` is the inode that a scan would visit next.
    pub(crate) fn extend<F: Future<Output = Option<T>> + Send + 'static>(
        &self,
        user: &User,
        window: &[InodeId],
        next: Option<InodeId>,
        fetch: impl Fn(InodeId) -> F,
    ) {
        let now = Instant::now();
        let mut senders = Vec::new();
        let mut cache = self.0.lock();
        if let Some(next) = next {
            cache.scan(user, now).predict(next);
        }
        for inode in cache.select(user, window, now) {
            let (sender, receiver) = watch::channel(None);
            cache.insert(user, inode, receiver, now);
            senders.push((inode, sender));
        }
        drop(cache);
        // `fetch` is called after the insertion, so any later `discard` applies to its result.
        for (inode, sender) in senders {
            let request = tokio::time::timeout(FETCH_TIMEOUT, fetch(inode));
            let cache = self.0.clone();
            tokio::spawn(async move {
                if let Ok(Some(value)) = request.await {
                    cache.lock().charge(inode, value.size());
                    sender.send_replace(Some(Arc::new(value)));
                }
            });
        }
    }

    /// Waits for the prefetch of an inode. Returns `None` if there is none, or if it fails or is discarded.
    pub(crate) async fn get(&self, user: &User, inode: InodeId) -> Option<Arc<T>> {
        let mut pending = self.0.lock().get(user, inode)?.clone();
        let value = pending.wait_for(Option::is_some).await.ok()?.clone();
        let is_kept = self.0.lock().get(user, inode)?.same_channel(&pending);
        value.filter(|_| is_kept)
    }

    /// Drops the value of an inode, even if it has not arrived yet.
    pub(crate) fn discard(&self, inode: InodeId) {
        self.0.lock().remove(inode);
    }
}
