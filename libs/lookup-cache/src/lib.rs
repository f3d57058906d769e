//! Keeps the results of lookups that decide access, such as those of keys and groups, for a short time.
//!
//! 1. The lifetime of a value begins before its lookup, so a revocation applies within one lifetime however slow the lookup is.
//! 2. A lookup never replaces the result of one that began later. To record that something is gone, cache that as a value.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

use nonpoison::Mutex;

const MAX_ENTRIES: usize = 1 << 14;

/// A bounded map whose values expire.
#[derive(Debug)]
pub struct LookupCache<K, V> {
    state: Mutex<CacheState<K, V>>,
    lifetime: fn(&V) -> Duration,
}

#[derive(Debug)]
struct CacheState<K, V> {
    entries: HashMap<K, (LookupStart, V)>,
    lookups: u64,
    /// The number of the first lookup whose result may be stored. Earlier ones cannot be compared with entries that are gone.
    first_valid: u64,
}

#[derive(Debug, Clone, Copy)]
struct LookupStart {
    number: u64,
    time: Instant,
}

impl<K: Hash + Eq, V: Clone> LookupCache<K, V> {
    /// Creates a cache in which `lifetime` decides how long each value is used.
    pub fn new(lifetime: fn(&V) -> Duration) -> Self {
        Self { state: Mutex::new(CacheState { entries: HashMap::new(), lookups: 0, first_valid: 0 }), lifetime }
    }

    /// Returns the value of a key, unless it has expired.
    pub fn cached<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let state = self.state.lock();
        state.entries.get(key).filter(|entry| self.is_fresh(entry)).map(|(_, value)| value.clone())
    }

    /// Returns the cached value, or runs the lookup. The lookup is created only then, because its future is large.
    pub async fn get<E, F: Future<Output = Result<V, E>>>(&self, key: K, lookup: impl FnOnce() -> F) -> Result<V, E> {
        match self.cached(&key) {
            Some(value) => Ok(value),
            None => self.refresh(key, lookup).await,
        }
    }

    /// Runs the lookup, and caches its value. An error is not cached.
    pub async fn refresh<E, F: Future<Output = Result<V, E>>>(
        &self,
        key: K,
        lookup: impl FnOnce() -> F,
    ) -> Result<V, E> {
        let start = self.begin();
        Box::pin(lookup()).await.inspect(|value| self.store(key, start, value))
    }

    /// Like [`Self::refresh`], for a lookup that neither waits nor fails.
    pub fn refresh_with(&self, key: K, lookup: impl FnOnce() -> V) -> V {
        let start = self.begin();
        let value = lookup();
        self.store(key, start, &value);
        value
    }

    /// Removes a value that this process has changed. No lookup that is still running brings it back.
    pub fn invalidate<Q: Hash + Eq + ?Sized>(&self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let mut state = self.state.lock();
        state.entries.remove(key);
        state.first_valid = state.lookups + 1;
    }

    fn is_fresh(&self, (start, value): &(LookupStart, V)) -> bool {
        start.time.elapsed() < (self.lifetime)(value)
    }

    fn begin(&self) -> LookupStart {
        let mut state = self.state.lock();
        state.lookups += 1;
        LookupStart { number: state.lookups, time: Instant::now() }
    }

    fn store(&self, key: K, start: LookupStart, value: &V) {
        let mut state = self.state.lock();
        if start.number < state.first_valid
            || state.entries.get(&key).is_some_and(|(other, _)| other.number > start.number)
        {
            return;
        }
        if state.entries.len() >= MAX_ENTRIES {
            // A flood of unknown keys, whose results expire at once, then evicts no valid one.
            state.entries.retain(|_, entry| self.is_fresh(entry));
            if state.entries.len() > MAX_ENTRIES / 2 {
                state.entries.clear();
            }
            state.first_valid = state.lookups + 1;
        }
        state.entries.insert(key, (start, value.clone()));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::channel::oneshot;

    use super::*;

    const KEY: usize = 0;

    /// Returns a cache of whether keys are valid. As in the S3 gateway, the refusal of a key is never reused.
    fn keys() -> LookupCache<usize, bool> {
        LookupCache::new(|is_valid| Duration::from_secs(3600 * u64::from(*is_valid)))
    }

    /// Runs `meanwhile` during a lookup that finds the key valid, and returns what is cached afterwards.
    fn after_slow_lookup(meanwhile: impl FnOnce(&LookupCache<usize, bool>)) -> Option<bool> {
        let cache = keys();
        let (reply, receiver) = oneshot::channel();
        let mut slow = Box::pin(cache.get(KEY, || receiver));
        assert!((&mut slow).now_or_never().is_none());
        meanwhile(&cache);
        reply.send(true).expect("the lookup waits");
        assert_eq!(slow.now_or_never(), Some(Ok(true)));
        cache.cached(&KEY)
    }

    fn refuse(cache: &LookupCache<usize, bool>, keys: impl IntoIterator<Item = usize>) {
        for key in keys {
            cache.refresh_with(key, || false);
        }
    }

    #[test]
    fn slow_lookup_does_not_bring_back_a_revoked_key() {
        assert_eq!(after_slow_lookup(|cache| refuse(cache, [KEY + 1])), Some(true));
        assert_eq!(after_slow_lookup(|cache| refuse(cache, [KEY])), None);
        assert_eq!(after_slow_lookup(|cache| refuse(cache, KEY..=MAX_ENTRIES)), None);
        assert_eq!(after_slow_lookup(|cache| cache.invalidate(&KEY)), None);
    }

    #[test]
    fn lifetime_begins_before_the_lookup() {
        const LIFETIME: Duration = Duration::from_millis(1);
        let cache = LookupCache::new(|()| LIFETIME);
        cache.refresh_with(KEY, || std::thread::sleep(LIFETIME));
        assert_eq!(cache.cached(&KEY), None);
    }

    #[test]
    fn unknown_keys_neither_grow_the_cache_nor_evict_a_valid_key() {
        let cache = keys();
        cache.refresh_with(KEY, || true);
        refuse(&cache, 1..3 * MAX_ENTRIES);
        assert_eq!(cache.cached(&KEY), Some(true));
        assert!(cache.state.lock().entries.len() <= MAX_ENTRIES);
    }
}
