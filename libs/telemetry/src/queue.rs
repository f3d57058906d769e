//! Gauges for the depth of a queue and the age of its oldest item.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

/// Tracks the depth and age of a queue. It is cheap enough to update for every message.
#[derive(Debug, Default)]
pub struct QueueGauge {
    depth: AtomicU64,
    /// The time from which the age is measured: when the queue last became non-empty, or the enqueue time of the newest
    /// dequeued item.
    oldest_nanos: AtomicU64,
}

/// A guard that counts as one queued item until it is dropped.
pub struct QueuedGuard {
    queue: Arc<QueueGauge>,
    entered: u64,
}

impl fmt::Debug for QueuedGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueuedGuard").field("entered", &self.entered).finish_non_exhaustive()
    }
}

/// Returns the nanoseconds since the first call.
fn now() -> u64 {
    static START: OnceLock<Instant> = OnceLock::new();
    u64::try_from(START.get_or_init(Instant::now).elapsed().as_nanos()).unwrap_or(u64::MAX)
}

impl QueueGauge {
    /// Records that an item has entered the queue.
    pub fn enter(self: &Arc<Self>) -> QueuedGuard {
        let entered = now();
        if self.depth.fetch_add(1, Ordering::AcqRel) == 0 {
            self.oldest_nanos.fetch_max(entered, Ordering::AcqRel);
        }
        QueuedGuard { queue: Arc::clone(self), entered }
    }

    pub fn depth(&self) -> u64 {
        self.depth.load(Ordering::Acquire)
    }

    /// Returns an upper bound on the wait of the oldest item, or zero if the queue is empty. For a queue that is not
    /// FIFO, the result may be too low.
    pub fn age(&self) -> Duration {
        match self.depth() {
            0 => Duration::ZERO,
            _ => Duration::from_nanos(now().saturating_sub(self.oldest_nanos.load(Ordering::Acquire))),
        }
    }
}

impl Drop for QueuedGuard {
    fn drop(&mut self) {
        self.queue.oldest_nanos.fetch_max(self.entered, Ordering::AcqRel);
        self.queue.depth.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A collector that exports named queues as `queue_depth` and `queue_oldest_seconds`.
#[derive(Debug, Default)]
pub struct QueueGauges(Vec<(String, Arc<QueueGauge>)>);

impl QueueGauges {
    pub fn add(&mut self, name: impl Into<String>, queue: &Arc<QueueGauge>) {
        self.0.push((name.into(), Arc::clone(queue)));
    }
}

impl Collector for QueueGauges {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let help = "Messages that wait.";
        let mut depth = encoder.encode_descriptor("queue_depth", help, None, MetricType::Gauge)?;
        for (name, queue) in &self.0 {
            let value = ConstGauge::new(i64::try_from(queue.depth()).unwrap_or(i64::MAX));
            value.encode(depth.encode_family(&[("queue", name.clone())])?)?;
        }
        let help = "How long the oldest message that waits has waited at most.";
        let mut oldest = encoder.encode_descriptor("queue_oldest_seconds", help, None, MetricType::Gauge)?;
        for (name, queue) in &self.0 {
            ConstGauge::new(queue.age().as_secs_f64()).encode(oldest.encode_family(&[("queue", name.clone())])?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::registry::Registry;

    use super::*;

    /// Spins until the clock advances.
    fn tick() {
        let before = now();
        while now() == before {
            std::hint::spin_loop();
        }
    }

    #[test]
    fn age_tracks_oldest_item_and_is_zero_when_empty() {
        let queue = Arc::new(QueueGauge::default());
        tick();
        assert_eq!((queue.depth(), queue.age()), (0, Duration::ZERO));
        let first = queue.enter();
        tick();
        let second = queue.enter();
        assert_eq!(queue.depth(), 2);
        assert!(queue.age() > Duration::ZERO);
        drop(first);
        assert_eq!(queue.depth(), 1);
        let wait_nanos = now() - second.entered;
        let age = queue.age();
        assert!(age >= Duration::from_nanos(wait_nanos), "an upper bound: {age:?}, {wait_nanos}");
        drop(second);
        assert_eq!((queue.depth(), queue.age()), (0, Duration::ZERO));
        tick();
        let third = queue.enter();
        assert!(queue.age() <= Duration::from_nanos(now() - third.entered), "earlier items do not count");
    }

    #[test]
    fn queues_are_exported_by_name() {
        let queue = Arc::new(QueueGauge::default());
        let mut queues = QueueGauges::default();
        queues.add("log", &queue);
        let mut registry = Registry::with_prefix("ashlar_x");
        registry.register_collector(Box::new(queues));
        let text = crate::text(&registry);
        for line in ["ashlar_x_queue_depth{queue=\"log\"} 0", "ashlar_x_queue_oldest_seconds{queue=\"log\"} 0.0"] {
            assert!(text.lines().any(|actual| actual == line), "{line} in {text}");
        }
    }
}
