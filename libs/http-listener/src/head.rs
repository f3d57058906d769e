//! A header timeout that starts at the first byte of a request. hyper starts it at the end of the previous response,
//! which would close idle keep-alive connections.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

/// The number of completed reads on a connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReadCount(Arc<AtomicU64>);

impl ReadCount {
    pub(crate) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The timer that hyper uses for the header timeout of one connection.
#[derive(Debug)]
pub(crate) struct HeadTimer {
    reads: ReadCount,
    /// Whether a timeout was requested before. The first one starts at once, because bytes were already read to detect
    /// the HTTP version.
    was_used: AtomicBool,
}

impl HeadTimer {
    pub(crate) fn new(reads: ReadCount) -> Self {
        Self { reads, was_used: AtomicBool::new(false) }
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        let initial_reads = if self.was_used.swap(true, Ordering::Relaxed) { self.reads.get() } else { 0 };
        Box::pin(HeadDeadline { reads: self.reads.clone(), initial_reads, duration, sleep: None })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(self.now()))
    }
}

struct HeadDeadline {
    reads: ReadCount,
    initial_reads: u64,
    duration: Duration,
    /// The running timeout, or `None` until the first byte arrives.
    sleep: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Sleep for HeadDeadline {}

impl Future for HeadDeadline {
    type Output = ();

    /// No waker is needed before the first byte: the same task waits for the socket, and polls again when data arrives.
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.reads.get() == self.initial_reads {
            return Poll::Pending;
        }
        let duration = self.duration;
        self.sleep.get_or_insert_with(|| Box::pin(tokio::time::sleep(duration))).as_mut().poll(context)
    }
}
