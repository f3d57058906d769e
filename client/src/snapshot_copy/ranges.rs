//! Finds the ranges in which two states of a file differ.

use std::ops::Range;
use std::sync::Arc;

use types::BlockId;

use crate::files::reader::FileReader;
use crate::model::error::Error;
use crate::model::wire::LocatedExtent;

/// Ranges of data with a shorter gap are joined: copying the gap costs less than two more extents.
const MIN_GAP: u64 = 4096;
/// The maximum number of ranges that are merged into one, and of ranges in a batch. It is the limit of one commit.
const MAX_RANGES: usize = types::limits::MAX_EDITS;
/// The maximum number of extents that a batch caches.
const MAX_EXTENTS: usize = 4096;

/// A range that has become data or a hole.
pub(super) struct ChangedRange {
    pub(super) range: Range<u64>,
    pub(super) is_hole: bool,
}

/// Consecutive changes of a file.
pub(super) struct RangeBatch {
    pub(super) ranges: Vec<ChangedRange>,
    /// Most of the extents that hold the ranges.
    pub(super) extents: Vec<Arc<LocatedExtent>>,
}

/// A cursor over the ranges in which `new` differs from `old`, or from an empty file. Both are stored in blocks.
pub(super) struct ChangedRanges<'a> {
    old: Option<&'a FileReader>,
    new: &'a FileReader,
    /// The part of a range that did not fit into the last batch.
    remainder: Option<ChangedRange>,
    next: Option<ChangedRange>,
    extents: Vec<Arc<LocatedExtent>>,
}

impl<'a> ChangedRanges<'a> {
    pub(super) async fn new(old: Option<&'a FileReader>, new: &'a FileReader) -> Result<Self, Error> {
        let mut ranges = Self { old, new, remainder: None, next: None, extents: Vec::new() };
        ranges.next = ranges.next_change(0).await?;
        Ok(ranges)
    }

    /// Returns the next ranges, with at most `bytes` of data together. Returns `None` at the end of the file.
    pub(super) async fn next_batch(&mut self, mut bytes: u64) -> Result<Option<RangeBatch>, Error> {
        let mut ranges = Vec::new();
        while bytes > 0 && ranges.len() < MAX_RANGES {
            let change = match self.remainder.take() {
                Some(remainder) => Some(remainder),
                None => self.next_merged_change().await?,
            };
            let Some(mut change) = change else { break };
            if !change.is_hole {
                let end = change.range.end.min(change.range.start.saturating_add(bytes));
                self.remainder =
                    (end < change.range.end).then_some(ChangedRange { range: end..change.range.end, is_hole: false });
                change.range.end = end;
                bytes -= end - change.range.start;
            }
            ranges.push(change);
        }
        let Some(end) = ranges.last().map(|last| last.range.end) else { return Ok(None) };
        let extents = self.extents.clone();
        self.extents.retain(|extent| extent.offset + extent.length > end);
        Ok(Some(RangeBatch { ranges, extents }))
    }

    async fn next_merged_change(&mut self) -> Result<Option<ChangedRange>, Error> {
        let Some(mut merged_change) = self.next.take() else { return Ok(None) };
        for count in 1.. {
            self.next = self.next_change(merged_change.range.end).await?;
            let can_grow = count < MAX_RANGES && !merged_change.is_hole;
            match self
                .next
                .take_if(|next| can_grow && !next.is_hole && next.range.start - merged_change.range.end < MIN_GAP)
            {
                Some(next) => merged_change.range.end = next.range.end,
                None => break,
            }
        }
        Ok(Some(merged_change))
    }

    /// Returns the first range from `position` on in which the extents differ. Blocks are immutable, so equal extents
    /// have equal content.
    async fn next_change(&mut self, mut position: u64) -> Result<Option<ChangedRange>, Error> {
        let mut change: Option<ChangedRange> = None;
        while position < self.new.attributes().length.get() {
            let old = self.old.filter(|old| position < old.attributes().length.get());
            let old_extent =
                async { if let Some(old) = old { old.extent_at(position).await } else { Ok((None, u64::MAX)) } };
            let ((extent, end), (old_extent, old_end)) = tokio::try_join!(self.new.extent_at(position), old_extent)?;
            let end = end.min(old_end);
            let is_changed =
                block_position(extent.as_deref(), position) != block_position(old_extent.as_deref(), position);
            match &mut change {
                Some(change) if is_changed && extent.is_none() == change.is_hole => change.range.end = end,
                Some(_) => break,
                None => change = is_changed.then_some(ChangedRange { range: position..end, is_hole: extent.is_none() }),
            }
            if let Some(extent) = extent.filter(|_| is_changed && self.extents.len() < MAX_EXTENTS) {
                self.extents.push(extent);
            }
            position = end;
        }
        Ok(change)
    }
}

/// Returns the block of a byte of the file, and its offset there.
fn block_position(extent: Option<&LocatedExtent>, position: u64) -> Option<(BlockId, u64)> {
    extent.map(|extent| (extent.block, extent.block_offset + (position - extent.offset)))
}
