//! Directories that this mount created and no other client has changed. Lookups of missing names in them need no
//! request, which speeds up unpacking, copying and checkouts: these look up each name before they create it.
//!
//! The recorded names include all that exist (invariant 6): a name is recorded before its creation is requested, and a
//! change by another client ends the tracking. Names that were removed or never created may still be recorded.

use std::collections::{HashMap, HashSet};

use types::InodeId;

use super::dentry_key::DentryKey;

/// The maximum number of names, over all directories.
const MAX_NAMES: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct OwnDirectories {
    directories: HashMap<InodeId, KnownNames>,
    /// The number of names, over all directories.
    name_count: usize,
}

#[derive(Debug, Default)]
struct KnownNames {
    entries: HashSet<Box<[u8]>>,
    /// Whether the set includes the names that other clients created before the watch began.
    complete: bool,
}

impl OwnDirectories {
    /// Starts tracking a directory that this mount has just created.
    pub(super) fn track(&mut self, directory: InodeId) {
        self.directories.entry(directory).or_default();
    }

    pub(super) fn needs_listing(&self, directory: InodeId) -> bool {
        self.directories.get(&directory).is_some_and(|names| !names.complete)
    }

    /// Records a name that is about to be created. At the limit, stops tracking its directory instead.
    pub(super) fn record_creation(&mut self, key: &DentryKey) {
        let Some(names) = self.directories.get_mut(&key.directory) else { return };
        if names.entries.contains(key.name.as_slice()) {
            return;
        }
        if self.name_count >= MAX_NAMES {
            return self.untrack(key.directory);
        }
        names.entries.insert(key.name.as_slice().into());
        self.name_count += 1;
    }

    /// Records the removal of a name. No creation of the same name may be in progress.
    pub(super) fn record_removal(&mut self, key: &DentryKey) {
        if let Some(names) = self.directories.get_mut(&key.directory)
            && names.entries.remove(key.name.as_slice())
        {
            self.name_count -= 1;
        }
    }

    /// Completes the set from a listing that was read under the watch, with no notification since. The listing may lack
    /// names that this mount created meanwhile.
    pub(super) fn complete<'a>(&mut self, directory: InodeId, names: impl Iterator<Item = &'a [u8]>) {
        for name in names {
            self.record_creation(&DentryKey { directory, name: name.to_vec() });
        }
        if let Some(names) = self.directories.get_mut(&directory) {
            names.complete = true;
        }
    }

    /// Stops tracking a directory.
    pub(super) fn untrack(&mut self, directory: InodeId) {
        if let Some(names) = self.directories.remove(&directory) {
            self.name_count -= names.entries.len();
        }
    }

    /// Returns whether a name is known not to exist.
    pub(super) fn is_absent(&self, key: &DentryKey) -> bool {
        let names = self.directories.get(&key.directory);
        names.is_some_and(|names| names.complete && !names.entries.contains(key.name.as_slice()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: InodeId = InodeId::new(7);

    fn key(name: &str) -> DentryKey {
        DentryKey { directory: DIRECTORY, name: name.as_bytes().to_vec() }
    }

    /// Checks invariant 6.
    #[test]
    fn name_is_absent_only_in_a_complete_directory() {
        let mut directories = OwnDirectories::default();
        directories.record_creation(&key("elsewhere"));
        directories.complete(DIRECTORY, std::iter::empty());
        assert!(!directories.is_absent(&key("a")), "the directory is not tracked");
        directories.track(DIRECTORY);
        directories.record_creation(&key("early"));
        assert!(
            directories.needs_listing(DIRECTORY) && !directories.is_absent(&key("a")),
            "absence is unknown until the directory is listed"
        );
        directories.complete(DIRECTORY, [&b"other"[..]].into_iter());
        assert!(!directories.needs_listing(DIRECTORY) && directories.is_absent(&key("a")));
        assert!(!directories.is_absent(&key("early")) && !directories.is_absent(&key("other")));
        directories.record_creation(&key("a"));
        assert!(!directories.is_absent(&key("a")));
        directories.record_removal(&key("a"));
        assert!(directories.is_absent(&key("a")));
        directories.untrack(DIRECTORY);
        assert!(!directories.is_absent(&key("a")));
        assert_eq!(directories.name_count, 0);
    }

    /// Checks invariant 5.
    #[test]
    fn directory_is_untracked_at_the_name_limit() {
        let mut directories = OwnDirectories::default();
        directories.track(DIRECTORY);
        directories.complete(DIRECTORY, std::iter::empty());
        for index in 0..MAX_NAMES {
            directories.record_creation(&key(&index.to_string()));
            directories.record_creation(&key(&index.to_string()));
        }
        assert!(directories.is_absent(&key("more")));
        directories.record_creation(&key("more"));
        assert!(!directories.is_absent(&key("even more")));
        assert!(directories.name_count == 0 && directories.directories.is_empty());
    }
}
