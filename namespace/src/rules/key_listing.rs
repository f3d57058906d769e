//! Lists the keys of a bucket in byte order, directly from the directory entries.
//!
//! Entries are stored in name order, but the keys in a directory `foo` start with `foo/`, so `foo-1` and `foo.txt` sort
//! before them. A subdirectory is therefore kept *pending* until no later entry can sort before it. The name of each
//! pending directory is a prefix of the next, so there are few of them.
//!
//! 1. Keys are returned in byte order. Every key that exists throughout the listing is returned exactly once.
//! 2. Memory is bounded by the depth of the tree, not by the size of a directory.
//! 3. A call reads a bounded number of rows, and returns the position to resume from.

use std::collections::VecDeque;

use types::{InodeId, VersionId};

use crate::model::key::{self, KeyRange};
use crate::model::{Attributes, DirectoryRow, InodeBody, InodeRow, Outcome, QueryError, Right, Rows, View};
use crate::rules::access::{self, AccessContext};
use crate::rules::bucket;

/// The maximum number of keys and prefixes in one page.
pub const MAX_KEYS: usize = 1000;
/// The number of rows after which one call stops reading (invariant 3).
const MAX_READ: usize = 20_000;
/// The number of entries in one read.
const PAGE: usize = 128;
const SLASH: u8 = b'/';

/// The filter and position for listing keys. Empty fields are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyQuery<'a> {
    pub prefix: &'a [u8],
    /// The delimiter. Keys that contain it after the prefix are grouped into a common prefix that ends with it.
    pub delimiter: &'a [u8],
    /// The marker. Keys and prefixes up to and including it are skipped.
    pub after: &'a [u8],
    pub max: usize,
}

impl KeyQuery<'_> {
    /// Returns the common prefix into which a key is grouped, if any.
    pub(crate) fn common_prefix<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let KeyQuery { prefix, delimiter, .. } = *self;
        if delimiter.is_empty() {
            return None;
        }
        let rest = &key[prefix.len().min(key.len())..];
        let index = rest.windows(delimiter.len()).position(|window| window == delimiter)?;
        Some(&key[..prefix.len() + index + delimiter.len()])
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPage {
    pub items: Vec<KeyItem>,
    /// The marker for the next page, or `None` if the listing is complete.
    pub resume: Option<Vec<u8>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most items are objects")]
pub enum KeyItem {
    /// `version` is `None` for the null version.
    Object {
        key: Vec<u8>,
        attributes: Attributes,
        etag: String,
        version: Option<VersionId>,
    },
    Prefix(Vec<u8>),
}

impl KeyItem {
    pub(crate) fn key(&self) -> &[u8] {
        match self {
            Self::Object { key, .. } | Self::Prefix(key) => key,
        }
    }
}

/// Returns one page of the keys of a bucket.
pub fn list(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &str,
    query: &KeyQuery<'_>,
) -> Result<KeyPage, QueryError> {
    list_directory(view, caller, bucket::open(view, caller, bucket)?.inode, query)
}

/// Returns one page of the keys in the directory of a bucket.
pub(crate) fn list_directory(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: InodeId,
    query: &KeyQuery<'_>,
) -> Outcome<KeyPage> {
    let max = query.max.min(MAX_KEYS);
    let empty_page = KeyPage { items: Vec::new(), resume: None };
    if max == 0 {
        return Ok(empty_page);
    }
    let path = Vec::new();
    let frames = Vec::new();
    let position = query.after.to_vec();
    let mut walk = KeyWalk { view, caller, query, path, frames, rows_read: 0, position };
    if !walk.start(bucket)? {
        return Ok(empty_page);
    }
    let mut items: Vec<KeyItem> = Vec::new();
    while walk.rows_read < MAX_READ {
        let last_key = items.last().map(KeyItem::key).unwrap_or_default();
        let last_key = if last_key.is_empty() { query.after } else { last_key };
        let Some(item) = walk.next(last_key)? else { return Ok(KeyPage { items, resume: None }) };
        match item {
            ListingStep::Item(_) if items.len() == max => {
                let resume = items.last().map(|item| item.key().to_vec());
                return Ok(KeyPage { items, resume });
            }
            ListingStep::Item(item) => items.push(item),
            ListingStep::Skipped => {}
        }
    }
    Ok(KeyPage { items, resume: Some(walk.position) })
}

/// The result of one step of the walk.
#[expect(clippy::large_enum_variant, reason = "one at a time")]
enum ListingStep {
    Item(KeyItem),
    /// The entry is not a key, or its common prefix was already listed.
    Skipped,
}

/// A directory that is being listed.
struct ListingFrame {
    /// The length of the directory's path, including the trailing slash.
    path: usize,
    range: KeyRange,
    page: VecDeque<(Vec<u8>, InodeRow)>,
    /// Whether entries may follow the page.
    has_more: bool,
    /// A stack of subdirectories whose keys sort after entries that have not been visited yet.
    pending_directories: Vec<(Vec<u8>, InodeRow)>,
}

struct KeyWalk<'a> {
    view: &'a dyn View,
    caller: AccessContext<'a>,
    query: &'a KeyQuery<'a>,
    /// The path of the top frame. It is empty or ends with a slash.
    path: Vec<u8>,
    frames: Vec<ListingFrame>,
    rows_read: usize,
    /// The key up to which the walk is complete.
    position: Vec<u8>,
}

impl KeyWalk<'_> {
    /// Positions the walk at the first candidate key. Returns `false` if no key can match.
    fn start(&mut self, bucket: InodeId) -> Outcome<bool> {
        let KeyQuery { prefix, after, .. } = *self.query;
        let base = prefix.iter().rposition(|byte| *byte == SLASH).map_or(0, |slash| slash + 1);
        let (base, name_prefix) = prefix.split_at(base);
        let mut prefix_directory = None;
        let mut directory = bucket;
        for name in base.split_inclusive(|byte| *byte == SLASH) {
            let row = self.entry(directory, &name[..name.len() - 1])?;
            let Some(row) = row.filter(|row| row.body == InodeBody::Directory) else { return Ok(false) };
            self.caller.check(&row, Right::Search, || format_path(&self.path, name))?;
            self.path.extend_from_slice(name);
            directory = row.inode;
            prefix_directory = Some(row);
        }
        if after < prefix {
            // The directory that the prefix names is a key itself, and is listed before its contents.
            match prefix_directory.filter(|_| name_prefix.is_empty()) {
                Some(row) => {
                    let name = self.pop_name();
                    let range = KeyRange { from: Vec::new(), to: Vec::new() };
                    let path = self.path.len();
                    let page = VecDeque::new();
                    let pending_directories = vec![(name, row)];
                    self.frames.push(ListingFrame { path, range, page, has_more: false, pending_directories });
                }
                None => self.push_frame(directory, name_prefix, None)?,
            }
            return Ok(true);
        }
        if !after.starts_with(prefix) {
            return Ok(false);
        }
        self.seek(directory, name_prefix, &after[base.len()..])?;
        Ok(true)
    }

    /// Removes the last component from the path and returns it.
    fn pop_name(&mut self) -> Vec<u8> {
        self.path.pop();
        let start = self.path.iter().rposition(|byte| *byte == SLASH).map_or(0, |slash| slash + 1);
        self.path.split_off(start)
    }

    /// Pushes a frame for the directory at the current path, limited to names that start with `prefix` and follow
    /// `after`.
    fn push_frame(&mut self, directory: InodeId, prefix: &[u8], after: Option<&[u8]>) -> Outcome<()> {
        if !self.caller.is_superuser() {
            let display = || format_path(&self.path, b"");
            let row = access::directory_entry(self.view, directory)?.0;
            self.caller.check(&row, Right::Read, display)?;
            self.caller.check(&row, Right::Search, display)?;
        }
        let mut range = key::entries_with(directory, prefix);
        if let Some(after) = after {
            range = range.after(key::entry(directory, after));
        }
        let path = self.path.len();
        let page = VecDeque::new();
        let pending_directories = Vec::new();
        self.frames.push(ListingFrame { path, range, page, has_more: true, pending_directories });
        Ok(())
    }

    /// Positions the walk after the key `after`, which is relative to the directory at the current path.
    fn seek(&mut self, directory: InodeId, prefix: &[u8], after: &[u8]) -> Outcome<()> {
        let mut directory = directory;
        let mut prefix = prefix;
        let mut after = after;
        loop {
            // Lookups below are limited to `MAX_NAME` bytes, because no entry has a longer name.
            let slash = after.iter().position(|byte| *byte == SLASH);
            let name = &after[..slash.unwrap_or(after.len())];
            self.push_frame(directory, prefix, Some(after).filter(|after| !after.is_empty()))?;
            // A directory whose name is a prefix of this name sorts after it if the next byte is less than a slash.
            for length in prefix.len().max(1)..=name.len().min(types::MAX_NAME) {
                let is_whole = length == name.len();
                if !is_whole && name[length] >= SLASH || is_whole && slash.is_some() {
                    continue;
                }
                if let Some(row) =
                    self.entry(directory, &name[..length])?.filter(|row| row.body == InodeBody::Directory)
                {
                    let frame = self.frames.last_mut().expect("a frame was pushed above");
                    frame.pending_directories.push((name[..length].to_vec(), row));
                }
            }
            let Some(slash) = slash else { return Ok(()) };
            if name.is_empty() || name.len() > types::MAX_NAME {
                return Ok(());
            }
            let child = self.entry(directory, name)?.filter(|row| row.body == InodeBody::Directory);
            let Some(child) = child else { return Ok(()) };
            self.path.extend_from_slice(&after[..=slash]);
            (directory, prefix, after) = (child.inode, b"", &after[slash + 1..]);
        }
    }

    fn entry(&mut self, directory: InodeId, name: &[u8]) -> Outcome<Option<InodeRow>> {
        self.rows_read += 1;
        Ok(self.view.entry(directory, name)?)
    }

    /// Advances the walk, or returns `None` at its end. `last_listed` is the last key in the page, or the marker.
    fn next(&mut self, last_listed: &[u8]) -> Outcome<Option<ListingStep>> {
        loop {
            let Some(frame) = self.frames.last_mut() else { return Ok(None) };
            self.path.truncate(frame.path);
            if frame.page.is_empty() && frame.has_more {
                let rows = self.view.page(&frame.range, PAGE)?;
                self.rows_read += rows.len().max(1);
                frame.has_more = rows.len() == PAGE;
                if let Some((last, _)) = rows.last() {
                    frame.range.from = key::successor(last);
                }
                for (key, value) in rows {
                    frame.page.push_back((key::name_of(&key)?.to_vec(), self.view.entry_of(&key, &value)?));
                }
            }
            let next = frame.page.front().map(|(name, _)| name.as_slice());
            if let Some((pending_name, _)) = frame.pending_directories.last()
                && next.is_none_or(|name| !sorts_before(name, pending_name))
            {
                let (name, row) = frame.pending_directories.pop().expect("checked above");
                return self.visit_directory(&name, &row, last_listed).map(Some);
            }
            match frame.page.pop_front() {
                None => drop(self.frames.pop()),
                Some((name, row)) if row.body == InodeBody::Directory => frame.pending_directories.push((name, row)),
                Some((name, row)) => {
                    self.path.extend_from_slice(&name);
                    self.position.clone_from(&self.path);
                    let key = self.path.clone();
                    return self.visit_file(key, &row, last_listed).map(Some);
                }
            }
        }
    }

    fn visit_file(&self, key: Vec<u8>, row: &InodeRow, last_listed: &[u8]) -> Outcome<ListingStep> {
        if let Some(common_prefix) = self.query.common_prefix(&key) {
            return Ok(Self::visit_prefix(common_prefix, last_listed));
        }
        let version = row.version.as_ref().filter(|version| !version.is_null).map(|version| version.id);
        Ok(ListingStep::Item(KeyItem::Object {
            key,
            attributes: row.attributes(None),
            etag: bucket::etag(row)?,
            version,
        }))
    }

    /// Returns a common prefix only if it sorts after `last_listed`, so that it is listed once.
    fn visit_prefix(common_prefix: &[u8], last_listed: &[u8]) -> ListingStep {
        if common_prefix > last_listed {
            ListingStep::Item(KeyItem::Prefix(common_prefix.to_vec()))
        } else {
            ListingStep::Skipped
        }
    }

    /// Visits a pending directory: returns its own key, if it has one, and queues its contents.
    fn visit_directory(&mut self, name: &[u8], row: &InodeRow, last_listed: &[u8]) -> Outcome<ListingStep> {
        self.rows_read += 1;
        self.path.extend_from_slice(name);
        self.path.push(SLASH);
        self.position.clone_from(&self.path);
        let directory: DirectoryRow = self.view.require(&key::directory(row.inode))?;
        if let Some(common_prefix) = self.query.common_prefix(&self.path) {
            // All keys in the directory share this prefix, so it is enough to know that one exists.
            let common_prefix = common_prefix.to_vec();
            if common_prefix.as_slice() <= last_listed || !self.contains_key(row.inode, &directory)? {
                return Ok(ListingStep::Skipped);
            }
            return Ok(ListingStep::Item(KeyItem::Prefix(common_prefix)));
        }
        let key = self.path.clone();
        if directory.usage.entries > 0 {
            self.push_frame(row.inode, b"", None)?;
        }
        if directory.implicit {
            return Ok(ListingStep::Skipped);
        }
        let attributes = row.attributes(Some(&directory));
        Ok(ListingStep::Item(KeyItem::Object { key, attributes, etag: bucket::etag(row)?, version: None }))
    }

    /// Returns whether any key starts with the path of a directory. Assumes so if there are too many empty implicit
    /// directories to check.
    fn contains_key(&mut self, inode: InodeId, directory: &DirectoryRow) -> Outcome<bool> {
        if !directory.implicit || directory.usage.files > 0 {
            return Ok(true);
        }
        let mut unvisited = vec![inode];
        while let Some(inode) = unvisited.pop() {
            let entries = self.view.page(&key::entries(inode), PAGE)?;
            self.rows_read += entries.len().max(1);
            if entries.len() == PAGE || self.rows_read >= MAX_READ {
                return Ok(true);
            }
            for (key, value) in entries {
                let row = self.view.entry_of(&key, &value)?;
                let child: DirectoryRow = self.view.require(&key::directory(row.inode))?;
                if !child.implicit {
                    return Ok(true);
                }
                unvisited.push(row.inode);
            }
        }
        Ok(false)
    }
}

/// Returns whether the entry `name` sorts before the keys in `directory`, whose name is smaller.
fn sorts_before(name: &[u8], directory: &[u8]) -> bool {
    name.strip_prefix(directory).and_then(<[u8]>::first).is_some_and(|next| *next < SLASH)
}

fn format_path(path: &[u8], name: &[u8]) -> String {
    String::from_utf8_lossy(&[path, name].concat()).into_owned()
}
