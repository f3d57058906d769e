//! Tracks the kernel's negative dentries, and others whose inode is unknown. The kernel does not report when it drops one, so they expire here by time.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use types::InodeId;

use super::dentry_key::DentryKey;

/// The maximum number of tracked names, over all directories.
const MAX_DENTRIES: usize = 1 << 16;

/// The lifetime of a negative dentry. Entries are tracked until they expire, so a longer lifetime needs more memory.
const LIFETIME: Duration = Duration::from_secs(60);
/// The lifetime on kernels that may ignore the invalidation of a negative dentry.
const SHORT_LIFETIME: Duration = Duration::from_secs(1);

/// Returns the lifetime of negative dentries for a kernel release. On Linux 6.19 to 7.1, `FUSE_NOTIFY_INVAL_ENTRY` may
/// leave them in place.
pub(super) fn lifetime(release: &str) -> Duration {
    let mut numbers = release.split(['.', '-']).map(|number| number.parse::<u32>().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    if ((6, 19)..=(7, 1)).contains(&version) { SHORT_LIFETIME } else { LIFETIME }
}

#[derive(Debug, Default)]
pub(super) struct ExpiringDentries {
    /// The expiry time of each name, by directory.
    names: HashMap<InodeId, HashMap<Arc<[u8]>, Instant>>,
    /// The expiry queue. It still contains names that were removed from `names` or renewed.
    expiry_queue: VecDeque<(Instant, InodeId, Arc<[u8]>)>,
}

impl ExpiringDentries {
    /// Records a dentry that expires at `expires_at`, or returns false if the table is full. `expires_at` must
    /// not decrease between calls.
    pub(super) fn insert(&mut self, key: &DentryKey, now: Instant, expires_at: Instant) -> bool {
        self.expire(now);
        if self.expiry_queue.len() >= MAX_DENTRIES {
            return false;
        }
        let name: Arc<[u8]> = key.name.as_slice().into();
        self.names.entry(key.directory).or_default().insert(name.clone(), expires_at);
        self.expiry_queue.push_back((expires_at, key.directory, name));
        true
    }

    fn expire(&mut self, now: Instant) {
        while let Some((expires_at, directory, name)) =
            self.expiry_queue.pop_front_if(|(expires_at, ..)| *expires_at <= now)
        {
            if let Some(names) = self.names.get_mut(&directory)
                && names.get(&name) == Some(&expires_at)
            {
                names.remove(&name);
                if names.is_empty() {
                    self.names.remove(&directory);
                }
            }
        }
    }

    /// Removes a name that was created or invalidated. Returns whether it was tracked.
    pub(super) fn remove_name(&mut self, key: &DentryKey) -> bool {
        let Some(names) = self.names.get_mut(&key.directory) else { return false };
        let was_tracked = names.remove(key.name.as_slice()).is_some();
        if names.is_empty() {
            self.names.remove(&key.directory);
        }
        was_tracked
    }

    /// Removes and returns all names of a directory, so that they can be invalidated.
    pub(super) fn remove_names(&mut self, directory: InodeId) -> impl Iterator<Item = DentryKey> {
        let names = self.names.remove(&directory).unwrap_or_default();
        names.into_keys().map(move |name| DentryKey { directory, name: name.to_vec() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn lifetime_is_short_on_affected_kernels() {
        let seconds = ["6.18.44-fc", "6.19.0-rc1", "6.19.3", "7.0.1-generic", "7.1", "7.2.0", "5.10.0-8-amd64", "?"]
            .map(|release| lifetime(release).as_secs());
        assert_eq!(seconds, [60, 1, 1, 1, 1, 60, 60, 60]);
    }

    fn key(directory: u64, name: &str) -> DentryKey {
        DentryKey { directory: InodeId::new(directory), name: name.as_bytes().to_vec() }
    }

    /// Checks invariant 5.
    #[test]
    fn expired_dentries_are_removed() {
        let mut dentries = ExpiringDentries::default();
        let start = Instant::now();
        assert!(dentries.insert(&key(7, "a"), start, start + MINUTE));
        let later = start + MINUTE / 2;
        assert!(dentries.insert(&key(7, "b"), later, later + MINUTE));
        // The kernel evicts this name early and looks it up again.
        assert!(dentries.insert(&key(8, "a"), start, start + MINUTE));
        assert!(dentries.insert(&key(8, "a"), later, later + MINUTE));
        let now = start + MINUTE;
        assert!(dentries.insert(&key(9, "c"), now, now + MINUTE));
        assert!(
            !dentries.remove_name(&key(7, "a"))
                && dentries.remove_name(&key(7, "b"))
                && dentries.remove_name(&key(8, "a"))
        );
        assert_eq!(dentries.remove_names(InodeId::new(9)).collect::<Vec<_>>(), [key(9, "c")]);
        let now = now + MINUTE;
        dentries.expire(now);
        assert!(dentries.names.is_empty() && dentries.expiry_queue.is_empty());
    }

    /// Checks invariant 5.
    #[test]
    fn full_table_accepts_names_after_expiry() {
        let mut dentries = ExpiringDentries::default();
        let start = Instant::now();
        for index in 0..MAX_DENTRIES {
            assert!(dentries.insert(&key(7, &index.to_string()), start, start + MINUTE));
        }
        // Removed names count until they expire, which also bounds the queue.
        assert!(dentries.remove_name(&key(7, "0")));
        assert!(!dentries.insert(&key(7, "more"), start, start + MINUTE));
        let now = start + MINUTE;
        assert!(dentries.insert(&key(7, "more"), now, now + MINUTE));
        assert_eq!((dentries.names.len(), dentries.expiry_queue.len()), (1, 1));
    }
}
