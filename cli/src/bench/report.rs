//! Benchmark results, printed as a table or as one JSON object per line.
//!
//! The names of metrics and JSON fields are a stable interface: new ones may be added, but none is renamed.

use std::collections::BTreeMap;
use std::io::Write as _;

use hdrhistogram::Histogram;
use serde::Serialize;

/// The result of one run of a benchmark.
#[derive(Debug, Clone, Default)]
pub(crate) struct BenchSample {
    /// The result in the unit of the metric. Higher is better for rates, and lower for times.
    pub(crate) value: f64,
    /// CPU seconds of every process involved, for each GB (10^9 bytes) moved.
    pub(crate) cpu_s_per_gb: Option<f64>,
    /// CPU microseconds of every process involved, for each operation.
    pub(crate) cpu_us_per_op: Option<f64>,
    pub(crate) p50_us: Option<f64>,
    pub(crate) p99_us: Option<f64>,
    pub(crate) extra: BTreeMap<&'static str, f64>,
}

impl BenchSample {
    /// Returns a throughput sample in MB/s (10^6 bytes), for `bytes` transferred in `seconds` using `cpu` CPU seconds.
    pub(crate) fn from_bytes(bytes: u64, seconds: f64, cpu: f64) -> Self {
        let bytes = bytes as f64;
        Self { value: bytes / 1e6 / seconds, cpu_s_per_gb: Some(cpu / (bytes / 1e9)), ..Self::default() }
    }

    /// Returns a sample in operations per second, for `ops` completed in `seconds` using `cpu` CPU seconds.
    pub(crate) fn from_ops(ops: u64, seconds: f64, cpu: f64) -> Self {
        let ops = ops.max(1) as f64;
        Self { value: ops / seconds, cpu_us_per_op: Some(cpu * 1e6 / ops), ..Self::default() }
    }

    pub(crate) fn with_latencies(mut self, latencies: &Histogram<u64>) -> Self {
        self.p50_us = Some(latencies.value_at_quantile(0.5) as f64 / 1e3);
        self.p99_us = Some(latencies.value_at_quantile(0.99) as f64 / 1e3);
        self
    }

    pub(crate) fn with_extra(mut self, name: &'static str, value: f64) -> Self {
        self.extra.insert(name, value);
        self
    }
}

/// Returns an empty histogram for latencies in nanoseconds, with three significant digits. It grows beyond one minute
/// if needed.
pub(crate) fn latencies() -> Histogram<u64> {
    let mut histogram = Histogram::new_with_bounds(100, 60_000_000_000, 3).expect("the bounds are valid constants");
    histogram.auto(true);
    histogram
}

/// The median over the runs of one metric.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Measurement {
    metric: &'static str,
    pub(super) value: f64,
    unit: &'static str,
    min: f64,
    max: f64,
    runs: usize,
    p50_us: Option<f64>,
    p99_us: Option<f64>,
    cpu_s_per_gb: Option<f64>,
    cpu_us_per_op: Option<f64>,
    /// The result of the baseline for the same work, measured in the same invocation.
    limit: Option<f64>,
    limit_metric: Option<&'static str>,
    /// The value as a share of the limit.
    ratio: Option<f64>,
    #[serde(flatten)]
    extra: BTreeMap<&'static str, f64>,
}

impl Measurement {
    /// Aggregates the samples of all runs.
    ///
    /// # Panics
    /// If `samples` is empty.
    pub(crate) fn new(metric: &'static str, unit: &'static str, samples: &[BenchSample]) -> Self {
        let median_of = |field: fn(&BenchSample) -> Option<f64>| median(samples.iter().filter_map(field).collect());
        let values = || samples.iter().map(|sample| sample.value);
        let names = samples.iter().flat_map(|sample| sample.extra.keys().copied());
        let extra = names.filter_map(|name| {
            Some((name, median(samples.iter().filter_map(|sample| sample.extra.get(name).copied()).collect())?))
        });
        Self {
            metric,
            value: median(values().collect()).expect("a benchmark runs at least once"),
            unit,
            min: round(values().fold(f64::INFINITY, f64::min)),
            max: round(values().fold(0.0, f64::max)),
            runs: samples.len(),
            p50_us: median_of(|sample| sample.p50_us),
            p99_us: median_of(|sample| sample.p99_us),
            cpu_s_per_gb: median_of(|sample| sample.cpu_s_per_gb),
            cpu_us_per_op: median_of(|sample| sample.cpu_us_per_op),
            limit: None,
            limit_metric: None,
            ratio: None,
            extra: extra.collect(),
        }
    }

    /// Adds the comparison with a baseline from the same invocation.
    pub(crate) fn with_baseline(mut self, baseline: &Self) -> Self {
        self.limit = Some(baseline.value);
        self.limit_metric = Some(baseline.metric);
        self.ratio = Some(round(self.value / baseline.value));
        self
    }
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    Some(round(if values.len().is_multiple_of(2) { (values[middle - 1] + upper) / 2.0 } else { upper }))
}

/// Rounds to three decimal places; further digits would be noise.
fn round(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

/// Prints each measurement as soon as it is complete.
#[derive(Debug)]
pub(crate) struct BenchReporter {
    json: bool,
    heading_printed: bool,
}

impl BenchReporter {
    pub(crate) fn new(json: bool) -> Self {
        Self { json, heading_printed: false }
    }

    pub(crate) fn print(&mut self, measurement: &Measurement) -> anyhow::Result<()> {
        let mut out = std::io::stdout().lock();
        if self.json {
            writeln!(out, "{}", serde_json::to_string(measurement)?)?;
        } else {
            if !self.heading_printed {
                self.heading_printed = true;
                let heading = ["metric", "value", "unit", "min .. max", "p50", "p99", "CPU", "share of the limit"];
                writeln!(out, "{}", format_columns(heading.map(str::to_owned)))?;
            }
            writeln!(out, "{}", format_row(measurement))?;
        }
        out.flush()?;
        Ok(())
    }

    /// Prints a note to stderr, which keeps it out of the output that scripts parse.
    pub(crate) fn note(&self, text: &str) -> anyhow::Result<()> {
        writeln!(std::io::stderr().lock(), "{text}")?;
        Ok(())
    }
}

fn format_row(measurement: &Measurement) -> String {
    let cpu = match (measurement.cpu_s_per_gb, measurement.cpu_us_per_op) {
        (Some(seconds), _) => format!("{seconds:.2} s/GB"),
        (None, Some(micros)) => format!("{micros:.1} us/op"),
        (None, None) => "-".to_owned(),
    };
    let limit_share = match (measurement.ratio, measurement.limit_metric) {
        (Some(ratio), Some(baseline)) => format!("{:.0} % of {baseline}", ratio * 100.0),
        _ => String::new(),
    };
    let range = format!("{} .. {}", format_number(measurement.min), format_number(measurement.max));
    let extra: Vec<String> =
        measurement.extra.iter().map(|(name, value)| format!("{name} {}", format_number(*value))).collect();
    format_columns([
        measurement.metric.to_owned(),
        format_number(measurement.value),
        measurement.unit.to_owned(),
        range,
        format_micros(measurement.p50_us),
        format_micros(measurement.p99_us),
        cpu,
        [limit_share, extra.join(", ")].join(" "),
    ])
}

fn format_columns([metric, value, unit, range, p50, p99, cpu, rest]: [String; 8]) -> String {
    let line = format!("{metric:<20} {value:>8} {unit:<9} {range:>16} {p50:>8} {p99:>8} {cpu:>11}  {}", rest.trim());
    line.trim_end().to_owned()
}

fn format_number(value: f64) -> String {
    if value.abs() >= 100.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

fn format_micros(value: Option<f64>) -> String {
    match value {
        None => "-".to_owned(),
        Some(micros) if micros >= 10_000.0 => format!("{:.1} ms", micros / 1e3),
        Some(micros) if micros >= 1_000.0 => format!("{:.2} ms", micros / 1e3),
        Some(micros) => format!("{micros:.0} us"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurement_is_median_of_runs() {
        let samples: Vec<BenchSample> =
            [3.0, 1.0, 2.0].map(|value| BenchSample { value, ..BenchSample::default() }).into();
        let measurement = Measurement::new("limit.tcp", "MB/s", &samples);
        assert_eq!((measurement.value, measurement.min, measurement.max, measurement.runs), (2.0, 1.0, 3.0, 3));
        assert_eq!(median(vec![1.0, 2.0]), Some(1.5));
        assert_eq!(median(Vec::new()), None);
    }

    #[test]
    fn json_line_has_documented_fields() {
        let sample = BenchSample::from_ops(1000, 0.5, 0.01).with_extra("fsyncs_per_s", 250.0);
        let baseline =
            Measurement::new("limit.fdatasync", "syncs/s", &[BenchSample { value: 500.0, ..BenchSample::default() }]);
        let measurement = Measurement::new("meta.create", "ops/s", &[sample]).with_baseline(&baseline);
        let json = serde_json::to_value(&measurement).expect("the measurement serializes");
        assert_eq!(json["metric"], "meta.create");
        assert_eq!(json["value"], 2000.0);
        assert_eq!(json["unit"], "ops/s");
        assert_eq!(json["cpu_us_per_op"], 10.0);
        assert_eq!(json["limit"], 500.0);
        assert_eq!(json["ratio"], 4.0);
        assert_eq!(json["fsyncs_per_s"], 250.0);
        assert!(json["p50_us"].is_null() && json["p99_us"].is_null());
    }
}
