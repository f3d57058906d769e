//! Counters for any number of keys, of which only the most active have a series of their own.
//!
//! An amount is added to exactly one series: that of its key if it has one, and otherwise the shared one. No series ever falls, so the
//! sum of their rates stays right while keys gain and lose their series.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The maximum number of keys with a series of their own.
pub(crate) const MAX_SERIES: usize = 50;
/// The maximum number of keys whose totals are kept.
const MAX_KEYS: usize = 4096;
/// The time between two rankings, which is also the half-life of the recent amounts.
const RANKING_INTERVAL: Duration = Duration::from_secs(10);
/// The factor by which a key must exceed another to take its series. Otherwise similar keys would keep swapping.
const HYSTERESIS: f64 = 2.0;

#[derive(Debug)]
pub(crate) struct UsageTable<K, const N: usize> {
    keys: BTreeMap<K, KeyUsage<N>>,
    series_count: usize,
    shared: [u64; N],
    ranked_at: Option<Instant>,
}

#[derive(Debug)]
struct KeyUsage<const N: usize> {
    total: [u64; N],
    recent: [u64; N],
    /// The amounts since the key has got its series.
    series: Option<[u64; N]>,
}

fn add<const N: usize>(sums: &mut [u64; N], amounts: [u64; N]) {
    sums.iter_mut().zip(amounts).for_each(|(sum, amount)| *sum = sum.saturating_add(amount));
}

impl<K: Ord, const N: usize> UsageTable<K, N> {
    pub(crate) const fn new() -> Self {
        Self { keys: BTreeMap::new(), series_count: 0, shared: [0; N], ranked_at: None }
    }

    pub(crate) fn record<Q>(&mut self, key: &Q, amounts: [u64; N], now: Instant)
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        if now.duration_since(*self.ranked_at.get_or_insert(now)) >= RANKING_INTERVAL {
            self.ranked_at = Some(now);
            self.rank();
        }
        if !self.keys.contains_key(key) && self.keys.len() < MAX_KEYS {
            let series = (self.series_count < MAX_SERIES).then_some([0; N]);
            self.series_count += usize::from(series.is_some());
            self.keys.insert(key.to_owned(), KeyUsage { total: [0; N], recent: [0; N], series });
        }
        let Some(usage) = self.keys.get_mut(key) else { return add(&mut self.shared, amounts) };
        add(&mut usage.total, amounts);
        add(&mut usage.recent, amounts);
        add(usage.series.as_mut().unwrap_or(&mut self.shared), amounts);
    }

    /// Gives the series to the keys with the largest shares of the recent amounts. A full table drops its idle keys.
    fn rank(&mut self) {
        let mut sums = [0; N];
        self.keys.values().for_each(|usage| add(&mut sums, usage.recent));
        let score = |usage: &KeyUsage<N>| {
            let shares = usage.recent.iter().zip(sums).map(|(amount, sum)| *amount as f64 / sum.max(1) as f64);
            // The smallest number breaks a tie among idle keys.
            if usage.series.is_some() { shares.sum::<f64>() * HYSTERESIS + f64::MIN_POSITIVE } else { shares.sum() }
        };
        let mut ranking: Vec<_> = self.keys.values_mut().map(|usage| (score(usage), usage)).collect();
        ranking.sort_by(|(first, _), (second, _)| second.total_cmp(first));
        for (position, (_, usage)) in ranking.into_iter().enumerate() {
            usage.series = (position < MAX_SERIES).then(|| usage.series.unwrap_or([0; N]));
            usage.recent = usage.recent.map(|amount| amount / 2);
        }
        if self.keys.len() == MAX_KEYS {
            self.keys.retain(|_, usage| usage.series.is_some() || usage.recent != [0; N]);
        }
    }

    pub(crate) fn totals(&self) -> impl Iterator<Item = (&K, [u64; N])> {
        self.keys.iter().map(|(key, usage)| (key, usage.total))
    }

    /// Returns all series. The shared one has no key.
    pub(crate) fn series(&self) -> impl Iterator<Item = (Option<&K>, [u64; N])> {
        let own = self.keys.iter().filter_map(|(key, usage)| Some((Some(key), usage.series?)));
        own.chain([(None, self.shared)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(table: &UsageTable<usize, 2>) -> BTreeMap<Option<usize>, [u64; 2]> {
        table.series().map(|(key, amounts)| (key.copied(), amounts)).collect()
    }

    #[test]
    fn busy_key_takes_a_series_and_none_falls() {
        let start = Instant::now();
        let mut table = UsageTable::new();
        (0..MAX_SERIES).for_each(|key| table.record(&key, [10, 0], start));
        table.record(&100, [1, 9000], start);
        table.record(&101, [11, 0], start);
        assert_eq!(series(&table)[&None], [12, 9000]);
        table.record(&100, [1, 5], start + RANKING_INTERVAL);
        let after = series(&table);
        assert_eq!((after.len(), after[&Some(100)], after[&None]), (MAX_SERIES + 1, [1, 5], [12, 9000]));
        assert!(!after.contains_key(&Some(101)), "a slightly larger key displaces none");
        assert!(table.totals().any(|total| total == (&100, [2, 9005])));
    }

    #[test]
    fn full_table_counts_everything_and_makes_room() {
        let start = Instant::now();
        let mut table = UsageTable::new();
        (0..2 * MAX_KEYS).for_each(|key| table.record(&key, [1, 0], start));
        assert_eq!(table.totals().count(), MAX_KEYS);
        assert_eq!(series(&table).values().map(|amounts| amounts[0]).sum::<u64>(), 2 * MAX_KEYS as u64);
        for round in 1..=2 {
            table.record(&usize::MAX, [5, 0], start + round * RANKING_INTERVAL);
        }
        assert_eq!(series(&table)[&Some(usize::MAX)], [5, 0]);
    }
}
