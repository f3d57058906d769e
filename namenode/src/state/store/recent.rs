//! A cache of rows that were just read. Queries and commands resolve the same directories many times.
//!
//! 1. Cached rows never become stale: the underlying view is a snapshot, or its only writer reports every change.
//! 2. The cache is bounded: a fixed number of rows of at most [`MAX_ROW_BYTES`] bytes each.

use std::cell::{RefCell, RefMut};
use std::hash::{DefaultHasher, Hasher};
use std::ops::Deref;

use namespace::view::{Page, Row, RowWrite, View, ViewError};

/// The size limit of a cached row. Larger rows hold inline content, which is rarely read twice.
const MAX_ROW_BYTES: usize = 512;

#[derive(Debug)]
struct CachedRow {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
}

impl CachedRow {
    /// Copies a row, or returns `None` if it is too large.
    fn new(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let fits = value.is_none_or(|value| value.len() <= MAX_ROW_BYTES);
        fits.then(|| Self { key: key.to_vec(), value: value.map(<[u8]>::to_vec) })
    }
}

/// A direct-mapped cache in front of the view that `P` points to. Each key has one slot, and evicts the row that
/// occupies it.
#[derive(Debug)]
pub(crate) struct RowCache<P> {
    pub(super) view: P,
    slots: RefCell<Vec<Option<CachedRow>>>,
}

impl<P> RowCache<P> {
    pub(crate) fn new(view: P, slots: usize) -> Self {
        let slots = RefCell::new(std::iter::repeat_with(|| None).take(slots).collect());
        Self { view, slots }
    }

    /// Updates the cached rows among those that were written to the view.
    pub(super) fn update(&mut self, writes: &[RowWrite]) {
        for RowWrite { key, value } in writes {
            let mut slot = self.slot(key);
            if slot.as_ref().is_some_and(|row| row.key == *key) {
                *slot = CachedRow::new(key, value.as_deref());
            }
        }
    }

    pub(super) fn clear(&mut self) {
        self.slots.get_mut().fill_with(|| None);
    }

    fn slot(&self, key: &[u8]) -> RefMut<'_, Option<CachedRow>> {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let slots = self.slots.borrow_mut();
        let index = (hasher.finish() % slots.len() as u64) as usize;
        RefMut::map(slots, |slots| &mut slots[index])
    }
}

impl<P: Deref<Target: View>> View for RowCache<P> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        let mut slot = self.slot(key);
        if let Some(row) = &*slot
            && row.key == key
        {
            return Ok(row.value.clone());
        }
        let value = self.view.get(key)?;
        if let Some(row) = CachedRow::new(key, value.as_deref()) {
            *slot = Some(row);
        }
        Ok(value)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        self.view.scan(from, to, limit)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        self.view.last(from, to)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Default)]
    struct ReadCountingView {
        rows: BTreeMap<Vec<u8>, Vec<u8>>,
        reads: Cell<usize>,
    }

    impl View for ReadCountingView {
        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
            self.reads.set(self.reads.get() + 1);
            Ok(self.rows.get(key).cloned())
        }

        fn scan(&self, _: &[u8], _: &[u8], _: usize) -> Result<Page, ViewError> {
            unreachable!("not used by these tests")
        }

        fn last(&self, _: &[u8], _: &[u8]) -> Result<Option<Row>, ViewError> {
            unreachable!("not used by these tests")
        }
    }

    #[test]
    fn row_and_its_absence_are_read_once() {
        let state = ReadCountingView {
            rows: BTreeMap::from([(b"there".to_vec(), b"value".to_vec())]),
            ..ReadCountingView::default()
        };
        let cache = RowCache::new(&state, 256);
        for _ in 0..3 {
            assert_eq!(cache.get(b"there"), Ok(Some(b"value".to_vec())));
            assert_eq!(cache.get(b"not there"), Ok(None));
        }
        assert_eq!(state.reads.get(), 2);
    }

    #[test]
    fn colliding_keys_are_not_confused() {
        let row = |index: u32| (index.to_be_bytes().to_vec(), index.to_le_bytes().to_vec());
        let state = ReadCountingView { rows: (0..2000).map(row).collect(), ..ReadCountingView::default() };
        let cache = RowCache::new(&state, 256);
        for (key, value) in (0..2000).chain((0..2000).rev()).map(row) {
            assert_eq!(cache.get(&key), Ok(Some(value)));
        }
    }

    #[test]
    fn large_row_is_not_cached() {
        let state = ReadCountingView {
            rows: BTreeMap::from([(b"large".to_vec(), vec![0; MAX_ROW_BYTES + 1])]),
            ..ReadCountingView::default()
        };
        let cache = RowCache::new(&state, 256);
        for _ in 0..2 {
            assert_eq!(cache.get(b"large").expect("readable").map(|value| value.len()), Some(MAX_ROW_BYTES + 1));
        }
        assert_eq!(state.reads.get(), 2);
    }
}
