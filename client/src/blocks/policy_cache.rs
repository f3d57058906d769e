//! Caches the replication, the storage class and the encryption key that new files get in each directory.

use std::collections::BTreeMap;
use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};
use types::InodeId;

use crate::model::named_key::KeyName;
use crate::model::place::Place;
use crate::model::placement::Copies;

/// The maximum number of directories in each cache.
pub(crate) const MAX_DIRECTORIES: usize = 1024;

/// The non-default policies that the last file in each directory received.
///
/// The blocks of an atomic write are stored before the namenode reports the file's policy. The leader corrects the
/// first file, and this cache lets later files use the right policy from the start. A stale entry is corrected and
/// replaced in the same way.
#[derive(Debug, Default)]
pub(crate) struct DirectoryPolicyCache {
    copies: DirectoryCache<Copies>,
    classes: DirectoryCache<Arc<str>>,
    /// The absence of a key is never cached, because a stale entry would put plaintext on the datanodes.
    keys: DirectoryCache<KeyName>,
}

impl DirectoryPolicyCache {
    /// Returns the copies that a file at `place` is expected to get, unless they are the default.
    pub(crate) fn copies_at(&self, place: &Place) -> Option<Copies> {
        self.copies.get(place)
    }

    /// Records the copies that the file at `place` got.
    pub(crate) fn record_copies(&self, place: &Place, copies: Copies, default: Copies) {
        self.copies.set(place, (copies != default).then_some(copies));
    }

    /// Returns the storage class that a file at `place` is expected to get, unless it is the default.
    pub(crate) fn class_at(&self, place: &Place) -> Option<Arc<str>> {
        self.classes.get(place)
    }

    /// Records the storage class that the file at `place` got.
    pub(crate) fn record_class(&self, place: &Place, class: Option<Arc<str>>) {
        self.classes.set(place, class);
    }

    /// Returns the encryption key that a file at `place` is expected to get, or `None` if it must be looked up.
    pub(crate) fn key_at(&self, place: &Place) -> Option<KeyName> {
        self.keys.get(place)
    }

    pub(crate) fn record_key(&self, place: &Place, key: Option<KeyName>) {
        self.keys.set(place, key);
    }
}

/// A bounded map from the directory of a file to a value.
#[derive(Debug)]
struct DirectoryCache<T>(Mutex<BTreeMap<(InodeId, Vec<u8>), T>>);

impl<T> Default for DirectoryCache<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> DirectoryCache<T> {
    fn map(&self) -> MutexGuard<'_, BTreeMap<(InodeId, Vec<u8>), T>> {
        self.0.lock()
    }

    fn get(&self, place: &Place) -> Option<T> {
        self.map().get(&directory(place)?).cloned()
    }

    fn set(&self, place: &Place, value: Option<T>) {
        let Some(directory) = directory(place) else { return };
        let mut map = self.map();
        let Some(value) = value else {
            map.remove(&directory);
            return;
        };
        if map.len() >= MAX_DIRECTORIES && !map.contains_key(&directory) {
            map.clear();
        }
        map.insert(directory, value);
    }
}

pub(crate) fn directory(place: &Place) -> Option<(InodeId, Vec<u8>)> {
    let (parent, _) = place.path.split_last()?;
    Some((place.base, parent.to_bytes()))
}

#[cfg(test)]
mod tests {
    use types::Path;

    use super::*;

    #[test]
    fn cache_is_bounded_and_omits_defaults() {
        let place = |text: &str| Place::from(Path::parse(text.as_bytes()).expect("a path"));
        let default = Copies { replication: 3, spread: None };
        let custom = Copies { replication: 2, spread: None };
        let cache = DirectoryPolicyCache::default();
        cache.record_copies(&place("/d/f"), default, default);
        assert_eq!(cache.copies_at(&place("/d/f")), None);
        cache.record_copies(&place("/d/f"), custom, default);
        assert_eq!(cache.copies_at(&place("/d/g")), Some(custom));
        assert_eq!((cache.copies_at(&place("/d/in/g")), cache.copies_at(&place("/g"))), (None, None));
        assert_eq!(cache.copies_at(&Place::from(InodeId::ROOT)), None);
        cache.record_copies(&place("/d/g"), default, default);
        assert_eq!(cache.copies_at(&place("/d/f")), None);
        for index in 0..3 * MAX_DIRECTORIES {
            cache.record_copies(&place(&format!("/{index}/f")), custom, default);
            assert!(cache.copies.map().len() <= MAX_DIRECTORIES);
        }
    }
}
