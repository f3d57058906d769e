//! Caches the replication and the storage class that new files get in each directory.

use std::collections::BTreeMap;
use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};
use types::InodeId;

use crate::model::place::Place;
use crate::model::placement::Copies;

/// Directories that are remembered.
pub(crate) const REMEMBERED: usize = 1024;

/// What files of whole blocks turned out to get in directories, where that is not what the cluster does. Their blocks are
/// written before the namenode says what the file gets: the next ones are written so at once, and the leader puts the first
/// right. What is remembered may be out of date, and then is again put right, and remembered.
#[derive(Debug, Default)]
pub(crate) struct Remembered {
    copies: DirectoryCache<Copies>,
    classes: DirectoryCache<Arc<str>>,
}

impl Remembered {
    /// Returns the copies that a file at `place` is expected to get, unless they are the default.
    pub(crate) fn at(&self, place: &Place) -> Option<Copies> {
        self.copies.get(place)
    }

    /// Records the copies that the file at `place` got.
    pub(crate) fn note(&self, place: &Place, got: Copies, default: Copies) {
        self.copies.set(place, (got != default).then_some(got));
    }

    /// Returns the storage class that a file at `place` is expected to get, unless it is the default.
    pub(crate) fn class_at(&self, place: &Place) -> Option<Arc<str>> {
        self.classes.get(place)
    }

    /// Records the storage class that the file at `place` got.
    pub(crate) fn note_class(&self, place: &Place, got: Option<Arc<str>>) {
        self.classes.set(place, got);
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
        if map.len() >= REMEMBERED && !map.contains_key(&directory) {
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
    fn what_is_remembered_is_bounded_and_forgotten_when_it_is_the_default() {
        let place = |text: &str| Place::from(Path::parse(text.as_bytes()).expect("a path"));
        let default = Copies { replication: 3, spread: None };
        let two = Copies { replication: 2, spread: None };
        let remembered = Remembered::default();
        remembered.note(&place("/d/f"), default, default);
        assert_eq!(remembered.at(&place("/d/f")), None);
        remembered.note(&place("/d/f"), two, default);
        assert_eq!(remembered.at(&place("/d/g")), Some(two));
        assert_eq!((remembered.at(&place("/d/in/g")), remembered.at(&place("/g"))), (None, None));
        assert_eq!(remembered.at(&Place::from(InodeId::ROOT)), None);
        remembered.note(&place("/d/g"), default, default);
        assert_eq!(remembered.at(&place("/d/f")), None);
        for number in 0..3 * REMEMBERED {
            remembered.note(&place(&format!("/{number}/f")), two, default);
            assert!(remembered.copies.map().len() <= REMEMBERED);
        }
    }
}
