//! The gauges of what buckets and directories with a quota store. They are read from the state at each scrape.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use nonpoison::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use proto::v1::StoredDirectory;
use telemetry::OTHER;
use types::Printable;

/// The numbers of the largest and of the fullest entries of each kind that have their own label.
const MAX_LARGEST: usize = 100;
const MAX_FULLEST: usize = 100;

/// The name and the help text of a gauge, its value for one entry, and the function that joins the values of a shared label.
type StoredGauge = (&'static str, &'static str, fn(&StoredDirectory) -> Option<f64>, fn(f64, f64) -> f64);

const GAUGES: [StoredGauge; 6] = [
    ("bytes", "Total length of the files.", |entry| Some(entry.bytes as f64), sum),
    ("raw_bytes", "Length of the files multiplied by their replication.", |entry| Some(entry.raw_bytes as f64), sum),
    ("files", "Number of files.", |entry| Some(entry.files as f64), sum),
    ("quota_raw_bytes", "Quota on the raw bytes.", |entry| Some(entry.quota_raw_bytes? as f64), sum),
    ("quota_inodes", "Quota on the files and directories.", |entry| Some(entry.quota_inodes? as f64), sum),
    ("quota_ratio", "Used part of the fuller quota.", quota_ratio, f64::max),
];

fn sum(first: f64, second: f64) -> f64 {
    first + second
}

fn quota_ratio(entry: &StoredDirectory) -> Option<f64> {
    let ratio =
        |used: u64, limit: Option<u64>| limit.map(|limit| if limit == 0 { 1.0 } else { used as f64 / limit as f64 });
    let ratios =
        [ratio(entry.raw_bytes, entry.quota_raw_bytes), ratio(entry.files + entry.directories, entry.quota_inodes)];
    ratios.into_iter().flatten().reduce(f64::max)
}

/// The values of [`GAUGES`], by the value of their label.
type LabelledValues = BTreeMap<String, [Option<f64>; GAUGES.len()]>;

/// The buckets, and the other directories with a quota. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct StoredGauges(Arc<Mutex<[LabelledValues; 2]>>);

impl StoredGauges {
    pub(crate) fn set(&self, buckets: Vec<StoredDirectory>, mut quotas: Vec<StoredDirectory>) {
        let bucket_inodes = BTreeSet::from_iter(buckets.iter().map(|bucket| bucket.inode));
        quotas.retain(|directory| !bucket_inodes.contains(&directory.inode));
        let buckets = labelled(buckets, |entry| entry.bucket.clone());
        *self.0.lock() = [buckets, labelled(quotas, |entry| Printable::new(&entry.path).to_string())];
    }
}

/// Labels the largest entries, and those that an alert on quotas must name.
fn labelled(mut entries: Vec<StoredDirectory>, name_of: fn(&StoredDirectory) -> String) -> LabelledValues {
    entries.sort_by_key(|entry| Reverse(entry.raw_bytes));
    let smaller = entries.get_mut(MAX_LARGEST..).unwrap_or_default();
    smaller.sort_by_key(|entry| Reverse(quota_ratio(entry).map(f64::to_bits)));
    let mut values = LabelledValues::new();
    for (position, entry) in entries.iter().enumerate() {
        let has_label = position < MAX_LARGEST || position < MAX_LARGEST + MAX_FULLEST && quota_ratio(entry).is_some();
        let label = if has_label { name_of(entry) } else { OTHER.to_owned() };
        for (joined, (.., value_of, join)) in values.entry(label).or_default().iter_mut().zip(GAUGES) {
            *joined = joined.iter().copied().chain(value_of(entry)).reduce(join);
        }
    }
    values
}

impl Collector for StoredGauges {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        for (label, entries) in ["bucket", "directory"].into_iter().zip(&*self.0.lock()) {
            for (index, (name, help, ..)) in GAUGES.into_iter().enumerate() {
                let name = format!("usage_{label}_{name}");
                let mut family = encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?;
                for (entry, value) in entries.iter().filter_map(|(entry, values)| Some((entry, values[index]?))) {
                    ConstGauge::new(value).encode(family.encode_family(&[(label, entry.as_str())])?)?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_bucket_with_a_full_quota_keeps_its_label() {
        let bucket = |raw_bytes: u64| StoredDirectory {
            bucket: raw_bytes.to_string(),
            raw_bytes,
            quota_raw_bytes: Some(if raw_bytes == 5 { 5 } else { 1000 }),
            ..Default::default()
        };
        let values = labelled((1..=500).map(bucket).collect(), |entry| entry.bucket.clone());
        assert_eq!(values.len(), MAX_LARGEST + MAX_FULLEST + 1);
        assert_eq!([values["5"][5], values["500"][5], values[OTHER][5]], [Some(1.0), Some(0.5), Some(0.301)]);
        assert_eq!(values.values().filter_map(|values| values[1]).sum::<f64>(), 125_250.0);
        assert_eq!(values[OTHER][4], None);
    }
}
