//! Shared helpers for metrics. Each component has its own metrics struct, which is created at startup and passed down.
//!
//! Names are `ashlar_PART_WHAT_UNIT`; times are in seconds, sizes in bytes, counters end in `_total`.

mod queue;
mod streak;
mod usage;
mod usage_table;

use std::collections::BTreeSet;

use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

pub use queue::{QueueGauge, QueueGauges, QueuedGuard};
pub use streak::RefusalStreak;
pub use usage::{OTHER, UsageCounter, UsageMetrics, without_usage};

/// The upper bounds of the latency buckets, in seconds.
const LATENCY_BUCKETS: [f64; 14] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0];

/// Returns an empty histogram for latencies from half a millisecond to a minute, in seconds.
pub fn latencies() -> Histogram {
    Histogram::new(LATENCY_BUCKETS)
}

/// The media type of [`text`].
pub const MEDIA_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Returns the metric names with `prefix` that occur in a text, such as an alert rule or a dashboard. Tests use it to
/// check that they exist.
pub fn names_in<'a>(text: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let words = text.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '_'));
    words.filter(|word| word.starts_with(prefix)).collect()
}

/// Encodes the current values of all metrics in the OpenMetrics text format.
pub fn text(registry: &Registry) -> String {
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, registry).expect("writing to memory does not fail");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_rules_and_prose() {
        let text = "max(ashlar_x_a{verdict=\"b\"}) / ashlar_x_b_total > 1 and `ashlar_y_c`; other_ashlar_x_d";
        assert_eq!(names_in(text, "ashlar_x_").into_iter().collect::<Vec<_>>(), ["ashlar_x_a", "ashlar_x_b_total"]);
    }
}
