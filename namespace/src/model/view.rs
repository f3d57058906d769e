//! The state as `apply` and the queries see it: an ordered map of bytes.

use std::fmt;

use crate::model::ancestry::AncestryCache;

/// An error reading the state. The caller stops the process, because continuing could make the members diverge.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ViewError {
    /// The underlying store failed.
    #[error("reading the state failed: {0}")]
    Store(String),
    /// A row cannot be decoded, or contradicts another row.
    #[error("the row with key {key} is damaged: {reason}")]
    Row { key: String, reason: String },
}

/// A key and its value.
pub type Row = (Vec<u8>, Vec<u8>);

/// Rows in key order.
pub type Page = Vec<Row>;

/// A consistent state, read-only.
///
/// Functions take `&dyn View`. A generic function would be compiled again in each crate that calls it, once for each
/// stack of views, and a read costs much more than its virtual call.
pub trait View {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError>;

    /// Returns at most `limit` rows with `from <= key < to`, in key order.
    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError>;

    /// Returns the last row with `from <= key < to`.
    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError>;

    /// Returns a cache that is valid for this state.
    fn ancestry(&self) -> Option<&AncestryCache> {
        None
    }
}

/// A write to one row. A value of `None` removes the row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowWrite {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

impl fmt::Debug for dyn View + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").finish_non_exhaustive()
    }
}

/// A state with a cache of the walks to its root.
#[derive(Debug)]
pub struct CachingView<'a> {
    pub view: &'a dyn View,
    pub ancestry: &'a AncestryCache,
}

impl View for CachingView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        self.view.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        self.view.scan(from, to, limit)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        self.view.last(from, to)
    }

    fn ancestry(&self) -> Option<&AncestryCache> {
        Some(self.ancestry)
    }
}
