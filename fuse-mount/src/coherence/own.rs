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
    count: usize,
}

#[derive(Debug, Default)]
struct KnownNames {
    recorded: HashSet<Box<[u8]>>,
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
        if names.recorded.contains(key.name.as_slice()) {
            return;
        }
        if self.count >= MAX_NAMES {
            return self.untrack(key.directory);
        }
        names.recorded.insert(key.name.as_slice().into());
        self.count += 1;
    }

    /// Records the removal of a name. No creation of the same name may be in progress.
    pub(super) fn record_removal(&mut self, key: &DentryKey) {
        if let Some(names) = self.directories.get_mut(&key.directory)
            && names.recorded.remove(key.name.as_slice())
        {
            self.count -= 1;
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
            self.count -= names.recorded.len();
        }
    }

    /// Returns whether a name is known not to exist.
    pub(super) fn is_absent(&self, key: &DentryKey) -> bool {
        let names = self.directories.get(&key.directory);
        names.is_some_and(|names| names.complete && !names.recorded.contains(key.name.as_slice()))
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
        let mut own = OwnDirectories::default();
        own.record_creation(&key("elsewhere"));
        own.complete(DIRECTORY, std::iter::empty());
        assert!(!own.is_absent(&key("a")), "the directory is not tracked");
        own.track(DIRECTORY);
        own.record_creation(&key("early"));
        assert!(
            own.needs_listing(DIRECTORY) && !own.is_absent(&key("a")),
            "absence is unknown until the directory is listed"
        );
        own.complete(DIRECTORY, [&b"other"[..]].into_iter());
        assert!(!own.needs_listing(DIRECTORY) && own.is_absent(&key("a")));
        assert!(!own.is_absent(&key("early")) && !own.is_absent(&key("other")));
        own.record_creation(&key("a"));
        assert!(!own.is_absent(&key("a")));
        own.record_removal(&key("a"));
        assert!(own.is_absent(&key("a")));
        own.untrack(DIRECTORY);
        assert!(!own.is_absent(&key("a")));
        assert_eq!(own.count, 0);
    }

    /// Checks invariant 5.
    #[test]
    fn directory_is_untracked_at_the_name_limit() {
        let mut own = OwnDirectories::default();
        own.track(DIRECTORY);
        own.complete(DIRECTORY, std::iter::empty());
        for number in 0..MAX_NAMES {
            own.record_creation(&key(&number.to_string()));
            own.record_creation(&key(&number.to_string()));
        }
        assert!(own.is_absent(&key("more")));
        own.record_creation(&key("more"));
        assert!(!own.is_absent(&key("even more")));
        assert!(own.count == 0 && own.directories.is_empty());
    }
}
