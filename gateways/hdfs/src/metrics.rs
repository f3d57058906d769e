//! The metrics of a gateway.

use std::time::Instant;

use http_listener::HttpConnectionMetrics;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use telemetry::{UsageCounter, UsageMetrics};

type Labels<const N: usize> = [(&'static str, &'static str); N];

const USAGE_COUNTERS: [UsageCounter; 3] = [
    ("calls", "Calls of RPC and WebHDFS."),
    ("read_bytes", "Bytes of files sent to clients."),
    ("written_bytes", "Bytes of files received from clients."),
];

#[derive(Debug)]
pub(crate) struct HdfsMetrics {
    registry: Registry,
    calls: Family<Labels<2>, Counter>,
    latencies: Family<Labels<1>, Histogram, fn() -> Histogram>,
    pub(crate) connections: HttpConnectionMetrics,
    read_bytes: Counter,
    written_bytes: Counter,
    users: UsageMetrics<String, 3>,
    pub(crate) streams: Gauge,
    pub(crate) failed_transfers: Counter,
    pub(crate) refused_logins: Counter,
    pub(crate) invalid_messages: Counter,
    pub(crate) unavailable_peers: Gauge,
    pub(crate) stuck_trash: Gauge,
}

impl HdfsMetrics {
    pub(crate) fn new() -> Self {
        let mut metrics = Self {
            registry: Registry::with_prefix("ashlar_hdfs"),
            calls: Family::default(),
            latencies: Family::new_with_constructor(telemetry::latencies),
            connections: HttpConnectionMetrics::default(),
            read_bytes: Counter::default(),
            written_bytes: Counter::default(),
            users: UsageMetrics::new("user", USAGE_COUNTERS),
            streams: Gauge::default(),
            failed_transfers: Counter::default(),
            refused_logins: Counter::default(),
            invalid_messages: Counter::default(),
            unavailable_peers: Gauge::default(),
            stuck_trash: Gauge::default(),
        };
        let registry = &mut metrics.registry;
        registry.register("calls", "Calls, by method and by exception class or `ok`", metrics.calls.clone());
        registry.register("call_seconds", "Time until the reply to a call", metrics.latencies.clone());
        metrics.connections.register(registry);
        registry.register("read_bytes", "Bytes of files sent to clients", metrics.read_bytes.clone());
        registry.register("written_bytes", "Bytes of files received from clients", metrics.written_bytes.clone());
        registry.register_collector(Box::new(metrics.users.clone()));
        registry.register("streams", "Blocks that are being written", metrics.streams.clone());
        registry.register(
            "failed_transfers",
            "Reads and writes of blocks that failed",
            metrics.failed_transfers.clone(),
        );
        registry.register("refused_logins", "Failed authentications", metrics.refused_logins.clone());
        registry.register(
            "unavailable_peers",
            "Peers that do not reply or have another key",
            metrics.unavailable_peers.clone(),
        );
        registry.register(
            "invalid_messages",
            "Protected connections closed for a message that failed its check",
            metrics.invalid_messages.clone(),
        );
        registry.register(
            "stuck_trash",
            "Trash directories that the last pass could not empty",
            metrics.stuck_trash.clone(),
        );
        metrics
    }

    pub(crate) fn record_call(&self, method: &'static str, result: &'static str, started: Instant) {
        self.calls.get_or_create(&[("method", method), ("result", result)]).inc();
        self.latencies.get_or_create(&[("method", method)]).observe(started.elapsed().as_secs_f64());
    }

    pub(crate) fn record_caller(&self, user: &str) {
        self.users.record(user, [1, 0, 0], Instant::now());
    }

    pub(crate) fn record_read(&self, user: &str, bytes: usize) {
        self.read_bytes.inc_by(bytes as u64);
        self.users.record(user, [0, bytes as u64, 0], Instant::now());
    }

    pub(crate) fn record_write(&self, user: &str, bytes: usize) {
        self.written_bytes.inc_by(bytes as u64);
        self.users.record(user, [0, 0, bytes as u64], Instant::now());
    }

    pub(crate) fn text(&self) -> String {
        telemetry::text(&self.registry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documented_metrics_exist() {
        let metrics = HdfsMetrics::new();
        metrics.record_call("create", "ok", Instant::now());
        let text = metrics.text();
        let known = telemetry::names_in(&text, "ashlar_hdfs_");
        for page in [
            include_str!("../../../docs/operations/alerts.yml"),
            include_str!("../../../docs/operations/monitoring.md"),
        ] {
            assert!(telemetry::names_in(page, "ashlar_hdfs_").is_subset(&known));
        }
    }
}
