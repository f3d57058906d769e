//! The metrics of the leader's background tasks.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::KindLabel;

pub(crate) struct LeaderMetrics {
    rounds: Family<KindLabel, Histogram>,
    task_seconds: Family<KindLabel, Counter<f64, AtomicU64>>,
    scanned: Family<KindLabel, Counter>,
    pub(crate) placement_searches: Counter,
    pub(crate) index_complete: Gauge,
}

impl Default for LeaderMetrics {
    fn default() -> Self {
        Self {
            rounds: Family::new_with_constructor(telemetry::latencies),
            task_seconds: Family::default(),
            scanned: Family::default(),
            placement_searches: Counter::default(),
            index_complete: Gauge::default(),
        }
    }
}

impl LeaderMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "round_duration_seconds",
            "Time for one step of all tasks of a thread (leader)",
            self.rounds.clone(),
        );
        registry.register("task_seconds", "Time spent in each background task (leader)", self.task_seconds.clone());
        registry.register(
            "scanned_items",
            "Blocks and stripes that scans have examined (leader)",
            self.scanned.clone(),
        );
        registry.register("placement_searches", "Placements that ranked all volumes", self.placement_searches.clone());
        registry.register(
            "replica_index_complete",
            "1 if the replica index contains all blocks",
            self.index_complete.clone(),
        );
    }

    pub(crate) fn add_round(&self, kind: &'static str, elapsed: Duration) {
        self.rounds.get_or_create(&KindLabel { kind }).observe(elapsed.as_secs_f64());
    }

    pub(crate) fn add_step(&self, kind: &'static str, elapsed: Duration) {
        self.task_seconds.get_or_create(&KindLabel { kind }).inc_by(elapsed.as_secs_f64());
    }

    pub(crate) fn add_scanned(&self, kind: &'static str, items: usize) {
        self.scanned.get_or_create(&KindLabel { kind }).inc_by(items as u64);
    }
}
