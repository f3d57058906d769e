//! Finds the ranges in which two states of a file differ.

use std::ops::Range;

use crate::files::reader::FileReader;
use crate::model::error::Error;

/// Ranges of data with a shorter gap are joined: copying the gap costs less than another block and commit.
const MIN_GAP: u64 = 4096;
/// The most ranges that are joined into one. A write can replace only a limited number of extents.
const MAX_JOINED: usize = 1024;
/// The most ranges in a batch.
const MAX_BATCH: usize = 16;

/// A range that has become data or a hole.
pub(super) struct ChangedRange {
    pub(super) range: Range<u64>,
    pub(super) is_hole: bool,
}

/// A cursor over the ranges in which `new` differs from `old`, or from an empty file.
pub(super) struct ChangedRanges<'a> {
    old: Option<&'a FileReader>,
    new: &'a FileReader,
    next: Option<ChangedRange>,
}

impl<'a> ChangedRanges<'a> {
    pub(super) async fn new(old: Option<&'a FileReader>, new: &'a FileReader) -> Result<Self, Error> {
        Ok(Self { old, new, next: next_change(old, new, 0).await? })
    }

    /// Returns the next disjoint ranges, ending with the one that reaches `bytes` in total. Returns `None` at the end of the file.
    pub(super) async fn next_batch(&mut self, bytes: u64) -> Result<Option<Vec<ChangedRange>>, Error> {
        let mut batch = Vec::new();
        let mut total = 0;
        while let Some(change) = self.next_joined().await? {
            total += change.range.end - change.range.start;
            batch.push(change);
            if total >= bytes || batch.len() == MAX_BATCH {
                break;
            }
        }
        Ok((!batch.is_empty()).then_some(batch))
    }

    async fn next_joined(&mut self) -> Result<Option<ChangedRange>, Error> {
        let Some(mut joined) = self.next.take() else { return Ok(None) };
        for count in 1.. {
            self.next = next_change(self.old, self.new, joined.range.end).await?;
            let can_grow = count < MAX_JOINED && !joined.is_hole;
            match self.next.take_if(|next| can_grow && !next.is_hole && next.range.start - joined.range.end < MIN_GAP) {
                Some(next) => joined.range.end = next.range.end,
                None => break,
            }
        }
        Ok(Some(joined))
    }
}

/// Returns the first range from `at` on in which `new` has other extents than `old`. Blocks never change, so equal extents are equal bytes.
async fn next_change(old: Option<&FileReader>, new: &FileReader, mut at: u64) -> Result<Option<ChangedRange>, Error> {
    let length = new.attributes().length.get();
    if new.inline_content().is_some() {
        return Ok((at < length).then_some(ChangedRange { range: at..length, is_hole: false }));
    }
    let mut change: Option<ChangedRange> = None;
    while at < length {
        let (storage, mut end) = new.storage_at(at).await?;
        let mut before = None;
        if let Some(old) = old.filter(|old| at < old.attributes().length.get()) {
            let old_end;
            (before, old_end) = old.storage_at(at).await?;
            end = end.min(old_end);
        }
        match &mut change {
            Some(change) if storage != before && storage.is_none() == change.is_hole => change.range.end = end,
            Some(_) => break,
            None => change = (storage != before).then_some(ChangedRange { range: at..end, is_hole: storage.is_none() }),
        }
        at = end;
    }
    Ok(change)
}
