//! Caches the replication that new files get in each directory.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use types::InodeId;

use crate::model::place::Place;
use crate::model::placement::Copies;

/// Directories that are remembered.
pub(crate) const REMEMBERED: usize = 1024;

/// What files of whole blocks turned out to get in directories, where that is not what the cluster does. Their blocks are
/// written before the namenode says what the file gets: the next ones are written so at once, and the leader puts the first
/// right. What is remembered may be out of date, and then is again put right, and remembered.
#[derive(Debug, Default)]
pub(crate) struct Remembered(Mutex<BTreeMap<(InodeId, Vec<u8>), Copies>>);

impl Remembered {
    fn map(&self) -> MutexGuard<'_, BTreeMap<(InodeId, Vec<u8>), Copies>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What a file at `place` will get, as far as anybody here knows.
    pub(crate) fn at(&self, place: &Place) -> Option<Copies> {
        self.map().get(&directory(place)?).copied()
    }

    /// What the file at `place` got, and what it would have by default.
    pub(crate) fn note(&self, place: &Place, got: Copies, default: Copies) {
        let Some(directory) = directory(place) else { return };
        let mut map = self.map();
        if got == default {
            map.remove(&directory);
            return;
        }
        if map.len() >= REMEMBERED && !map.contains_key(&directory) {
            map.clear();
        }
        map.insert(directory, got);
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
        let (default, two) = (Copies { replication: 3, spread: None }, Copies { replication: 2, spread: None });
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
            assert!(remembered.map().len() <= REMEMBERED);
        }
    }
}
