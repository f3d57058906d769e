//! Checks the invariants of the rows in a subtree, and reports the health of its blocks.
//!
//! 1. The check is read-only. It holds one page of entries for each directory on the current path, regardless of the
//!    size of the tree.
//! 2. An unreadable or missing row is reported, and the check continues with the rest of the tree.
//! 3. Wrong usage is reported only for the directory in which the error originates, whether or not it has propagated to
//!    the ancestors.
//! 4. A file with several names is checked once, in its counting directory.

use std::collections::VecDeque;

use types::{BlockId, ByteSize, InodeId, SnapshotId, StorageId};

use crate::model::{
    BlockRow, DirectoryRow, EntryRef, EntryRow, ExtentRow, FileBody, FileData, InodeBody, InodeRow, Page, PathRef,
    QueryError, Row, Rows, Usage, View, ViewError, codec, key, path,
};
use crate::planning::repair::{self, ClusterFacts, Health};
use crate::rules::access::AccessContext;
use crate::rules::snapshots::view::SnapshotView;
use crate::rules::{resolve, snapshots};

/// The number of directory entries in one read.
const ENTRY_PAGE: usize = 64;
/// The number of extents in one read.
const EXTENT_PAGE: usize = 256;

/// A result of the check for one path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathFinding {
    pub path: Vec<u8>,
    pub inode: InodeId,
    pub kind: FindingKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all findings are blocks")]
pub enum FindingKind {
    /// An invariant of the namespace does not hold.
    Broken(BrokenInvariant),
    /// The location and health of one extent. Every extent is reported, in offset order.
    Block { offset: u64, length: ByteSize, block: BlockId, row: BlockRow, health: Health },
}

/// A violation of an invariant of the stored rows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokenInvariant {
    #[error("{0}")]
    Unreadable(ViewError),
    #[error("the stored usage is {stored:?}, but the contents add up to {counted:?}")]
    Sums { stored: Usage, counted: Usage },
    #[error("the stored subdirectory count is {stored}, but {counted} were found")]
    Subdirectories { stored: u64, counted: u64 },
    #[error("the inode has no back reference to a name")]
    MissingBackLink,
    #[error("the back reference of the inode points to another name")]
    WrongBackLink,
    #[error("extents overlap at offset {offset}")]
    Overlap { offset: u64 },
    #[error("the extent at offset {offset} ends beyond the file length of {length} bytes")]
    ExtentBeyondEof { offset: u64, length: ByteSize },
    #[error("the extent at offset {offset} refers to {block}, which does not exist")]
    NoBlock { offset: u64, block: BlockId },
    #[error("the extent at offset {offset} ends beyond the end of {block}")]
    OutOfBlock { offset: u64, block: BlockId },
    #[error("{block} records {live} bytes in use, but the extent at offset {offset} alone uses {held}")]
    LiveBytes { offset: u64, block: BlockId, live: ByteSize, held: ByteSize },
    #[error("{block} has replication {wanted}, but the file requires {required}")]
    Wanted { block: BlockId, wanted: u8, required: u8 },
    #[error("the file requires a wider rack spread than {block} has")]
    Spread { block: BlockId },
    #[error("the stored extent count is {stored}, but {counted} were found")]
    Extents { stored: u64, counted: u64 },
    #[error("the replica index of volume {storage} differs from the blocks that list that volume")]
    ReplicaIndex { storage: StorageId },
}

/// Counts of the items that have been checked so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FsckProgress {
    pub files: u64,
    pub directories: u64,
    /// The number of extents whose block exists. A shared block counts once for each extent.
    pub blocks: u64,
    pub bytes: u64,
}

/// The traversal state of one directory on the current path.
#[derive(Debug)]
struct DirectoryFrame {
    inode: InodeId,
    path: Vec<u8>,
    row: DirectoryRow,
    /// The usage that was counted in the whole subtree.
    counted: Usage,
    /// The usage that follows from the files in this directory and the stored usage of its subdirectories.
    children_usage: Usage,
    subdirectories: u64,
    /// The key of the last entry that was read.
    after: Vec<u8>,
    entries: VecDeque<Row>,
    is_exhausted: bool,
}

/// A check in progress. All its steps must read the same state.
#[derive(Debug)]
pub struct Fsck {
    stack: Vec<DirectoryFrame>,
    /// The entry, path and row at which the check starts. The first step takes it.
    start: Option<(EntryRef, Vec<u8>, InodeRow)>,
    progress: FsckProgress,
    /// The directory and id of the snapshot being checked, or `None` for the live tree.
    snapshot: Option<(InodeId, SnapshotId)>,
}

impl Fsck {
    /// Starts a check of the subtree at `place`.
    ///
    /// # Errors
    /// Fails if `place` does not exist, or if the caller is not the superuser: the check reveals every name.
    pub fn new(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Result<Self, QueryError> {
        caller.check_superuser(|| path::show(place))?;
        let (snapshot, (slot, row)) = match snapshots::split_path(view, place)? {
            Some((id, inner_path)) => {
                let snapshot_view = SnapshotView::open(view, caller, inner_path.base, id)?;
                (Some((inner_path.base, id)), resolve::find(&snapshot_view, caller, &inner_path)?)
            }
            None => (None, resolve::find(view, caller, place)?),
        };
        let path = path::show(place).into_bytes();
        Ok(Self { stack: Vec::new(), start: Some((slot, path, row)), progress: FsckProgress::default(), snapshot })
    }

    pub const fn progress(&self) -> FsckProgress {
        self.progress
    }

    /// Checks about `rows` more entries and extents, and passes each finding to `report`. Returns `true` if the check
    /// is complete.
    ///
    /// # Errors
    /// Fails if the store fails. A damaged row is reported as a finding instead.
    pub fn step(
        &mut self,
        view: &dyn View,
        facts: &ClusterFacts,
        rows: usize,
        report: &mut impl FnMut(PathFinding),
    ) -> Result<bool, ViewError> {
        let Some((directory, id)) = self.snapshot else {
            return self.advance(FsckStep { view, facts, report, budget: rows });
        };
        let snapshot_view = match SnapshotView::open(view, AccessContext::SYSTEM, directory, id) {
            Ok(snapshot_view) => snapshot_view,
            Err(QueryError::View(error)) => return Err(error),
            Err(QueryError::Refused(error)) => unreachable!("all fsck steps must read the same state: {error}"),
        };
        // The sums of a snapshot include noncurrent versions and exclude hard links that count elsewhere, and an open block is hidden.
        let mut report = |finding: PathFinding| match finding.kind {
            FindingKind::Broken(BrokenInvariant::Sums { .. } | BrokenInvariant::Extents { .. }) => {}
            FindingKind::Broken(_) | FindingKind::Block { .. } => report(finding),
        };
        self.advance(FsckStep { view: &snapshot_view, facts, report: &mut report, budget: rows })
    }

    fn advance<T: FnMut(PathFinding)>(&mut self, mut step: FsckStep<'_, T>) -> Result<bool, ViewError> {
        if let Some((slot, path, row)) = self.start.take() {
            self.check_inode(&mut step, &slot, path, row)?;
        }
        while step.budget > 0 {
            let Some(frame) = self.stack.last_mut() else { return Ok(true) };
            match frame.next_entry(&mut step)? {
                Some((key, value)) => self.check_entry(&mut step, &key, &value)?,
                None => {
                    let frame = self.stack.pop().expect("the stack is not empty");
                    if let Some(parent) = self.stack.last_mut() {
                        add_usage(&mut parent.counted, frame.counted);
                    }
                    frame.finish(&mut step);
                }
            }
        }
        Ok(self.stack.is_empty())
    }

    fn check_entry<T: FnMut(PathFinding)>(
        &mut self,
        step: &mut FsckStep<'_, T>,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), ViewError> {
        step.budget = step.budget.saturating_sub(1);
        let frame = self.stack.last_mut().expect("the entry belongs to the top frame");
        let name = key::name_of(key)?;
        let is_listed = !key::is_noncurrent_name(name);
        frame.counted.entries += u64::from(is_listed);
        frame.children_usage.entries += u64::from(is_listed);
        let slot = EntryRef { directory: frame.inode, name: name.to_vec() };
        let mut path = frame.path.clone();
        if path.last() != Some(&b'/') {
            path.push(b'/');
        }
        match is_listed {
            true => path.extend_from_slice(name),
            false => path.extend([b"(noncurrent version ", &name[1..], b")"].concat()),
        }
        match step.decode_entry(key, value) {
            Err(ViewError::Store(reason)) => return Err(ViewError::Store(reason)),
            Err(error) => step.report_broken(&path, InodeId::NONE, BrokenInvariant::Unreadable(error)),
            Ok((row, is_reference)) => {
                let back_link = key::back_link(row.inode, &slot);
                if is_reference && step.view.get(&back_link)?.is_none() {
                    step.report_broken(&path, row.inode, BrokenInvariant::MissingBackLink);
                }
                self.check_inode(step, &slot, path, row)?;
            }
        }
        Ok(())
    }

    /// Checks the inode that was found at `slot`. A file is counted only if that is its counting name.
    fn check_inode<T: FnMut(PathFinding)>(
        &mut self,
        step: &mut FsckStep<'_, T>,
        slot: &EntryRef,
        path: Vec<u8>,
        row: InodeRow,
    ) -> Result<(), ViewError> {
        let inode = row.inode;
        if row.body == InodeBody::Directory {
            let Some(directory) =
                step.read_or_report(&path, inode, |view| view.require::<DirectoryRow>(&key::directory(inode)))?
            else {
                return Ok(());
            };
            if (directory.parent, &directory.name) != (slot.directory, &slot.name) {
                step.report_broken(&path, inode, BrokenInvariant::WrongBackLink);
            }
            if let Some(parent) = self.stack.last_mut() {
                parent.subdirectories += 1;
                parent.counted.directories += 1;
                parent.children_usage.directories += 1;
                add_usage(&mut parent.children_usage, directory.usage);
            }
            self.progress.directories += 1;
            self.stack.push(DirectoryFrame::new(inode, path, directory));
            return Ok(());
        }
        let Some(link) = step.read_or_report(&path, inode, |view| view.link(inode))? else { return Ok(()) };
        let Some(link) = link else {
            step.report_broken(&path, inode, BrokenInvariant::MissingBackLink);
            return Ok(());
        };
        if (link.parent, &link.name) != (slot.directory, &slot.name) {
            if row.names.is_none() {
                step.report_broken(&path, inode, BrokenInvariant::WrongBackLink);
            }
            return Ok(());
        }
        self.progress.files += 1;
        let mut file_usage = Usage { files: 1, ..Usage::default() };
        if let InodeBody::File(file) = &row.body {
            file_usage.bytes = file.length.get();
            file_usage.raw_bytes = file.length.get() * u64::from(file.replication);
        }
        if let Some(parent) = self.stack.last_mut() {
            add_usage(&mut parent.counted, file_usage);
            add_usage(&mut parent.children_usage, file_usage);
        }
        if let InodeBody::File(file) = &row.body {
            self.progress.bytes += file.length.get();
            self.progress.blocks += step.check_file(&path, inode, file)?;
        }
        Ok(())
    }
}

impl DirectoryFrame {
    fn new(inode: InodeId, path: Vec<u8>, row: DirectoryRow) -> Self {
        Self {
            inode,
            path,
            row,
            counted: Usage::default(),
            children_usage: Usage::default(),
            subdirectories: 0,
            after: Vec::new(),
            entries: VecDeque::new(),
            is_exhausted: false,
        }
    }

    fn next_entry<T: FnMut(PathFinding)>(&mut self, step: &mut FsckStep<'_, T>) -> Result<Option<Row>, ViewError> {
        if self.entries.is_empty() && !self.is_exhausted {
            let mut range = key::all_entries(self.inode);
            if !self.after.is_empty() {
                range = range.after(std::mem::take(&mut self.after));
            }
            let page: Page = step.view.page(&range, ENTRY_PAGE)?;
            self.is_exhausted = page.len() < ENTRY_PAGE;
            self.after = page.last().map(|(key, _)| key.clone()).unwrap_or_default();
            self.entries = page.into();
        }
        Ok(self.entries.pop_front())
    }

    /// Compares the counted usage and subdirectories with the values stored in the directory.
    fn finish<T: FnMut(PathFinding)>(self, step: &mut FsckStep<'_, T>) {
        let stored = self.row.usage;
        let counted = self.counted;
        if stored != counted && stored != self.children_usage {
            step.report_broken(&self.path, self.inode, BrokenInvariant::Sums { stored, counted });
        }
        if let Some(stored) = self.row.subdirectories.filter(|stored| *stored != self.subdirectories) {
            let counted = self.subdirectories;
            step.report_broken(&self.path, self.inode, BrokenInvariant::Subdirectories { stored, counted });
        }
    }
}

/// Adds the recursive counters of `subtree`. `entries` counts only direct children and is left unchanged.
const fn add_usage(usage: &mut Usage, subtree: Usage) {
    usage.files += subtree.files;
    usage.directories += subtree.directories;
    usage.bytes += subtree.bytes;
    usage.raw_bytes += subtree.raw_bytes;
}

/// The context of one step: the state, the receiver of findings, and the remaining number of rows.
struct FsckStep<'a, T> {
    view: &'a dyn View,
    facts: &'a ClusterFacts,
    report: &'a mut T,
    budget: usize,
}

impl<T: FnMut(PathFinding)> FsckStep<'_, T> {
    fn report_broken(&mut self, path: &[u8], inode: InodeId, invariant: BrokenInvariant) {
        (self.report)(PathFinding { path: path.to_vec(), inode, kind: FindingKind::Broken(invariant) });
    }

    /// Returns the result of `read`. If a row is damaged, reports it and returns `None`.
    fn read_or_report<R>(
        &mut self,
        path: &[u8],
        inode: InodeId,
        read: impl FnOnce(&dyn View) -> Result<R, ViewError>,
    ) -> Result<Option<R>, ViewError> {
        match read(self.view) {
            Ok(row) => Ok(Some(row)),
            Err(ViewError::Store(reason)) => Err(ViewError::Store(reason)),
            Err(error) => {
                self.report_broken(path, inode, BrokenInvariant::Unreadable(error));
                Ok(None)
            }
        }
    }

    /// Returns the inode row of an entry, and whether the entry is a reference to a shared row.
    fn decode_entry(&self, key: &[u8], value: &[u8]) -> Result<(InodeRow, bool), ViewError> {
        match codec::decode(key, value)? {
            EntryRow::Inode(row) => Ok((row, false)),
            EntryRow::Reference(inode) => Ok((self.view.require_shared(inode)?, true)),
        }
    }

    /// Checks the extents of a file, and returns the number of those whose block exists.
    fn check_file(&mut self, path: &[u8], inode: InodeId, file: &FileBody) -> Result<u64, ViewError> {
        let mut range = key::extents(inode);
        let mut end = 0;
        let mut extent_count = 0;
        let mut blocks = 0;
        loop {
            let page = self.view.page(&range, EXTENT_PAGE)?;
            self.budget = self.budget.saturating_sub(page.len());
            for (key, value) in &page {
                extent_count += 1;
                let offset = key::offset_of(key)?;
                let extent = self.read_or_report(path, inode, |_| codec::decode::<ExtentRow>(key, value))?;
                let Some(extent) = extent else { continue };
                if offset < end {
                    self.report_broken(path, inode, BrokenInvariant::Overlap { offset });
                }
                let Some(block) = self.read_or_report(path, inode, |view| view.block(extent.block))? else { continue };
                match block {
                    Some(row) => {
                        blocks += 1;
                        end = offset + self.check_extent(path, inode, file, offset, &extent, row);
                    }
                    None => self.report_broken(path, inode, BrokenInvariant::NoBlock { offset, block: extent.block }),
                }
            }
            match page.last() {
                Some((key, _)) if page.len() == EXTENT_PAGE => range = range.after(key.clone()),
                _ => break,
            }
        }
        match &file.data {
            FileData::Blocks { extents, .. } if *extents != extent_count => {
                self.report_broken(path, inode, BrokenInvariant::Extents { stored: *extents, counted: extent_count });
            }
            // An inline file that is being appended to has a block that repeats its content.
            FileData::Inline { next_block: None, .. } if extent_count != 0 => {
                self.report_broken(path, inode, BrokenInvariant::Extents { stored: 0, counted: extent_count });
            }
            FileData::Blocks { .. } | FileData::Inline { .. } => {}
        }
        Ok(blocks)
    }

    /// Checks and reports one extent, and returns its length in bytes.
    fn check_extent(
        &mut self,
        path: &[u8],
        inode: InodeId,
        file: &FileBody,
        offset: u64,
        extent: &ExtentRow,
        row: BlockRow,
    ) -> u64 {
        let block = extent.block;
        let length = if extent.length == ByteSize::ZERO { row.length } else { extent.length };
        if offset + length.get() > file.length.get() {
            self.report_broken(path, inode, BrokenInvariant::ExtentBeyondEof { offset, length: file.length });
        }
        if extent.block_offset.get() + length.get() > row.length.get() {
            self.report_broken(path, inode, BrokenInvariant::OutOfBlock { offset, block });
        }
        if row.live < length && row.preserved.is_none() {
            self.report_broken(path, inode, BrokenInvariant::LiveBytes { offset, block, live: row.live, held: length });
        }
        if row.wanted < file.replication {
            self.report_broken(
                path,
                inode,
                BrokenInvariant::Wanted { block, wanted: row.wanted, required: file.replication },
            );
        } else if !row.requirements().covers(file.requirements()) {
            self.report_broken(path, inode, BrokenInvariant::Spread { block });
        }
        let health = repair::health(&row, self.facts);
        let kind = FindingKind::Block { offset, length, block, row, health };
        (self.report)(PathFinding { path: path.to_vec(), inode, kind });
        length.get()
    }
}
