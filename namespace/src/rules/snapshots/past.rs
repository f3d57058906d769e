//! Reads rows as they were when a snapshot was taken.
//!
//! A key has the value of its first preserved row from the snapshot on, and otherwise the present value. This is exact only for the
//! inodes that the snapshot contains, so membership is confirmed step by step with the entries of directories.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use types::{InodeId, SnapshotId};

use crate::model::key::KeyRange;
use crate::model::{EntryRef, EntryRow, Page, PreservedRow, Row, Rows, View, ViewError, codec, key, rows};

/// The bounds on the number of rows that a scan reads at a time.
const SMALLEST_PAGE: usize = 16;
const LARGEST_PAGE: usize = 1024;

/// The id under which [`Past`] reads the present.
pub(crate) const PRESENT: SnapshotId = SnapshotId::new(u64::MAX);

/// The rows of one snapshot. Rows that do not describe the tree, such as blocks, come from the current state.
pub(crate) struct Past<'a> {
    view: &'a dyn View,
    pub(crate) directory: InodeId,
    snapshot: SnapshotId,
    /// Whether the snapshot contains a directory.
    members: RefCell<BTreeMap<InodeId, bool>>,
}

impl<'a> Past<'a> {
    pub(crate) fn new(view: &'a dyn View, directory: InodeId, snapshot: SnapshotId) -> Self {
        Self { view, directory, snapshot, members: RefCell::new([(directory, true)].into()) }
    }

    pub(crate) const fn present(&self) -> &'a dyn View {
        self.view
    }

    pub(crate) fn contains(&self, inode: InodeId) -> Result<bool, ViewError> {
        Ok(self.name_of_file(inode)?.is_some() || self.contains_directory(inode)?)
    }

    pub(crate) fn contains_directory(&self, directory: InodeId) -> Result<bool, ViewError> {
        let mut members = self.members.borrow_mut();
        let mut passed = Vec::new();
        let mut at = directory;
        let is_member = loop {
            if let Some(known) = members.get(&at) {
                break *known;
            }
            // Rows of different times can form a cycle outside the snapshot. This entry ends it.
            members.insert(at, false);
            passed.push(at);
            match self.directory(at)? {
                Some(row) if self.is_entry(row.parent, &row.name, at)? => at = row.parent,
                Some(_) | None => break false,
            }
        };
        members.extend(passed.into_iter().map(|inode| (inode, is_member)));
        Ok(is_member)
    }

    /// Returns a name that an inode other than a directory has in the snapshot.
    pub(crate) fn name_of_file(&self, inode: InodeId) -> Result<Option<EntryRef>, ViewError> {
        let Some(link) = self.link(inode)? else { return Ok(None) };
        let counted = EntryRef { directory: link.parent, name: link.name };
        if self.has_name(inode, &counted)? {
            return Ok(Some(counted));
        }
        for slot in rows::names_of(self, inode)? {
            if self.has_name(inode, &slot)? {
                return Ok(Some(slot));
            }
        }
        Ok(None)
    }

    pub(crate) fn has_name(&self, inode: InodeId, slot: &EntryRef) -> Result<bool, ViewError> {
        Ok(self.is_entry(slot.directory, &slot.name, inode)? && self.contains_directory(slot.directory)?)
    }

    fn is_entry(&self, directory: InodeId, name: &[u8], inode: InodeId) -> Result<bool, ViewError> {
        Ok(self.row::<EntryRow>(&key::entry(directory, name))?.is_some_and(|entry| entry.inode() == inode))
    }

    /// Returns whether a key of the tree, or a range that begins with it, cannot be part of the snapshot.
    fn excludes(&self, key: &[u8]) -> Result<bool, ViewError> {
        Ok(key::owner_of(key)?.get() > self.snapshot.get())
    }

    fn preserved_range(&self, from: &[u8], to: &[u8]) -> KeyRange {
        KeyRange { from: key::preserved_bound(self.directory, from), to: key::preserved_bound(self.directory, to) }
    }

    /// Returns the next key from `from` on that has a preserved value for this snapshot, and that value.
    fn next_preserved(&self, rows: &mut RowCursor, from: &[u8]) -> Result<Option<(Vec<u8>, PreservedRow)>, ViewError> {
        let mut skipped = 0;
        while let Some((preserved_key, value)) = rows.next(self.view)? {
            let (key, snapshot) = key::preserved_of(&preserved_key)?;
            if key >= from && snapshot >= self.snapshot {
                return Ok(Some((key.to_vec(), codec::decode(&preserved_key, &value)?)));
            }
            skipped += 1;
            // A key may have a row for each of a thousand snapshots.
            if skipped >= SMALLEST_PAGE {
                let later = key::preserved_since(self.directory, key, self.snapshot);
                rows.skip_to(if key >= from { later.from } else { later.to });
            }
        }
        Ok(None)
    }
}

fn has_tree_tag(key: &[u8]) -> bool {
    key.first().is_some_and(|tag| key::TREE_TAGS.contains(tag))
}

impl View for Past<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ViewError> {
        if !has_tree_tag(key) {
            return self.view.get(key);
        }
        if self.excludes(key)? || key::is_noncurrent_entry(key) {
            return Ok(None);
        }
        match self.view.page(&key::preserved_since(self.directory, key, self.snapshot), 1)?.pop() {
            Some((preserved_key, value)) => Ok(codec::decode::<PreservedRow>(&preserved_key, &value)?.value),
            None => self.view.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Page, ViewError> {
        if !has_tree_tag(from) {
            return self.view.scan(from, to, limit);
        }
        let mut page = Page::new();
        if self.excludes(from)? {
            return Ok(page);
        }
        let mut present = RowCursor::new(KeyRange { from: from.to_vec(), to: to.to_vec() }, limit);
        let mut preserved = RowCursor::new(self.preserved_range(from, to), limit);
        let mut new = present.next(self.view)?;
        let mut old = self.next_preserved(&mut preserved, from)?;
        while page.len() < limit {
            if let Some((key, row)) = old.take_if(|(key, _)| new.as_ref().is_none_or(|(other, _)| *key <= *other)) {
                if new.as_ref().is_some_and(|(other, _)| *other == key) {
                    new = present.next(self.view)?;
                }
                old = self.next_preserved(&mut preserved, &key::successor(&key))?;
                page.extend(row.value.map(|value| (key, value)));
            } else if let Some(row) = new {
                new = present.next(self.view)?;
                page.extend(Some(row).filter(|(key, _)| !key::is_noncurrent_entry(key)));
            } else {
                break;
            }
        }
        Ok(page)
    }

    fn last(&self, from: &[u8], to: &[u8]) -> Result<Option<Row>, ViewError> {
        if !has_tree_tag(from) {
            return self.view.last(from, to);
        }
        let mut to = to.to_vec();
        loop {
            let range = self.preserved_range(from, &to);
            let preserved = self.view.last(&range.from, &range.to)?;
            let old = preserved.as_ref().map(|(key, _)| key::preserved_of(key)).transpose()?;
            let old = old.map(|(key, _)| key.to_vec()).filter(|key| key.as_slice() >= from);
            let Some(key) = old.max(self.view.last(from, &to)?.map(|(key, _)| key)) else { return Ok(None) };
            if let Some(value) = self.get(&key)? {
                return Ok(Some((key, value)));
            }
            to = key;
        }
    }
}

/// Reads the rows of a range one by one.
struct RowCursor {
    /// `None` after the last page.
    range: Option<KeyRange>,
    page_size: usize,
    page: VecDeque<Row>,
}

impl RowCursor {
    fn new(range: KeyRange, expected: usize) -> Self {
        let page_size = expected.saturating_add(1).clamp(SMALLEST_PAGE, LARGEST_PAGE);
        Self { range: Some(range), page_size, page: VecDeque::new() }
    }

    /// Lets the next page begin at a key, and makes it small. The rows that were already read are still returned.
    fn skip_to(&mut self, key: Vec<u8>) {
        if let Some(range) = self.range.as_mut().filter(|range| range.from < key) {
            range.from = key;
            self.page_size = SMALLEST_PAGE;
        }
    }

    fn next(&mut self, view: &dyn View) -> Result<Option<Row>, ViewError> {
        if self.page.is_empty()
            && let Some(range) = self.range.take()
        {
            self.page = view.page(&range, self.page_size)?.into();
            let last = self.page.back().filter(|_| self.page.len() == self.page_size);
            self.range = last.map(|(key, _)| range.after(key.clone()));
        }
        Ok(self.page.pop_front())
    }
}
