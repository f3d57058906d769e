//! Implements the read interface of the state machine and the queries on the store.

use namespace::view::{Page, Row, View, ViewError};
use rocksdb::{DB, DBRawIteratorWithThreadMode, ReadOptions};

use super::StateStore;

/// A point-in-time view of the state.
pub(crate) struct StoreSnapshot<'a> {
    pub(super) rows: rocksdb::Snapshot<'a>,
    pub(super) caches_ranges: bool,
}

impl std::fmt::Debug for StoreSnapshot<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreSnapshot").finish_non_exhaustive()
    }
}

pub(super) fn view_error(error: rocksdb::Error) -> ViewError {
    ViewError::Store(error.into_string())
}

/// Reads the latest state. Successive reads are only consistent on the thread that writes it.
impl View for StateStore {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.state().db().get(key).map_err(view_error)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        let state = self.state();
        page(from, to, limit, |_| Ok(()), |options| state.db().raw_iterator_opt(options))
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        let state = self.state();
        last(from, to, |options| state.db().raw_iterator_opt(options))
    }
}

impl View for StoreSnapshot<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.rows.get(key).map_err(view_error)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        page(
            from,
            to,
            limit,
            |_| Ok(()),
            |mut options| {
                options.fill_cache(self.caches_ranges);
                self.rows.raw_iterator_opt(options)
            },
        )
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        last(from, to, |options| self.rows.raw_iterator_opt(options))
    }
}

/// Returns up to `limit` rows of a range, or the error with which `admit` rejects a value. This function and [`last`]
/// are the only users of iterators, and both check the final status (invariant 5).
pub(super) fn page<'a>(
    from: &[u8],
    to: &[u8],
    limit: usize,
    mut admit: impl FnMut(&[u8]) -> Result<(), ViewError>,
    open: impl FnOnce(ReadOptions) -> DBRawIteratorWithThreadMode<'a, DB>,
) -> Result<Page, ViewError> {
    if from >= to || limit == 0 {
        return Ok(Page::new());
    }
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(to);
    let mut iterator = open(options);
    let mut rows = Page::new();
    iterator.seek(from);
    while rows.len() < limit {
        let Some((key, value)) = iterator.item() else { break };
        admit(value)?;
        rows.push((key.to_vec(), value.to_vec()));
        iterator.next();
    }
    iterator.status().map_err(view_error)?;
    Ok(rows)
}

pub(super) fn last<'a>(
    from: &[u8],
    to: &[u8],
    open: impl FnOnce(ReadOptions) -> DBRawIteratorWithThreadMode<'a, DB>,
) -> Result<Option<Row>, ViewError> {
    if from >= to {
        return Ok(None);
    }
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(from);
    options.set_iterate_upper_bound(to);
    let mut iterator = open(options);
    iterator.seek_to_last();
    let row = iterator.item().map(|(key, value)| (key.to_vec(), value.to_vec()));
    iterator.status().map_err(view_error)?;
    Ok(row)
}
