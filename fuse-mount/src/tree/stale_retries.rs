//! Threads whose system call the kernel repeats after `ESTALE`.
//!
//! A lookup and the request that uses its result are separate, and another machine can replace the file between them. The kernel then
//! repeats the system call only once, so the second lookup must return a file that cannot disappear.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};

/// An upper bound on the duration of a repeated system call.
pub(crate) const RETRY_WINDOW: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct StaleRetries(Mutex<HashMap<u32, Instant>>);

impl StaleRetries {
    /// Records that `thread` receives `ESTALE`.
    pub(crate) fn record(&self, thread: u32) {
        let mut threads = self.lock();
        threads.retain(|_, since| since.elapsed() < RETRY_WINDOW);
        threads.insert(thread, Instant::now());
    }

    pub(crate) fn is_retrying(&self, thread: u32) -> bool {
        self.lock().get(&thread).is_some_and(|since| since.elapsed() < RETRY_WINDOW)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u32, Instant>> {
        self.0.lock()
    }
}
