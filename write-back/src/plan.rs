//! Splits a batch into commits that stay within the limits of the namenode, and tracks which of them remain.
//!
//! Invariants:
//! 1. Holes are punched first, because the runs of a batch are newer. The runs follow in the order of their offsets, so the file never
//!    grows beyond data that is not committed.
//! 2. A commit ends at a page boundary, unless one page exceeds a limit. After a crash each page is thus either old or new.
//! 3. A retry resumes after the last successful commit.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use client::{Attributes, Client, ContentOptions, Edit};
use futures::future::try_join_all;
use types::limits::MAX_EDITS;
use types::{Code, MAX_FILE};

use crate::boxed;
use crate::dirty::{DirtyBatch, PAGE, slices};
use crate::error::{Cause, Error};
use crate::state::JournalCheckpoint;
use crate::store::{self, CommitTarget, UploadedBlocks};

/// The maximum size of one commit, in full blocks. Packing may need twice as many.
const MAX_COMMIT_BLOCKS: usize = 32;
/// The maximum uploaded but uncommitted data of a batch, in full blocks. A session may hold 1,024 uncommitted blocks.
const MAX_UPLOADED_BLOCKS: usize = 64;
const MAX_CONCURRENT_PUNCHES: usize = 64;

/// The runs of one commit.
#[derive(Debug)]
struct CommitStep {
    runs: Vec<(u64, Bytes)>,
    upload: Option<UploadedBlocks>,
}

impl CommitStep {
    fn bytes(&self) -> usize {
        self.runs.iter().map(|(_, data)| data.len()).sum()
    }

    fn end(&self) -> u64 {
        self.runs.last().map_or(0, |(offset, data)| offset + data.len() as u64)
    }
}

/// The commits that remain of a batch.
#[derive(Debug)]
pub(crate) struct CommitPlan {
    target: CommitTarget,
    holes: Vec<Range<u64>>,
    steps: VecDeque<CommitStep>,
    /// Whether the single step is sent as inline content. Cleared if the namenode reports that the file has grown.
    is_inline: bool,
}

impl CommitPlan {
    /// Plans a non-empty batch. `inline_max` is `None` if the data must be stored in blocks.
    pub(crate) fn new(batch: &DirtyBatch, target: CommitTarget, inline_max: Option<u64>) -> Self {
        let max_block = target.max_block_length();
        let steps = split(&batch.runs, MAX_COMMIT_BLOCKS * max_block, max_block);
        let is_inline = steps.len() == 1 && inline_max.is_some_and(|max| batch.end().max(target.length) <= max);
        Self { target, holes: batch.holes.clone(), steps, is_inline }
    }

    /// Returns the number of steps that are uploaded together, and their size in full blocks.
    fn window(&self) -> (usize, usize) {
        let totals = self.steps.iter().scan(0, |total, step| {
            *total += step.bytes().div_ceil(self.target.max_block_length());
            Some(*total)
        });
        (1..).zip(totals).take_while(|(_, total)| *total <= MAX_UPLOADED_BLOCKS).last().unwrap_or_default()
    }

    /// Returns the size of the next upload, in full blocks.
    pub(crate) fn upload_size(&self) -> usize {
        self.window().1
    }

    /// Returns whether [`Self::upload`] must precede the next commit.
    pub(crate) fn needs_upload(&self) -> bool {
        !self.is_inline && self.steps.front().is_some_and(|step| step.upload.is_none())
    }

    /// Uploads the blocks of the next steps.
    #[boxed]
    pub(crate) async fn upload(&mut self, client: &Client) -> Result<(), Error> {
        let target = self.target;
        let (count, _) = self.window();
        let missing: Vec<_> = self.steps.iter_mut().take(count).filter(|step| step.upload.is_none()).collect();
        let uploads: Vec<_> = missing.iter().map(|step| store::upload(client, target, &step.runs)).collect();
        let uploads = try_join_all(uploads).await?;
        missing.into_iter().zip(uploads).for_each(|(step, upload)| step.upload = Some(upload));
        Ok(())
    }

    /// Advances by one commit. Returns the attributes of the file, or `None` if it has only changed the plan.
    #[boxed]
    pub(crate) async fn commit_next(
        &mut self,
        client: &Client,
        checkpoint: Option<&JournalCheckpoint>,
        options: ContentOptions,
    ) -> Result<Option<Attributes>, Error> {
        let committed = match (self.holes.is_empty(), self.is_inline) {
            (false, _) => self.punch(client, options).await,
            (true, true) => self.commit_inline(client, options).await,
            (true, false) => self.commit_blocks(client, checkpoint, options).await,
        };
        if committed.is_err() {
            // The blocks may have expired with their session, and would occupy space while the batch waits.
            self.steps.iter_mut().for_each(|step| step.upload = None);
        }
        committed
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.holes.is_empty() && self.steps.is_empty()
    }

    async fn punch(&mut self, client: &Client, options: ContentOptions) -> Result<Option<Attributes>, Error> {
        let first = self.holes.len().saturating_sub(MAX_CONCURRENT_PUNCHES);
        let punch = |hole: &Range<u64>| client.punch(self.target.inode, hole.start, hole.end - hole.start, options);
        let punches: Vec<_> = self.holes[first..].iter().map(punch).collect();
        let newest = try_join_all(punches).await?.into_iter().max_by_key(|attributes| attributes.ctime);
        self.holes.truncate(first);
        Ok(newest)
    }

    async fn commit_inline(&mut self, client: &Client, options: ContentOptions) -> Result<Option<Attributes>, Error> {
        let edit = |(offset, content): &(u64, Bytes)| Edit::Bytes { offset: *offset, content: content.clone() };
        let edits: Vec<_> = self.steps[0].runs.iter().map(edit).collect();
        match client.commit(self.target.inode, Vec::new(), &edits, false, options).await {
            Ok(written) => {
                self.steps.clear();
                Ok(Some(written.attributes))
            }
            Err(error) if matches!(error.code(), Code::StoredOtherwise | Code::TooLarge) => {
                self.is_inline = false;
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn commit_blocks(
        &mut self,
        client: &Client,
        checkpoint: Option<&JournalCheckpoint>,
        options: ContentOptions,
    ) -> Result<Option<Attributes>, Error> {
        let UploadedBlocks { blocks, edits } = self.steps[0].upload.take().expect("the caller has uploaded the step");
        let committed = match checkpoint {
            Some(JournalCheckpoint { journal, position, .. }) => {
                // Only the whole batch supersedes the records.
                let position = if self.steps.len() == 1 { *position } else { 0 };
                journal.commit(client, (blocks, &edits), position, options).await
            }
            None => {
                client.commit(self.target.inode, blocks, &edits, false, options).await.map(|written| written.attributes)
            }
        };
        let step = &self.steps[0];
        match committed {
            Ok(attributes) => {
                self.steps.pop_front();
                Ok(Some(attributes))
            }
            Err(error) if error.code() == Code::TooLarge && step.end() > MAX_FILE.get() => Err(Cause::TooLarge.into()),
            // The commit replaces too many extents, which only the namenode can count. Halve it; two pages always fit.
            Err(error) if error.code() == Code::TooLarge && step.bytes() > 2 * PAGE => {
                let mut halves = split(&step.runs, step.bytes().div_ceil(2), self.target.max_block_length());
                halves.extend(self.steps.drain(..).skip(1));
                self.steps = halves;
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Splits runs into steps of at most `max_bytes` and [`MAX_EDITS`], for blocks of at most `max_block` bytes.
fn split(runs: &[(u64, Bytes)], max_bytes: usize, max_block: usize) -> VecDeque<CommitStep> {
    let mut steps = VecDeque::new();
    let mut start = 0;
    while let Some(end) = step_end(slices(runs, start..u64::MAX), max_bytes, max_block) {
        steps.push_back(CommitStep { runs: slices(runs, start..end).collect(), upload: None });
        start = end;
    }
    steps
}

/// Returns the offset at which the first step of the runs ends (invariant 2), unless there are none.
fn step_end(runs: impl Iterator<Item = (u64, Bytes)>, max_bytes: usize, max_block: usize) -> Option<u64> {
    let mut runs = runs.peekable();
    let start = runs.peek()?.0;
    let mut end = start;
    let mut bytes = 0;
    let mut edits = 0;
    for (offset, data) in runs {
        let capacity = (max_bytes - bytes).min((MAX_EDITS - edits).saturating_mul(max_block));
        end = offset + data.len().min(capacity) as u64;
        if data.len() > capacity {
            let aligned = end - end % PAGE as u64;
            return Some(if aligned > start { aligned } else { end });
        }
        bytes += data.len();
        edits += data.len().div_ceil(max_block);
    }
    Some(end)
}

#[cfg(test)]
mod tests;
