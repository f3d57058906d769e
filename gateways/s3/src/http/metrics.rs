//! The Prometheus metrics of the gateway.

use std::fmt;
use std::time::{Duration, Instant};

use http_listener::HttpConnectionMetrics;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use telemetry::{UsageCounter, UsageMetrics};

use crate::sharing::meter::MeterReading;

const USAGE_COUNTERS: [UsageCounter; 4] = [
    ("requests", "Requests answered."),
    ("received_bytes", "Bytes received in request bodies."),
    ("sent_bytes", "Bytes sent in response bodies."),
    ("throttled_requests", "Requests refused because of a limit."),
];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct S3RequestLabels {
    operation: String,
    status: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct S3OperationLabels {
    operation: String,
}

pub(crate) struct S3Metrics {
    registry: Registry,
    requests: Family<S3RequestLabels, Counter>,
    durations: Family<S3OperationLabels, Histogram, fn() -> Histogram>,
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
    pub(crate) in_flight: Gauge,
    pub(crate) connections: HttpConnectionMetrics,
    pub(crate) unlogged: Counter,
    throttled: Counter,
    users: UsageMetrics<String, 4>,
    buckets: UsageMetrics<String, 4>,
}

impl fmt::Debug for S3Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Metrics").finish_non_exhaustive()
    }
}

impl S3Metrics {
    pub(crate) fn new() -> Self {
        let mut metrics = Self {
            registry: Registry::with_prefix("ashlar_s3"),
            requests: Family::default(),
            durations: Family::new_with_constructor(telemetry::latencies),
            received: Counter::default(),
            sent: Counter::default(),
            in_flight: Gauge::default(),
            connections: HttpConnectionMetrics::default(),
            unlogged: Counter::default(),
            throttled: Counter::default(),
            users: UsageMetrics::new("user", USAGE_COUNTERS),
            buckets: UsageMetrics::new("bucket", USAGE_COUNTERS),
        };
        let registry = &mut metrics.registry;
        registry.register("requests", "Requests answered", metrics.requests.clone());
        registry.register(
            "request_duration_seconds",
            "Time from the request headers to the last byte of the response",
            metrics.durations.clone(),
        );
        registry.register("received_bytes", "Bytes received in request bodies", metrics.received.clone());
        registry.register("sent_bytes", "Bytes sent in response bodies", metrics.sent.clone());
        registry.register("requests_in_flight", "Requests in progress", metrics.in_flight.clone());
        metrics.connections.register(registry);
        registry.register(
            "access_log_lost_lines",
            "Requests that could not be written to the access log",
            metrics.unlogged.clone(),
        );
        registry.register("throttled_requests", "Requests refused because of a limit", metrics.throttled.clone());
        registry.register_collector(Box::new(metrics.users.clone()));
        registry.register_collector(Box::new(metrics.buckets.clone()));
        metrics
    }

    /// Counts a request for its user, and for its bucket if that exists.
    pub(crate) fn record_usage(&self, reading: &MeterReading, bucket: Option<&str>) {
        let MeterReading { user: Some(user), bytes: [received, sent], is_throttled } = reading else { return };
        let amounts = [1, *received, *sent, u64::from(*is_throttled)];
        let now = Instant::now();
        self.throttled.inc_by(u64::from(*is_throttled));
        self.users.record(user, amounts, now);
        bucket.into_iter().for_each(|bucket| self.buckets.record(bucket, amounts, now));
    }

    pub(crate) fn record_request(&self, operation: &str, status: u16, elapsed: Duration) {
        self.requests.get_or_create(&S3RequestLabels { operation: operation.to_owned(), status }).inc();
        self.durations
            .get_or_create(&S3OperationLabels { operation: operation.to_owned() })
            .observe(elapsed.as_secs_f64());
    }

    pub(crate) fn text(&self) -> String {
        telemetry::text(&self.registry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_in_alerts_and_dashboards_exist() {
        let metrics = S3Metrics::new();
        metrics.record_request("GetObject", 200, Duration::ZERO);
        let exposition = metrics.text();
        let exported_names = telemetry::names_in(&exposition, "ashlar_s3_");
        for text in [
            include_str!("../../../../docs/operations/alerts.yml"),
            include_str!("../../../../docs/operations/grafana.json"),
        ] {
            assert!(telemetry::names_in(text, "ashlar_s3_").is_subset(&exported_names));
        }
    }

    #[test]
    fn recorded_values_are_exported() {
        let metrics = S3Metrics::new();
        metrics.record_request("GetObject", 200, Duration::from_millis(3));
        metrics.record_request("GetObject", 404, Duration::from_millis(3));
        metrics.sent.inc_by(7);
        let text = metrics.text();
        for line in [
            "ashlar_s3_requests_total{operation=\"GetObject\",status=\"404\"} 1",
            "ashlar_s3_request_duration_seconds_bucket{le=\"0.005\",operation=\"GetObject\"} 2",
            "ashlar_s3_request_duration_seconds_bucket{le=\"0.0025\",operation=\"GetObject\"} 0",
            "ashlar_s3_sent_bytes_total 7",
            "ashlar_s3_requests_in_flight 0",
        ] {
            assert!(text.lines().any(|sample| sample == line), "{line} in {text}");
        }
    }
}
