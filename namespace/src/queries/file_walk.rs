//! Visits the files of a tree, and the noncurrent versions of its objects, with the encryption keys of their directories.
//!
//! The steps may read different states. A file that is moved during the walk may then be missed, or visited twice.

use encryption::KeyId;
use types::InodeId;

use crate::model::key::{self, KeyRange};
use crate::model::{InodeBody, InodeRow, PathRef, QueryError, Rows, VersionRow, View, ViewError, codec, path, rows};
use crate::rules::access::AccessContext;
use crate::rules::{file_keys, protection, required_keys, resolve};

/// The number of rows in one step.
const PAGE: usize = 64;

/// A regular file or a noncurrent version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalkedFile {
    pub inode: InodeId,
    /// The path for messages. That of a noncurrent version ends with its id.
    pub path: Vec<u8>,
    /// The key that a new file would inherit at this path.
    pub directory_key: Option<KeyId>,
    /// The key that a directory above the file requires.
    pub required_key: Option<KeyId>,
}

/// A walk in progress. It holds at most one page of subdirectories for each level of the tree.
#[derive(Debug)]
pub struct FileWalk {
    top: InodeId,
    /// The file at which the walk starts, until the first step.
    single_file: Option<WalkedFile>,
    pending: Vec<UnreadRows>,
}

/// Entries of a directory, or rows of versions if it is a bucket.
#[derive(Debug, Clone)]
struct UnreadRows {
    directory: InodeId,
    path: Vec<u8>,
    range: KeyRange,
    are_versions: bool,
}

impl FileWalk {
    /// Starts a walk without checking permissions. A file that is given by its number is visited without other versions.
    pub fn new(view: &dyn View, place: &PathRef) -> Result<Self, QueryError> {
        let path = resolve::path_to(view, place.base)?.filter(|path| place.path.is_empty() && !path.contains(&0));
        Self::shown_as(view, place, path.unwrap_or_else(|| path::show(place).into_bytes()))
    }

    pub(crate) fn shown_as(view: &dyn View, place: &PathRef, path: Vec<u8>) -> Result<Self, QueryError> {
        let (slot, row) = resolve::find(view, AccessContext::SYSTEM, place)?;
        let mut walk = Self { top: row.inode, single_file: None, pending: Vec::new() };
        if (row.body == InodeBody::Directory || !place.path.is_empty())
            && let Some(bucket) = protection::versioned_directory(view, slot.directory)?
        {
            walk.pending.extend(versions_at(view, bucket, &row)?);
        }
        walk.single_file = walk.visit(view, &row, path, inherited_key(view, slot.directory)?)?;
        Ok(walk)
    }

    /// Returns the inode at which the walk has started.
    pub const fn top(&self) -> InodeId {
        self.top
    }

    pub const fn is_done(&self) -> bool {
        self.single_file.is_none() && self.pending.is_empty()
    }

    /// Returns the files in the next page of rows. After an error, the walk continues behind that page.
    pub fn step(&mut self, view: &dyn View) -> Result<Vec<WalkedFile>, ViewError> {
        let mut files = Vec::from_iter(self.single_file.take());
        let Some(rows) = self.pending.pop() else { return Ok(files) };
        let page = view.page(&rows.range, PAGE)?;
        if let Some((last, _)) = page.get(PAGE - 1) {
            self.pending.push(UnreadRows { range: rows.range.clone().after(last.clone()), ..rows.clone() });
        }
        let directory_key = inherited_key(view, rows.directory)?;
        for (key, value) in &page {
            if rows.are_versions {
                files.extend(noncurrent_version(view, &rows, key, value)?);
                continue;
            }
            let name = key::name_of(key)?;
            let row = view.entry_of(key, value)?;
            if !self.is_visited_elsewhere(view, &row, (rows.directory, name))? {
                files.extend(self.visit(view, &row, child_path(&rows.path, name), directory_key)?);
            }
        }
        Ok(files)
    }

    /// Returns a file, or queues the rows of a directory.
    fn visit(
        &mut self,
        view: &dyn View,
        row: &InodeRow,
        path: Vec<u8>,
        directory_key: Option<KeyId>,
    ) -> Result<Option<WalkedFile>, ViewError> {
        let inode = row.inode;
        if let Some(directory) = view.directory_of(row)? {
            let entries = UnreadRows { directory: inode, path, range: key::entries(inode), are_versions: false };
            // Versions are read last, so that an object that becomes noncurrent during the walk is not missed.
            if directory.protection().versioning.is_some() {
                let range = key::versions_with(inode, b"");
                self.pending.push(UnreadRows { range, are_versions: true, ..entries.clone() });
            }
            self.pending.push(entries);
            return Ok(None);
        }
        let directory_key = if row.links() > 1 { key_of_any_name(view, inode)? } else { directory_key };
        let required_key = if directory_key.is_some() { required_keys::of_file(view, inode)? } else { None };
        Ok(matches!(row.body, InodeBody::File(_)).then_some(WalkedFile { inode, path, directory_key, required_key }))
    }

    /// Returns whether the counting name of a file is another name in the tree.
    fn is_visited_elsewhere(&self, view: &dyn View, row: &InodeRow, name: (InodeId, &[u8])) -> Result<bool, ViewError> {
        let link = if row.links() > 1 { view.link(row.inode)? } else { None };
        match link {
            Some(link) if (link.parent, link.name.as_slice()) != name => {
                resolve::is_within(view, link.parent, self.top)
            }
            Some(_) | None => Ok(false),
        }
    }
}

fn inherited_key(view: &dyn View, directory: InodeId) -> Result<Option<KeyId>, ViewError> {
    Ok(file_keys::nearest(view, directory)?.map(|(key, _)| key))
}

/// Returns the key of the oldest directory that has a key and a name of the file. Every name thus gives the same result.
fn key_of_any_name(view: &dyn View, inode: InodeId) -> Result<Option<KeyId>, ViewError> {
    let names = rows::names_of(view, inode)?;
    names.iter().find_map(|name| inherited_key(view, name.directory).transpose()).transpose()
}

fn child_path(directory: &[u8], name: &[u8]) -> Vec<u8> {
    [directory.strip_suffix(b"/").unwrap_or(directory), b"/", name].concat()
}

/// Returns the version rows of one object, or of all objects below a directory inside a bucket.
fn versions_at(view: &dyn View, bucket: InodeId, row: &InodeRow) -> Result<Option<UnreadRows>, ViewError> {
    let paths = resolve::path_to(view, bucket)?.zip(resolve::path_to(view, row.inode)?);
    let Some((path, inner_path)) = paths else { return Ok(None) };
    let Some(object) = inner_path.strip_prefix(child_path(&path, b"").as_slice()) else { return Ok(None) };
    let range = match row.body == InodeBody::Directory {
        true => key::versions_with(bucket, &child_path(object, b"")),
        false => key::versions(bucket, object),
    };
    Ok(Some(UnreadRows { directory: bucket, path, range, are_versions: true }))
}

fn noncurrent_version(
    view: &dyn View,
    bucket: &UnreadRows,
    key: &[u8],
    value: &[u8],
) -> Result<Option<WalkedFile>, ViewError> {
    let (object, Some(version)) = key::version_of(key)? else { return Ok(None) };
    let Some(inode) = codec::decode::<VersionRow>(key, value)?.inode else { return Ok(None) };
    let names: Vec<&[u8]> = object.split(|byte| *byte == b'/').collect();
    let mut directory = bucket.directory;
    for name in &names[..names.len() - 1] {
        let Some(row) = view.entry(directory, name)?.filter(|row| row.body == InodeBody::Directory) else { break };
        directory = row.inode;
    }
    let path = [child_path(&bucket.path, object), format!(" (noncurrent version {version})").into_bytes()].concat();
    let required_key = required_keys::in_directory(view, directory)?;
    Ok(Some(WalkedFile { inode, path, directory_key: inherited_key(view, directory)?, required_key }))
}
