//! One pass over all extents, or over the extents of some files. It finds either runs of short extents, or the extents
//! of sparse blocks.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::command::JoinedExtent;
use namespace::compaction::{self, CompactionPlanner, ExtentRun, SparsePlanner};
use namespace::query;
use namespace::view::{View, ViewError};
use types::{InodeId, Timestamp};

/// The number of extents read per step.
const PAGE: usize = 1000;
/// The pause between two full passes lasts at least this many times as long as the scans of the first.
const IDLE_FACTOR: u32 = 20;

/// The reason to rewrite a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RunKind {
    Short,
    Sparse,
    /// `fs encrypt` has requested it.
    Requested,
}

enum Selection {
    Short(CompactionPlanner),
    Sparse(SparsePlanner),
    Done,
}

pub(super) struct CompactionPass {
    started: Instant,
    /// The last request to reclaim space when the pass began.
    pub(super) reclaimed: Option<Timestamp>,
    /// The time spent reading extents, without the waits for datanodes.
    scan_time: Duration,
    /// The files to read, or `None` in a full pass.
    files: Option<Vec<InodeId>>,
    next_file: usize,
    after: Option<(InodeId, u64)>,
    selection: Selection,
    sparse_search_started: bool,
}

impl CompactionPass {
    pub(super) fn new(started: Instant, reclaimed: Option<Timestamp>, files: Option<BTreeSet<InodeId>>) -> Self {
        let selection = Selection::Short(CompactionPlanner::default());
        Self {
            started,
            reclaimed,
            scan_time: Duration::ZERO,
            files: files.map(Vec::from_iter),
            next_file: 0,
            after: None,
            selection,
            sparse_search_started: false,
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.files.is_none()
    }

    pub(super) const fn is_scanning(&self) -> bool {
        !matches!(self.selection, Selection::Done)
    }

    /// Starts the search for sparse blocks. Returns `false` if it has already run. It runs last, because joins free
    /// many such blocks.
    pub(super) fn start_sparse_search(&mut self) -> bool {
        let is_new = !std::mem::replace(&mut self.sparse_search_started, true);
        if is_new {
            self.after = None;
            self.next_file = 0;
            self.selection = Selection::Sparse(SparsePlanner::default());
        }
        is_new
    }

    /// Returns the next extents, and whether they are the last.
    fn read_page(&mut self, state: &dyn View) -> Result<(Vec<(InodeId, JoinedExtent)>, bool), ViewError> {
        let Some(files) = &self.files else {
            let page = query::all_extents(state, self.after, PAGE)?;
            let is_last = page.len() < PAGE;
            return Ok((page, is_last));
        };
        let mut page = Vec::new();
        for file in files[self.next_file..].iter().take(PAGE) {
            page.extend(query::extents_of_file(state, *file, self.after, PAGE - page.len())?);
            if page.len() == PAGE {
                break;
            }
            self.next_file += 1;
        }
        Ok((page, self.next_file == files.len()))
    }

    /// Reads one page, and returns the runs that end in it.
    pub(super) fn advance(&mut self, state: &dyn View) -> Result<Vec<(RunKind, ExtentRun)>, ViewError> {
        let started = Instant::now();
        let (page, is_last) = self.read_page(state)?;
        self.after = page.last().map(|(inode, extent)| (*inode, extent.offset));
        let mut runs = Vec::new();
        let kind = match &mut self.selection {
            Selection::Short(planner) => {
                runs.extend(page.into_iter().flat_map(|(inode, extent)| planner.next(inode, extent)));
                runs.extend(if is_last { planner.end() } else { Vec::new() });
                RunKind::Short
            }
            Selection::Sparse(planner) => {
                let mut cache = BTreeMap::new();
                for (inode, extent) in page {
                    let is_sparse = match cache.entry(extent.block) {
                        Entry::Occupied(cache) => *cache.get(),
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

    /// Returns when the next pass of the same kind may begin, if this one ends at `now`.
    pub(super) fn next_due(&self, now: Instant, interval: Duration) -> Instant {
        (self.started + interval).max(now + self.scan_time.saturating_mul(IDLE_FACTOR))
    }
}

#[cfg(test)]
mod tests {
    use namespace::command::{Format, Request};
    use namespace::memory::MemoryView;
    use namespace::row::BlockLocation;
    use namespace::synthetic::SyntheticState;
    use namespace::view::RowWrite;
    use types::{ByteSize, ClusterId, NodeId, StorageId};

    use super::*;

    #[test]
    fn partial_pass_finds_same_runs_as_full_pass() {
        let command = Format { cluster: ClusterId::from_bytes([1; 16]), owner: None }.into();
        let format = Request {
            time: Timestamp::EPOCH,
            origin: None,
            command,
            principal: None,
            relay: None,
            encryption: None,
            precondition: None,
        };
        let mut state = MemoryView::new();
        state.store(namespace::apply(&state, &format).expect("readable").writes);
        let mut generator = SyntheticState::new(state.clone(), ByteSize::kib(4));
        let replicas =
            [1, 2, 3].map(|id| BlockLocation { node: NodeId::new(1), storage: StorageId::from_bytes([id; 16]) });
        let files = [PAGE, 20, PAGE + 30, 1, 40].map(|extents| {
            let blocks =
                generator.add_file(&format!("/{extents}"), &vec![replicas; extents]).expect("the file name is unique");
            let rows = blocks.iter().flat_map(|(_, rows)| rows.clone());
            state.store(rows.map(|(key, value)| RowWrite { key, value: Some(value) }).collect());
            blocks[0].0.inode()
        });
        let runs = |files| {
            let mut pass = CompactionPass::new(Instant::now(), None, files);
            let pages = std::iter::from_fn(|| pass.is_scanning().then(|| pass.advance(&state).expect("readable")));
            pages.flatten().collect::<Vec<_>>()
        };
        let mut expected = runs(None);
        assert_eq!(expected.extract_if(.., |(_, run)| run.inode == files[1]).count(), 1);
        assert_eq!(runs(Some([files[0], files[2], files[3], files[4], InodeId::new(999)].into())), expected);
    }

    #[test]
    fn only_scanning_postpones_the_next_pass() {
        let start = Instant::now();
        let next = |scan_seconds, pass_seconds| {
            let pass = CompactionPass {
                scan_time: Duration::from_secs(scan_seconds),
                ..CompactionPass::new(start, None, None)
            };
            (pass.next_due(start + Duration::from_secs(pass_seconds), Duration::from_secs(60)) - start).as_secs()
        };
        assert_eq!([next(0, 0), next(1, 30), next(1, 600), next(100, 100)], [60, 60, 620, 2100]);
    }
}
