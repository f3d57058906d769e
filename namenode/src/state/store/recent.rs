//! A cache of rows that were just read. The queries or commands of one batch resolve the same directories many times.
//!
//! 1. The underlying view does not change, so cached rows never become stale.
//! 2. The cache is bounded: [`SLOTS`] rows of at most [`MAX_ROW_BYTES`] bytes each.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hasher};

use namespace::view::{Page, Row, View, ViewError};

const SLOTS: usize = 256;
/// The size limit of a cached row. Larger rows hold inline content, which a batch rarely reads twice.
const MAX_ROW_BYTES: usize = 512;

#[derive(Debug)]
struct CachedRow {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
}

/// A direct-mapped cache in front of a view. Each key has one slot, and evicts the row that occupies it.
#[derive(Debug)]
pub(crate) struct RowCache<'a, V> {
    view: &'a V,
    slots: RefCell<Vec<Option<CachedRow>>>,
}

impl<'a, V: View> RowCache<'a, V> {
    pub(crate) fn new(view: &'a V) -> Self {
        let slots = RefCell::new(std::iter::repeat_with(|| None).take(SLOTS).collect());
        Self { view, slots }
    }
}

impl<V: View> View for RowCache<'_, V> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let index = (hasher.finish() % SLOTS as u64) as usize;
        let slot = &mut self.slots.borrow_mut()[index];
        if let Some(row) = slot
            && row.key == key
        {
            return Ok(row.value.clone());
        }
        let value = self.view.get(key)?;
        if value.as_ref().is_none_or(|value| value.len() <= MAX_ROW_BYTES) {
            *slot = Some(CachedRow { key: key.to_vec(), value: value.clone() });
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
        let cache = RowCache::new(&state);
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
        let cache = RowCache::new(&state);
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
        let cache = RowCache::new(&state);
        for _ in 0..2 {
            assert_eq!(cache.get(b"large").expect("readable").map(|value| value.len()), Some(MAX_ROW_BYTES + 1));
        }
        assert_eq!(state.reads.get(), 2);
    }
}
