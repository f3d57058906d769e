//! The charts of the last hour on the overview. They are drawn on the server, as paths of SVG.

use std::fmt::Write as _;
use std::time::Duration;

use client::LoadSample;
use types::thousands;

use super::page::size;

/// The size of the drawing in the template. Its width is one hour in seconds.
const WIDTH: u64 = 3600;
const HEIGHT: f64 = 100.0;
/// The width of a sample that has no predecessor, so that it is visible.
const FIRST_WIDTH: u64 = 30;

pub(super) struct LoadChart {
    pub(super) title: &'static str,
    /// The value at the top of the drawing.
    pub(super) peak: String,
    pub(super) lines: Vec<ChartLine>,
}

pub(super) struct ChartLine {
    pub(super) label: &'static str,
    pub(super) latest: String,
    pub(super) path: String,
}

/// The label of a line, and its value in a sample.
type LineSource = (&'static str, fn(&LoadSample) -> Option<f64>);

/// Returns the charts of samples whose newest comes last.
pub(super) fn load_charts(samples: &[LoadSample]) -> [LoadChart; 3] {
    let requests: [LineSource; 1] = [("a second", |sample| Some(sample.requests))];
    let throughput: [LineSource; 2] =
        [("read", |sample| Some(sample.sent_bytes)), ("written", |sample| Some(sample.received_bytes))];
    let latency: [LineSource; 2] = [
        ("median", |sample| sample.median.as_ref().map(Duration::as_secs_f64)),
        ("99th percentile", |sample| sample.p99.as_ref().map(Duration::as_secs_f64)),
    ];
    [
        chart("Requests to namenodes", samples, &requests, format_number),
        chart("Throughput of datanodes", samples, &throughput, |bytes| format!("{}/s", size(bytes.round() as u64))),
        chart("Latency of namenodes", samples, &latency, |seconds| format!("{} ms", format_number(seconds * 1000.0))),
    ]
}

fn format_number(number: f64) -> String {
    match number {
        10.0.. | 0.0 => thousands(number.round() as u64),
        1.0.. => format!("{number:.1}"),
        _ => format!("{number:.2}"),
    }
}

fn chart(title: &'static str, samples: &[LoadSample], sources: &[LineSource], format: fn(f64) -> String) -> LoadChart {
    let peak = sources.iter().flat_map(|(_, value_of)| samples.iter().filter_map(value_of)).fold(0.0, f64::max);
    let line = |&(label, value_of): &LineSource| ChartLine {
        label,
        latest: samples.last().and_then(value_of).map_or_else(|| "-".to_owned(), format),
        path: path(samples.iter().map(|sample| (sample.age, value_of(sample))), peak),
    };
    LoadChart { title, peak: format(peak), lines: sources.iter().map(line).collect() }
}

/// Returns a line through points from the oldest to the newest, with a gap for each one without a value.
fn path(points: impl Iterator<Item = (Duration, Option<f64>)>, peak: f64) -> String {
    let mut path = String::new();
    let mut is_drawing = false;
    for (age, value) in points {
        if let Some(value) = value {
            let x = WIDTH.saturating_sub(age.as_secs());
            let y = HEIGHT - if peak > 0.0 { value / peak * HEIGHT } else { 0.0 };
            let start = if is_drawing { String::new() } else { format!("M{} {y:.1}", x.saturating_sub(FIRST_WIDTH)) };
            write!(path, "{start}L{x} {y:.1}").expect("writing to memory does not fail");
        }
        is_drawing = value.is_some();
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_scaled_to_the_peak_and_has_gaps() {
        let points = [(90, Some(0.0)), (60, Some(8.0)), (30, None), (0, Some(2.0))];
        let points = points.into_iter().map(|(age, value)| (Duration::from_secs(age), value));
        assert_eq!(path(points, 8.0), "M3480 100.0L3510 100.0L3540 0.0M3570 75.0L3600 75.0");
    }

    #[test]
    fn idle_cluster_has_flat_lines() {
        let [requests, _, latency] = load_charts(&[LoadSample::default()]);
        assert_eq!((&*requests.peak, &*requests.lines[0].path), ("0", "M3570 100.0L3600 100.0"));
        assert_eq!((&*latency.lines[0].latest, &*latency.lines[0].path), ("-", ""));
    }
}
