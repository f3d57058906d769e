//! The time that the head of a request may take, from its first byte on. hyper counts from the end of the answer before, and so
//! would close connections that clients keep for their next request.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

/// How often bytes were received on a connection.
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

/// The timer that hyper measures heads with, for one connection.
#[derive(Debug)]
pub(crate) struct HeadTimer {
    reads: ReadCount,
    /// The first head has begun before hyper asks: its first bytes decide over the version of HTTP.
    later: AtomicBool,
}

impl HeadTimer {
    pub(crate) fn new(reads: ReadCount) -> Self {
        Self { reads, later: AtomicBool::new(false) }
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        let before = if self.later.swap(true, Ordering::Relaxed) { self.reads.get() } else { 0 };
        Box::pin(HeadDeadline { reads: self.reads.clone(), before, duration, sleep: None })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(self.now()))
    }
}

struct HeadDeadline {
    reads: ReadCount,
    before: u64,
    duration: Duration,
    /// From the first byte on.
    sleep: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Sleep for HeadDeadline {}

impl Future for HeadDeadline {
    type Output = ();

    /// Whoever waits for bytes is woken by them, and asks again.
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.reads.get() == self.before {
            return Poll::Pending;
        }
        let duration = self.duration;
        self.sleep.get_or_insert_with(|| Box::pin(tokio::time::sleep(duration))).as_mut().poll(context)
    }
}
