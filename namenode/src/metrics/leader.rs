//! The cost of the leader's work.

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
    pub(super) fn register(&self, to: &mut Registry) {
        to.register(
            "round_duration_seconds",
            "Time for one step of all tasks of a thread (leader)",
            self.rounds.clone(),
        );
        to.register("task_seconds", "Time spent in each background task (leader)", self.task_seconds.clone());
        to.register("scanned_items", "Blocks and stripes that scans have examined (leader)", self.scanned.clone());
        to.register("placement_searches", "Placements that ranked all volumes", self.placement_searches.clone());
        to.register(
            "replica_index_complete",
            "1 if the replica index contains all blocks",
            self.index_complete.clone(),
        );
    }

    pub(crate) fn add_round(&self, kind: &'static str, took: Duration) {
        self.rounds.get_or_create(&KindLabel { kind }).observe(took.as_secs_f64());
    }

    pub(crate) fn add_step(&self, kind: &'static str, took: Duration) {
        self.task_seconds.get_or_create(&KindLabel { kind }).inc_by(took.as_secs_f64());
    }

    pub(crate) fn add_scanned(&self, kind: &'static str, items: usize) {
        self.scanned.get_or_create(&KindLabel { kind }).inc_by(items as u64);
    }
}
