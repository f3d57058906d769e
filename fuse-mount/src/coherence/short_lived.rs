//! Remembers what the kernel caches without a watch, so that a lock grant can expire it.

use std::collections::VecDeque;
use std::time::Instant;

use types::InodeId;

use super::dentry_key::DentryKey;

/// The maximum number of entries, which exceeds what a listing reads within their lifetime.
const MAX_ENTRIES: usize = 1 << 16;

/// The attributes of an inode, and possibly one of its names, that were granted the short lifetime.
#[derive(Debug)]
pub(super) struct ShortLivedEntry {
    pub(super) inode: InodeId,
    pub(super) name: Option<DentryKey>,
    pub(super) expires_at: Instant,
}

/// The short-lived entries, oldest first.
#[derive(Debug, Default)]
pub(super) struct ShortLivedEntries {
    entries: VecDeque<ShortLivedEntry>,
    /// The time at which all entries that exceeded the limit have expired by themselves.
    overflow_ends_at: Option<Instant>,
}

impl ShortLivedEntries {
    pub(super) fn insert(&mut self, entry: ShortLivedEntry, now: Instant) {
        self.expire(now);
        if self.entries.len() == MAX_ENTRIES {
            self.overflow_ends_at = self.entries.pop_front().map(|oldest| oldest.expires_at);
        }
        self.entries.push_back(entry);
    }

    /// Removes and returns the entries, and the time until which the kernel may have others.
    pub(super) fn take(&mut self, now: Instant) -> (VecDeque<ShortLivedEntry>, Option<Instant>) {
        self.expire(now);
        (std::mem::take(&mut self.entries), self.overflow_ends_at.filter(|ends_at| now < *ends_at))
    }

    fn expire(&mut self, now: Instant) {
        while self.entries.pop_front_if(|entry| entry.expires_at <= now).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Checks invariants 5 and 9.
    #[test]
    fn overflow_is_reported_to_every_grant_until_it_has_expired() {
        let now = Instant::now();
        let expires_at = now + Duration::from_secs(1);
        let mut entries = ShortLivedEntries::default();
        let mut insert_and_take = |count: usize, at: Instant| {
            (0..count)
                .for_each(|_| entries.insert(ShortLivedEntry { inode: InodeId::ROOT, name: None, expires_at }, now));
            let (taken, overflow_ends_at) = entries.take(at);
            (taken.len(), overflow_ends_at)
        };
        assert_eq!(insert_and_take(MAX_ENTRIES, now), (MAX_ENTRIES, None));
        assert_eq!(insert_and_take(MAX_ENTRIES + 1, now), (MAX_ENTRIES, Some(expires_at)));
        assert_eq!(insert_and_take(0, now), (0, Some(expires_at)));
        assert_eq!(insert_and_take(1, expires_at), (0, None));
    }
}
