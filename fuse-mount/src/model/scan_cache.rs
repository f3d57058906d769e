//! The values that were fetched ahead of scans, and the choice of what to fetch next. It does no IO.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use client::User;
use types::InodeId;

use super::scan_credit::ScanCredit;

/// The time after which a value is dropped, and after which an idle scan loses its credit.
const LIFETIME: Duration = Duration::from_secs(30);
/// The bytes that are counted for each value in addition to its size.
const SLOT_OVERHEAD: usize = 2 << 10;
/// The maximum number of users with a scan. All scans restart when it is exceeded.
const MAX_SCANS: usize = 1 << 10;

/// A cache by inode that evicts its oldest values. A value serves only the user for whom it was fetched.
#[derive(Debug)]
pub(super) struct ScanCache<T> {
    /// The limit of `bytes`.
    capacity: usize,
    bytes: usize,
    slots: HashMap<InodeId, ScanSlot<T>>,
    /// The keys of `slots` by their sequence number.
    order: BTreeMap<u64, InodeId>,
    next_sequence: u64,
    /// The scan of each uid, with the time of its last use.
    scans: HashMap<u32, (ScanCredit, Instant)>,
}

#[derive(Debug)]
struct ScanSlot<T> {
    value: T,
    user: User,
    sequence: u64,
    inserted_at: Instant,
    bytes: usize,
    is_visited: bool,
}

impl<T> ScanCache<T> {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            bytes: 0,
            slots: HashMap::new(),
            order: BTreeMap::new(),
            next_sequence: 0,
            scans: HashMap::new(),
        }
    }

    pub(super) fn get(&self, user: &User, inode: InodeId) -> Option<&T> {
        self.slots.get(&inode).filter(|slot| slot.user == *user).map(|slot| &slot.value)
    }

    /// Returns the scan of a user, which starts without credit.
    pub(super) fn scan(&mut self, user: &User, now: Instant) -> &mut ScanCredit {
        if self.scans.len() > MAX_SCANS {
            self.scans.clear();
        }
        let (scan, last_used) = self.scans.entry(user.uid).or_insert_with(|| (ScanCredit::default(), now));
        *last_used = now;
        scan
    }

    /// Records that a user opens or lists an inode.
    pub(super) fn visit(&mut self, user: &User, inode: InodeId, now: Instant) {
        let is_hit = self.mark_visited(user, inode);
        self.scan(user, now).visit(inode, is_hit);
    }

    /// Marks a value as visited, so that it earns no further credit. Returns whether it was cached and unvisited.
    pub(super) fn mark_visited(&mut self, user: &User, inode: InodeId) -> bool {
        let slot = self.slots.get_mut(&inode).filter(|slot| slot.user == *user);
        slot.is_some_and(|slot| !std::mem::replace(&mut slot.is_visited, true))
    }

    /// Returns the inodes of `window` to fetch now, and spends the user's credit for them. While the first half of the
    /// window is cached, it returns none, so that requests are sent in batches.
    pub(super) fn select(&mut self, user: &User, window: &[InodeId], now: Instant) -> Vec<InodeId> {
        let is_missing = |inode: &InodeId| self.get(user, *inode).is_none();
        if !window[..window.len().div_ceil(2)].iter().any(is_missing) {
            return Vec::new();
        }
        let mut missing: Vec<_> = window.iter().copied().filter(is_missing).collect();
        missing.truncate(self.scan(user, now).spend(missing.len()));
        missing
    }

    pub(super) fn insert(&mut self, user: &User, inode: InodeId, value: T, now: Instant) {
        self.remove(inode);
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        let slot = ScanSlot { value, user: user.clone(), sequence, inserted_at: now, bytes: 0, is_visited: false };
        self.slots.insert(inode, slot);
        self.order.insert(sequence, inode);
        self.charge(inode, SLOT_OVERHEAD);
    }

    /// Adds to the size of a value, and evicts the oldest values until the rest fit.
    pub(super) fn charge(&mut self, inode: InodeId, bytes: usize) {
        let Some(slot) = self.slots.get_mut(&inode) else { return };
        slot.bytes += bytes;
        self.bytes += bytes;
        self.evict_while(|cache, _| cache.bytes > cache.capacity);
    }

    pub(super) fn remove(&mut self, inode: InodeId) {
        if let Some(slot) = self.slots.remove(&inode) {
            self.order.remove(&slot.sequence);
            self.bytes -= slot.bytes;
        }
    }

    /// Drops old values and idle scans.
    pub(super) fn expire(&mut self, now: Instant) {
        let is_expired = |since| now.saturating_duration_since(since) >= LIFETIME;
        self.evict_while(|_, oldest| is_expired(oldest.inserted_at));
        self.scans.retain(|_, (_, last_used)| !is_expired(*last_used));
    }

    fn evict_while(&mut self, should_evict: impl Fn(&Self, &ScanSlot<T>) -> bool) {
        while let Some((_, &oldest)) = self.order.first_key_value()
            && should_evict(self, &self.slots[&oldest])
        {
            self.remove(oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: User = User { uid: 1000, gid: 100, groups: Vec::new() };

    fn cache_of_four(now: Instant) -> ScanCache<u64> {
        let mut cache = ScanCache::new(4 * SLOT_OVERHEAD);
        (1..=4).for_each(|number| cache.insert(&ALICE, InodeId::new(number), number, now));
        cache
    }

    fn values(cache: &ScanCache<u64>, user: &User) -> Vec<u64> {
        (1..10).filter_map(|number| cache.get(user, InodeId::new(number)).copied()).collect()
    }

    #[test]
    fn value_serves_only_its_user() {
        let cache = cache_of_four(Instant::now());
        assert_eq!(values(&cache, &ALICE), [1, 2, 3, 4]);
        assert!(values(&cache, &User { uid: 1001, ..ALICE }).is_empty());
        assert!(values(&cache, &User { groups: vec![7], ..ALICE }).is_empty());
    }

    #[test]
    fn oldest_values_are_dropped_by_size_and_age() {
        let now = Instant::now();
        let mut cache = cache_of_four(now);
        cache.insert(&ALICE, InodeId::new(5), 5, now + LIFETIME);
        cache.charge(InodeId::new(5), 1);
        assert_eq!(values(&cache, &ALICE), [3, 4, 5]);
        cache.expire(now + LIFETIME);
        assert_eq!(values(&cache, &ALICE), [5]);
        assert_eq!(cache.bytes, SLOT_OVERHEAD + 1);
    }

    #[test]
    fn window_is_refilled_in_batches_within_the_credit() {
        let now = Instant::now();
        let mut cache = cache_of_four(now);
        let inodes: Vec<_> = (1..=9).map(InodeId::new).collect();
        assert!(cache.select(&ALICE, &inodes, now).is_empty(), "there is no credit yet");
        // Only the first visit earns credit.
        cache.visit(&ALICE, inodes[0], now);
        cache.visit(&ALICE, inodes[0], now);
        assert!(cache.select(&ALICE, &inodes[..8], now).is_empty(), "half of the window is cached");
        assert_eq!(cache.select(&ALICE, &inodes[1..], now), inodes[4..8]);
    }
}
