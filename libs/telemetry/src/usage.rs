//! Metrics by user and by bucket. Their names contain `_usage_`, by which they are withheld from other users.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use nonpoison::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use crate::usage_table::UsageTable;

/// The value of the label that all keys without their own series share.
pub const OTHER: &str = "(other)";

/// Returns an encoded text of metrics without those about usage.
pub fn without_usage(text: &str) -> String {
    let is_usage = |line: &&str| {
        let mut words = line.split([' ', '{']);
        words.nth(if line.starts_with('#') { 2 } else { 0 }).is_some_and(|name| name.contains("_usage_"))
    };
    text.split_inclusive('\n').filter(|line| !is_usage(line)).collect()
}

/// The name and the help text of a counter. If the name ends in `seconds`, amounts are recorded in microseconds.
pub type UsageCounter = (&'static str, &'static str);

/// `N` counters with one label, exported as `usage_LABEL_NAME`. Clones share them.
#[derive(Debug, Clone)]
pub struct UsageMetrics<K, const N: usize> {
    label: &'static str,
    counters: [UsageCounter; N],
    table: Arc<Mutex<UsageTable<K, N>>>,
    /// The values of the label for keys that are not displayed as themselves.
    names: Arc<Mutex<BTreeMap<K, String>>>,
}

impl<K: Ord + Clone, const N: usize> UsageMetrics<K, N> {
    pub fn new(label: &'static str, counters: [UsageCounter; N]) -> Self {
        Self { label, counters, table: Arc::new(Mutex::new(UsageTable::new())), names: Arc::default() }
    }

    pub fn record<Q>(&self, key: &Q, amounts: [u64; N], now: Instant)
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        self.table.lock().record(key, amounts, now);
    }

    /// Returns the sums since the start of the process. Of more than 4,096 keys, the idle ones are forgotten.
    pub fn totals(&self) -> Vec<(K, [u64; N])> {
        self.table.lock().totals().map(|(key, amounts)| (key.clone(), amounts)).collect()
    }

    /// Looks up the value of the label for each key that has a series.
    pub fn update_names(&self, name_of: impl Fn(&K) -> Option<String>) {
        let keys: Vec<K> = self.table.lock().series().filter_map(|(key, _)| key.cloned()).collect();
        let names = keys.into_iter().filter_map(|key| name_of(&key).map(|name| (key, name))).collect();
        *self.names.lock() = names;
    }
}

impl<K: Ord + fmt::Display + fmt::Debug + Send + 'static, const N: usize> Collector for UsageMetrics<K, N> {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        // Two series with one name would make the whole scrape invalid.
        let mut series = BTreeMap::<String, Vec<[u64; N]>>::new();
        for (key, amounts) in self.table.lock().series() {
            let name = key.map(|key| self.names.lock().get(key).cloned().unwrap_or_else(|| key.to_string()));
            series.entry(name.unwrap_or_else(|| OTHER.to_owned())).or_default().push(amounts);
        }
        for (index, (name, help)) in self.counters.into_iter().enumerate() {
            let name = format!("usage_{}_{name}", self.label);
            let mut family = encoder.encode_descriptor(&name, help, None, MetricType::Counter)?;
            for (value, amounts) in &series {
                let sum: u64 = amounts.iter().map(|amounts| amounts[index]).sum();
                let labels = [(self.label, value.as_str())];
                match name.ends_with("seconds") {
                    true => ConstCounter::new(sum as f64 / 1e6).encode(family.encode_family(&labels)?)?,
                    false => ConstCounter::new(sum).encode(family.encode_family(&labels)?)?,
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::gauge::Gauge;
    use prometheus_client::registry::Registry;

    use super::*;

    fn registry() -> Registry {
        let users = UsageMetrics::<u32, 2>::new("user", [("requests", "Requests."), ("busy_seconds", "Time.")]);
        (1..=3).for_each(|uid| users.record(&uid, [2, 500_000], Instant::now()));
        users.update_names(|uid| (*uid < 3).then(|| "a\"} 1\nb\\".to_owned()));
        let mut registry = Registry::with_prefix("ashlar_x");
        registry.register("files", "Not about _usage_", Gauge::<i64>::default());
        registry.register_collector(Box::new(users));
        registry
    }

    #[test]
    fn names_stay_text_and_are_unique() {
        let text = crate::text(&registry());
        for line in [
            r#"ashlar_x_usage_user_requests_total{user="a\"} 1\nb\\"} 4"#,
            r#"ashlar_x_usage_user_requests_total{user="(other)"} 0"#,
            r#"ashlar_x_usage_user_busy_seconds_total{user="3"} 0.5"#,
        ] {
            assert!(text.lines().any(|actual| actual == line), "{line} in {text}");
        }
    }

    #[test]
    fn usage_is_withheld_with_its_descriptions() {
        let expected =
            "# HELP ashlar_x_files Not about _usage_.\n# TYPE ashlar_x_files gauge\nashlar_x_files 0\n# EOF\n";
        assert_eq!(without_usage(&crate::text(&registry())), expected);
    }
}
