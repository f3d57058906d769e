//! The cached part of the block map of an open file.
//!
//! Invariants, cited by tests:
//! 1. Pieces do not overlap, and their number is bounded.
//! 2. Pieces that were kept across a commit of this client are used only after a reply has confirmed that no other change happened.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use types::{BlockId, Timestamp};

use crate::model::wire::LocatedExtent;

/// The longest and the shortest range of a file whose extents are requested at a time.
pub(super) const MAX_PAGE: u64 = 256 << 20;
const MIN_PAGE: u64 = 1 << 20;
/// The number of pieces that a page for random reads should have.
const PAGE_PIECES: u64 = 64;
/// The maximum number of cached pieces.
const MAX_PIECES: usize = 4096;
/// The maximum number of commits without a read across which pieces are kept. Beyond it, copying them costs more than
/// fetching them again.
const MAX_UNCONFIRMED: u32 = 64;

/// An extent or a hole of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum MapPiece {
    Block(Arc<LocatedExtent>),
    /// A hole, which reads as zeros up to the offset `end`.
    Hole {
        end: u64,
    },
}

impl MapPiece {
    pub(super) fn end(&self) -> u64 {
        match self {
            Self::Block(block) => block.offset + block.length,
            Self::Hole { end } => *end,
        }
    }

    /// Returns the part of this piece in `range`, which must lie within it.
    fn slice(&self, range: Range<u64>) -> Self {
        match self {
            Self::Block(extent) => Self::Block(Arc::new(LocatedExtent {
                offset: range.start,
                length: range.end - range.start,
                block_offset: extent.block_offset + (range.start - extent.offset),
                ..LocatedExtent::clone(extent)
            })),
            Self::Hole { .. } => Self::Hole { end: range.end },
        }
    }
}

/// Identifies a state of the content of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ContentVersion {
    /// The number of changes to the content since the file was created.
    pub(super) changes: u64,
    /// The change time that the file had then.
    pub(super) ctime: Timestamp,
}

/// The pieces of one reply of a namenode.
#[derive(Debug)]
pub(super) struct MapPage {
    /// The pieces, keyed by offset. The first one may begin before `range`.
    pub(super) pieces: BTreeMap<u64, MapPiece>,
    pub(super) range: Range<u64>,
    /// The version of the content; `None` if the namenode is too old to report it.
    pub(super) version: Option<ContentVersion>,
}

/// The pieces of a file that a reader has fetched.
#[derive(Debug, Clone)]
pub(super) struct ExtentCache {
    /// The pieces, keyed by offset in the file.
    pieces: BTreeMap<u64, MapPiece>,
    /// A lower bound of the version of all pieces. While commits are unconfirmed, it is the version expected after
    /// them.
    version: Option<ContentVersion>,
    /// The number of commits of this client since the last reply.
    unconfirmed: u32,
    random_page: u64,
}

impl ExtentCache {
    pub(super) fn new(page: MapPage) -> Self {
        let mut cache = Self { pieces: BTreeMap::new(), version: page.version, unconfirmed: 0, random_page: MAX_PAGE };
        cache.insert(page);
        cache
    }

    /// Returns the piece that contains `offset`.
    pub(super) fn get(&self, offset: u64) -> Option<MapPiece> {
        let (_, piece) = self.pieces.range(..=offset).next_back()?;
        (self.unconfirmed == 0 && offset < piece.end()).then(|| piece.clone())
    }

    /// Returns the length of the next page for a random read. It is shorter the more fragmented the last page was.
    pub(super) fn random_page(&self) -> u64 {
        self.random_page
    }

    /// Returns the block of each piece that has one.
    pub(super) fn blocks(&self) -> impl Iterator<Item = BlockId> {
        self.pieces.values().filter_map(|piece| match piece {
            MapPiece::Block(extent) => Some(extent.block),
            MapPiece::Hole { .. } => None,
        })
    }

    /// Replaces the pieces in the range of `page`.
    pub(super) fn insert(&mut self, page: MapPage) {
        let changes = |version: Option<ContentVersion>| version.map(|version| version.changes);
        if std::mem::take(&mut self.unconfirmed) > 0 {
            if changes(page.version) != changes(self.version) {
                self.pieces.clear();
            }
            self.version = page.version;
        }
        // Replies may arrive out of order.
        self.version = self
            .version
            .zip(page.version)
            .map(|(known, replied)| ContentVersion { changes: known.changes.min(replied.changes), ..known });
        if self.pieces.len() + page.pieces.len() > MAX_PIECES {
            self.pieces.clear();
        }
        let (Some((&start, _)), Some((_, last))) = (page.pieces.first_key_value(), page.pieces.last_key_value()) else {
            return;
        };
        self.remove(start..last.end());
        let mean_length = page.range.end.saturating_sub(page.range.start) / page.pieces.len() as u64;
        self.random_page = mean_length.saturating_mul(PAGE_PIECES).clamp(MIN_PAGE, MAX_PAGE);
        self.pieces.extend(page.pieces);
    }

    /// Returns the cache for the file after one commit of this client, which changed `written` and set `ctime`.
    pub(super) fn after_commit(&self, ctime: Timestamp, written: impl IntoIterator<Item = Range<u64>>) -> Option<Self> {
        // A version that is not older than the commit may include it. A change by another client would then pass for the commit.
        let before = self.version.filter(|version| version.ctime < ctime)?;
        let mut next = Self {
            pieces: if self.unconfirmed < MAX_UNCONFIRMED { self.pieces.clone() } else { BTreeMap::new() },
            version: Some(ContentVersion { changes: before.changes.checked_add(1)?, ctime }),
            unconfirmed: self.unconfirmed.saturating_add(1),
            random_page: MIN_PAGE,
        };
        written.into_iter().for_each(|range| next.remove(range));
        if next.pieces.len() > MAX_PIECES {
            next.pieces.clear();
        }
        Some(next)
    }

    /// Removes `range`, and keeps the parts of pieces that lie outside it.
    fn remove(&mut self, range: Range<u64>) {
        while !range.is_empty()
            && let Some((&start, piece)) = self.pieces.range(..range.end).next_back()
            && piece.end() > range.start
        {
            let piece = self.pieces.remove(&start).expect("the piece was just found");
            for rest in [start..range.start, range.end..piece.end()].into_iter().filter(|rest| !rest.is_empty()) {
                self.pieces.insert(rest.start, piece.slice(rest));
            }
        }
    }
}

#[cfg(test)]
mod tests;
