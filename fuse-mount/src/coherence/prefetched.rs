//! A cache of directory entries that were listed ahead of the kernel's lookups. It does no IO.
//!
//! 1. An entry is stored only from a page that is current, and is dropped with any notification of its name or inode.
//! 2. The mount is not notified of its own changes, but changes only inodes that the kernel holds. Such an inode is never
//!    answered from here, and its entry is dropped when the kernel forgets it.
//! 3. At most [`MAX_ENTRIES`] are stored, and at most that many are listed in one directory while it is in use.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use client::{Attributes, Entry};
use types::InodeId;

use super::dentry_key::DentryKey;

/// The number of lookups at a namenode after which a page is listed.
const MISSES_PER_PAGE: u32 = 8;
const PAGE_SIZE: usize = 1000;
const MAX_ENTRIES: usize = 1 << 16;
const MAX_DIRECTORIES: usize = 1 << 10;
/// The time without a lookup after which the scan of a directory restarts.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct PrefetchedEntries {
    directories: HashMap<InodeId, DirectoryScan>,
    /// The attributes of each entry, with their expiry time.
    attributes: HashMap<InodeId, (Attributes, Instant)>,
    /// The number of names in all directories.
    names: usize,
    /// While a page is requested, the inodes that the kernel has forgotten since. One page is requested at a time.
    forgotten: Option<HashSet<InodeId>>,
}

#[derive(Debug)]
struct DirectoryScan {
    names: HashMap<Vec<u8>, InodeId>,
    /// The name after which the next page begins; `None` if the scan has ended.
    cursor: Option<Vec<u8>>,
    pages: usize,
    misses: u32,
    /// The misses that the next page needs. It doubles with each page that was outdated on arrival.
    threshold: u32,
    used: Instant,
}

/// The outcome of a request for a page.
#[derive(Debug)]
pub(super) enum PageOutcome {
    Current {
        entries: Vec<Entry>,
        more: bool,
        expires: Instant,
    },
    /// The directory has changed meanwhile, or the request was abandoned.
    Outdated,
    Refused,
}

impl PrefetchedEntries {
    /// Counts a lookup for which a namenode has returned a file.
    pub(super) fn count_miss(&mut self, directory: InodeId, now: Instant) {
        if self.directories.get(&directory).is_none_or(|scan| now.duration_since(scan.used) >= IDLE_TIMEOUT) {
            self.drop_directory(directory);
            if self.directories.len() >= MAX_DIRECTORIES {
                let oldest = self.directories.iter().min_by_key(|(_, scan)| scan.used).map(|(inode, _)| *inode);
                self.drop_directory(oldest.expect("the map is full"));
            }
        }
        let scan = self.directories.entry(directory).or_insert_with(|| DirectoryScan {
            names: HashMap::new(),
            cursor: Some(Vec::new()),
            pages: 0,
            misses: 0,
            threshold: MISSES_PER_PAGE,
            used: now,
        });
        scan.misses = scan.misses.saturating_add(1);
        scan.used = now;
    }

    /// Returns the name after which to list a page, if one is due. The caller must then call [`Self::end_page`].
    pub(super) fn begin_page(&mut self, directory: InodeId, now: Instant) -> Option<Vec<u8>> {
        let scan = self.directories.get_mut(&directory)?;
        if scan.misses < scan.threshold || (scan.pages + 1) * PAGE_SIZE > MAX_ENTRIES || self.forgotten.is_some() {
            return None;
        }
        let after = scan.cursor.clone()?;
        scan.misses = 0;
        scan.used = now;
        let idle = self.directories.iter().filter(|(_, scan)| now.duration_since(scan.used) >= IDLE_TIMEOUT);
        for directory in idle.map(|(inode, _)| *inode).collect::<Vec<_>>() {
            self.drop_directory(directory);
        }
        if self.names + PAGE_SIZE > MAX_ENTRIES {
            return None;
        }
        self.forgotten = Some(HashSet::new());
        Some(after)
    }

    pub(super) fn end_page(&mut self, directory: InodeId, outcome: PageOutcome) {
        let forgotten = self.forgotten.take().unwrap_or_default();
        let Some(scan) = self.directories.get_mut(&directory) else { return };
        scan.pages += 1;
        match outcome {
            PageOutcome::Current { entries, more, expires } if forgotten.len() < MAX_ENTRIES => {
                scan.cursor = entries.last().filter(|_| more).map(|last| last.name.as_bytes().to_vec());
                for Entry { name, attributes } in entries {
                    if is_covered_by_watch(&attributes) && !forgotten.contains(&attributes.inode) {
                        let replaced = scan.names.insert(name.as_bytes().to_vec(), attributes.inode);
                        self.names += usize::from(replaced.is_none());
                        self.attributes.insert(attributes.inode, (attributes, expires));
                    }
                }
            }
            PageOutcome::Current { .. } | PageOutcome::Outdated => scan.threshold = scan.threshold.saturating_mul(2),
            PageOutcome::Refused => scan.cursor = None,
        }
    }

    /// Removes an entry and returns its attributes, unless they have expired.
    pub(super) fn take(&mut self, key: &DentryKey, now: Instant) -> Option<Attributes> {
        self.directories.get_mut(&key.directory)?.used = now;
        self.remove(key).filter(|(_, expires)| now < *expires).map(|(attributes, _)| attributes)
    }

    pub(super) fn remove_name(&mut self, key: &DentryKey) {
        self.remove(key);
    }

    fn remove(&mut self, key: &DentryKey) -> Option<(Attributes, Instant)> {
        let inode = self.directories.get_mut(&key.directory)?.names.remove(&key.name)?;
        self.names -= 1;
        self.attributes.remove(&inode)
    }

    /// Drops the attributes of an inode, and excludes it from the page in flight.
    pub(super) fn remove_inode(&mut self, inode: InodeId) {
        self.attributes.remove(&inode);
        if let Some(forgotten) = self.forgotten.as_mut().filter(|forgotten| forgotten.len() < MAX_ENTRIES) {
            forgotten.insert(inode);
        }
    }

    pub(super) fn drop_directory(&mut self, directory: InodeId) {
        let Some(scan) = self.directories.remove(&directory) else { return };
        self.names -= scan.names.len();
        for inode in scan.names.values() {
            self.attributes.remove(inode);
        }
    }
}

/// Returns whether the watch of its directory reports every change of an entry's attributes.
fn is_covered_by_watch(attributes: &Attributes) -> bool {
    !attributes.is_directory() && attributes.links == 1 && !attributes.writing
}

#[cfg(test)]
mod tests {
    use client::Kind;
    use types::Name;

    use super::*;
    use crate::coherence::cache_state::tests::attributes;

    const DIRECTORY: InodeId = InodeId::new(7);

    /// Returns the number of misses after which a page is begun, and its start.
    fn next_page(prefetched: &mut PrefetchedEntries, now: Instant) -> Option<(u32, Vec<u8>)> {
        (1..100).find_map(|misses| {
            prefetched.count_miss(DIRECTORY, now);
            Some((misses, prefetched.begin_page(DIRECTORY, now)?))
        })
    }

    /// Returns a page whose entries are named after their inode numbers.
    fn page(entries: &[(u64, Kind, u32)], more: bool, now: Instant) -> PageOutcome {
        let entry = |&(number, kind, links): &(u64, Kind, u32)| Entry {
            name: Name::new(number.to_string().as_bytes()).expect("a name"),
            attributes: attributes(InodeId::new(number), kind, links),
        };
        PageOutcome::Current { entries: entries.iter().map(entry).collect(), more, expires: now + IDLE_TIMEOUT }
    }

    fn key(number: u64) -> DentryKey {
        DentryKey { directory: DIRECTORY, name: number.to_string().into_bytes() }
    }

    #[test]
    fn pages_follow_misses_and_back_off_in_a_changing_directory() {
        let mut prefetched = PrefetchedEntries::default();
        let now = Instant::now();
        assert_eq!(next_page(&mut prefetched, now), Some((8, Vec::new())));
        prefetched.end_page(DIRECTORY, page(&[(10, Kind::File, 1)], true, now));
        assert_eq!(next_page(&mut prefetched, now), Some((8, b"10".to_vec())));
        prefetched.end_page(DIRECTORY, PageOutcome::Outdated);
        assert_eq!(next_page(&mut prefetched, now), Some((16, b"10".to_vec())));
        prefetched.end_page(DIRECTORY, page(&[(11, Kind::File, 1)], false, now));
        assert_eq!(next_page(&mut prefetched, now), None);
        assert_eq!(next_page(&mut prefetched, now + IDLE_TIMEOUT), Some((8, Vec::new())));
        assert!(prefetched.names == 0 && prefetched.attributes.is_empty());
    }

    /// Checks invariants 1 and 2.
    #[test]
    fn entry_that_may_have_changed_is_not_returned() {
        let mut prefetched = PrefetchedEntries::default();
        let now = Instant::now();
        next_page(&mut prefetched, now).expect("a page");
        prefetched.remove_inode(InodeId::new(10));
        let mut entries: Vec<_> = (10..15).map(|number| (number, Kind::File, 1)).collect();
        entries.extend([(15, Kind::File, 2), (16, Kind::Directory, 1)]);
        prefetched.end_page(DIRECTORY, page(&entries, false, now));
        prefetched.remove_inode(InodeId::new(11));
        prefetched.remove_name(&key(12));
        assert!(prefetched.take(&key(13), now + IDLE_TIMEOUT).is_none());
        let mut found = || (10..17).filter(|number| prefetched.take(&key(*number), now).is_some()).collect::<Vec<_>>();
        assert_eq!((found(), found()), (vec![14], Vec::new()));
    }
}
