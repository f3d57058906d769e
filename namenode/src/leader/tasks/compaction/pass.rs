//! One pass over all extents. It finds either runs of short extents, or the extents of sparse blocks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::{Duration, Instant};

use namespace::compaction::{self, ExtentRun, Planner, SparsePlanner};
use namespace::query;
use namespace::view::{View, ViewError};
use types::{InodeId, Timestamp};

/// Extents that are read at a time.
const PAGE: usize = 1000;
/// The pause after a pass lasts at least this many times as long as its scans, however many extents there are.
const SHARE: u32 = 20;

/// The reason to rewrite a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RunKind {
    Short,
    Sparse,
}

enum Selection {
    Short(Planner),
    Sparse(SparsePlanner),
    Done,
}

pub(super) struct Pass {
    started: Instant,
    /// The last request to reclaim space when the pass began.
    pub(super) reclaimed: Option<Timestamp>,
    /// The time spent reading extents, without the waits for datanodes.
    scan_time: Duration,
    after: Option<(InodeId, u64)>,
    selection: Selection,
    has_sought_sparse: bool,
}

impl Pass {
    pub(super) fn new(started: Instant, reclaimed: Option<Timestamp>) -> Self {
        let selection = Selection::Short(Planner::default());
        Self { started, reclaimed, scan_time: Duration::ZERO, after: None, selection, has_sought_sparse: false }
    }

    pub(super) const fn is_scanning(&self) -> bool {
        !matches!(self.selection, Selection::Done)
    }

    /// Begins the search for sparse blocks, unless it was made. It comes second, because joins free many of them.
    pub(super) fn seek_sparse(&mut self) -> bool {
        let is_new = !std::mem::replace(&mut self.has_sought_sparse, true);
        if is_new {
            self.after = None;
            self.selection = Selection::Sparse(SparsePlanner::default());
        }
        is_new
    }

    /// Reads one page, and returns the runs that end in it.
    pub(super) fn advance(&mut self, state: &impl View) -> Result<Vec<(RunKind, ExtentRun)>, ViewError> {
        let started = Instant::now();
        let page = query::all_extents(state, self.after, PAGE)?;
        let is_last = page.len() < PAGE;
        self.after = page.last().map(|(inode, extent)| (*inode, extent.offset));
        let mut runs = Vec::new();
        let kind = match &mut self.selection {
            Selection::Short(planner) => {
                runs.extend(page.into_iter().flat_map(|(inode, extent)| planner.next(inode, extent)));
                runs.extend(if is_last { planner.end() } else { Vec::new() });
                RunKind::Short
            }
            Selection::Sparse(planner) => {
                let mut known = BTreeMap::new();
                for (inode, extent) in page {
                    let is_sparse = match known.entry(extent.block) {
                        Entry::Occupied(known) => *known.get(),
                        Entry::Vacant(new) => {
                            *new.insert(query::block(state, extent.block)?.as_ref().is_some_and(compaction::is_sparse))
                        }
                    };
                    runs.extend(if is_sparse { planner.next(inode, extent) } else { None });
                }
                runs.extend(if is_last { planner.end() } else { None });
                RunKind::Sparse
            }
            Selection::Done => return Ok(Vec::new()),
        };
        if is_last {
            self.selection = Selection::Done;
        }
        self.scan_time += started.elapsed();
        Ok(runs.into_iter().map(|run| (kind, run)).collect())
    }

    /// Returns when the next pass begins, if this one ends at `now`.
    pub(super) fn next_due(&self, now: Instant, interval: Duration) -> Instant {
        (self.started + interval).max(now + self.scan_time.saturating_mul(SHARE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scanning_postpones_the_next_pass() {
        let start = Instant::now();
        let next = |scan_seconds, pass_seconds| {
            let pass = Pass { scan_time: Duration::from_secs(scan_seconds), ..Pass::new(start, None) };
            (pass.next_due(start + Duration::from_secs(pass_seconds), Duration::from_secs(60)) - start).as_secs()
        };
        assert_eq!([next(0, 0), next(1, 30), next(1, 600), next(100, 100)], [60, 60, 620, 2100]);
    }
}
