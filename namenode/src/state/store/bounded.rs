//! A snapshot whose reads fail instead of waiting for the disk or taking long.

use std::cell::Cell;

use namespace::view::{Page, Row, View, ViewError};
use rocksdb::{ReadOptions, ReadTier, Snapshot};

use super::view::{last, page, view_error};

/// The maximum number of lookups, seeks and scanned rows of one snapshot.
pub(super) const MAX_STEPS: usize = 128;
/// The maximum total size of the values that one snapshot returns.
pub(super) const MAX_BYTES: usize = 256 << 10;
/// The maximum number of deleted or overwritten rows that one step skips.
pub(super) const MAX_SKIPPED_ROWS: u64 = 64;

/// A point-in-time view of the rows in the write buffers and the block cache, with a budget for all its reads.
pub(crate) struct BoundedSnapshot<'a> {
    rows: Snapshot<'a>,
    steps: Cell<usize>,
    bytes: Cell<usize>,
    has_failed: Cell<bool>,
}

impl<'a> BoundedSnapshot<'a> {
    pub(super) fn new(rows: Snapshot<'a>) -> Self {
        Self { rows, steps: Cell::new(0), bytes: Cell::new(0), has_failed: Cell::new(false) }
    }

    /// Returns whether any read has failed. All results are then invalid, because a query that tries several paths to a
    /// file may have taken the error for a refusal.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.get()
    }

    fn charge(&self, steps: usize, bytes: usize) -> Result<(), ViewError> {
        self.steps.set(self.steps.get() + steps);
        self.bytes.set(self.bytes.get() + bytes);
        if self.steps.get() > MAX_STEPS || self.bytes.get() > MAX_BYTES {
            return Err(ViewError::Store("the budget of the snapshot is exhausted".to_owned()));
        }
        Ok(())
    }

    /// Runs a read as one step, and records its failure.
    fn step<T>(&self, read: impl FnOnce() -> Result<T, ViewError>) -> Result<T, ViewError> {
        self.charge(1, 0).and_then(|()| read()).inspect_err(|_| self.has_failed.set(true))
    }
}

fn restrict(mut options: ReadOptions) -> ReadOptions {
    options.set_read_tier(ReadTier::BlockCache);
    options.set_max_skippable_internal_keys(MAX_SKIPPED_ROWS);
    options
}

impl View for BoundedSnapshot<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.step(|| {
            let value = self.rows.get_opt(key, restrict(ReadOptions::default())).map_err(view_error)?;
            self.charge(0, value.as_ref().map_or(0, Vec::len))?;
            Ok(value)
        })
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        let admit = |value: &[u8]| self.charge(1, value.len());
        self.step(|| page(from, to, limit, admit, |options| self.rows.raw_iterator_opt(restrict(options))))
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        self.step(|| {
            let row = last(from, to, |options| self.rows.raw_iterator_opt(restrict(options)))?;
            self.charge(0, row.as_ref().map_or(0, |(_, value)| value.len()))?;
            Ok(row)
        })
    }
}
