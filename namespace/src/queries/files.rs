//! Files, directories and their attributes.

use std::collections::BTreeMap;

use encryption::KeyPurpose;
use types::{ByteSize, InodeId};

use crate::model::inode_state;
use crate::model::key::{self, KeyRange};
use crate::model::stripe;
use crate::model::{
    Attributes, BlockRow, Error, ExtentRow, FileBody, FileData, InodeBody, InodeRow, LocatedExtentRow, PathRef,
    QueryError, Right, Rows, View, ViewError, codec, path,
};
use crate::rules::access::AccessContext;
use crate::rules::home::InodeLocation;
use crate::rules::key_access::{self, Decryptor};
use crate::rules::{protection, resolve, xattr};

/// The maximum number of entries or blocks in one page.
pub const MAX_PAGE: usize = 10_000;

/// The maximum number of extents whose replicas one reply locates.
pub const MAX_LOCATED: usize = 1000;

/// The number of extents in one read.
const EXTENT_PAGE: usize = 256;

/// One page of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryListingPage {
    /// The names with their attributes, in byte order.
    pub entries: Vec<(Vec<u8>, Attributes)>,
    /// Whether names follow after the last one.
    pub more: bool,
}

/// The attributes and content locations of a file, for a reader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenedFile {
    pub attributes: Attributes,
    pub content: OpenedContent,
    /// The number of content changes since the file was created.
    pub changes: u64,
    /// The number of these changes that were not appends; `None` if it is not known.
    pub rewrites: Option<u64>,
}

/// The inline bytes or block locations of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenedContent {
    /// The whole content, regardless of the requested range.
    Inline(Vec<u8>),
    /// The extents that hold bytes of the range, in order.
    Blocks {
        blocks: Vec<LocatedExtentRow>,
        /// The offset up to which the list is complete. Gaps before it are holes.
        known_to: u64,
    },
}

/// Returns the attributes of an inode. The caller needs search permission on its ancestors. An unnamed file is found by
/// inode number.
pub fn stat(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Result<Attributes, QueryError> {
    let row = find(view, caller, place)?;
    Ok(attributes(view, &row)?)
}

/// Fails unless the caller may watch an inode. A directory needs read permission, because its changes reveal names.
pub fn may_watch(view: &dyn View, caller: AccessContext<'_>, inode: InodeId) -> Result<(), QueryError> {
    let place = PathRef { base: inode, path: Vec::new() };
    let row = find(view, caller, &place)?;
    if row.body == InodeBody::Directory {
        caller.check(&row, Right::Read, || path::show(&place))?;
    }
    Ok(())
}

/// Fails unless the caller has all permissions in `mask`, as in access(2). A mask of 0 only checks for existence.
pub fn access(view: &dyn View, caller: AccessContext<'_>, place: &PathRef, mask: u32) -> Result<(), QueryError> {
    let row = find(view, caller, place)?;
    caller.check_access(&row, mask, || path::show(place))?;
    if mask & Right::Write.bit() != 0 { protection::check_writable(&row, place) } else { Ok(()) }
}

/// Returns at most `limit` entries of a directory that follow the name `after`, in byte order.
pub fn list(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    after: &[u8],
    limit: usize,
) -> Result<DirectoryListingPage, QueryError> {
    list_for(view, caller, place, after, limit, false)
}

/// Like [`list`]. With `client_checks_search`, read permission suffices: the client then checks search permission
/// itself, or exposes only the names.
pub fn list_for(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    after: &[u8],
    limit: usize,
    client_checks_search: bool,
) -> Result<DirectoryListingPage, QueryError> {
    let row = find(view, caller, place)?;
    if row.body != InodeBody::Directory {
        return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
    }
    caller.check(&row, Right::Read, || path::show(place))?;
    // Names need only read permission, but the reply also has attributes.
    if !client_checks_search {
        caller.check(&row, Right::Search, || path::show(place))?;
    }
    let limit = limit.clamp(1, MAX_PAGE);
    let mut range = key::entries(row.inode);
    if !after.is_empty() {
        range = range.after(key::entry(row.inode, after));
    }
    let mut rows = view.page(&range, limit + 1)?;
    let more = rows.len() > limit;
    rows.truncate(limit);
    let entry = |(key, value): (Vec<u8>, Vec<u8>)| {
        let row = view.entry_of(&key, &value)?;
        Ok((key::name_of(&key)?.to_vec(), attributes(view, &row)?))
    };
    let entries = rows.into_iter().map(entry).collect::<Result<_, ViewError>>()?;
    Ok(DirectoryListingPage { entries, more })
}

/// Returns a file with the locations of the bytes `[offset, offset + length)`.
///
/// At most [`MAX_LOCATED`] extents are returned. A reader queries again from where they end.
pub fn open(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    offset: u64,
    length: u64,
) -> Result<OpenedFile, QueryError> {
    open_row(view, caller, place, find_file(view, caller, place)?, (offset, length))
}

/// Opens a file as [`open`] does. The superuser also finds a removed file by its inode, as long as it can be restored.
pub fn open_even_if_removed(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    offset: u64,
    length: u64,
) -> Result<OpenedFile, QueryError> {
    let result = open(view, caller, place, offset, length);
    // The directories that protected a removed file are not known, so other users cannot be checked.
    if matches!(result, Err(QueryError::Refused(Error::NotFound { .. })))
        && place.path.is_empty()
        && caller.is_superuser()
        && let Some((_, row @ InodeRow { body: InodeBody::File(_), .. })) = InodeLocation::find(view, place.base)?
    {
        let attributes = row.attributes(None);
        return open_row(view, caller, place, (row, attributes), (offset, length));
    }
    result
}

fn open_row(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    (row, attributes): (InodeRow, Attributes),
    range: (u64, u64),
) -> Result<OpenedFile, QueryError> {
    let file = row.require_file()?;
    key_access::check_customer_key(view, caller, &row, || path::show(place))?;
    let is_counted = view.system()?.is_some_and(|system| system.level >= FileBody::COUNTS_REWRITES);
    let rewrites = is_counted.then(|| file.rewrites.unwrap_or(0));
    Ok(OpenedFile {
        attributes,
        content: content(view, caller, row.inode, file, range)?,
        changes: file.changes,
        rewrites,
    })
}

/// Returns the plaintext of an inline file, or the locations and keys of the blocks in a range.
pub(crate) fn content(
    view: &dyn View,
    caller: AccessContext<'_>,
    inode: InodeId,
    file: &FileBody,
    (offset, length): (u64, u64),
) -> Result<OpenedContent, QueryError> {
    let mut decryptor = Decryptor::new(view, caller);
    if let Some(key) = file.key {
        decryptor.check(key)?;
    }
    if let Some(content) = file.data.inline_content() {
        return decryptor.content(content).map(OpenedContent::Inline);
    }
    let end = offset.saturating_add(length).min(file.length.get());
    let (mut blocks, known_to) = locate_extents(view, inode, (offset, end), MAX_LOCATED)?;
    for block in &mut blocks {
        block.key = block.row.cipher.map(|cipher| decryptor.data_key(KeyPurpose::Block, &cipher)).transpose()?;
    }
    Ok(OpenedContent::Blocks { blocks, known_to })
}

/// Resolves a regular file, and checks that the caller may read it.
fn find_file(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
) -> Result<(InodeRow, Attributes), QueryError> {
    let row = find(view, caller, place)?;
    let attributes = attributes(view, &row)?;
    if !matches!(row.body, InodeBody::File(_)) {
        return Err(resolve::not_a_file(place, &row)?.into());
    }
    caller.check(&row, Right::Read, || path::show(place))?;
    Ok((row, attributes))
}

/// Returns the names of the extended attributes that are visible to the caller, in byte order.
pub fn xattr_names(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Result<Vec<Vec<u8>>, QueryError> {
    let row = find(view, caller, place)?;
    Ok(xattr::names(caller, &row))
}

/// Returns the value of an extended attribute.
pub fn xattr(view: &dyn View, caller: AccessContext<'_>, place: &PathRef, name: &[u8]) -> Result<Vec<u8>, QueryError> {
    let row = find(view, caller, place)?;
    xattr::get(view, caller, &row, name, || path::show(place))
}

/// One page of the extents of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExtentMap {
    pub attributes: Attributes,
    /// The offset and length of each data range, in order. An inline file has one.
    pub data: Vec<(u64, ByteSize)>,
    /// The total number of extents. Far more extents than blocks indicate fragmentation.
    pub count: u64,
    /// Whether more ranges follow.
    pub more: bool,
}

/// Returns at most `limit` data ranges of a file, starting at `offset`. The gaps are holes.
pub fn extents(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    offset: u64,
    limit: usize,
) -> Result<ExtentMap, QueryError> {
    let (row, attributes) = find_file(view, caller, place)?;
    let file = row.require_file()?;
    let length = file.length.get();
    let limit = limit.clamp(1, MAX_PAGE);
    let (mut data, count) = match &file.data {
        FileData::Inline { .. } if offset < length => (vec![(offset, ByteSize::new(length - offset))], 0),
        FileData::Inline { .. } => (Vec::new(), 0),
        FileData::Blocks { extents, .. } => {
            let (located_extents, _) = locate_extents(view, row.inode, (offset, length), limit + 1)?;
            let range = |block: LocatedExtentRow| {
                let start = block.offset.max(offset);
                (start, ByteSize::new(block.offset + block.length.get() - start))
            };
            (located_extents.into_iter().map(range).collect(), *extents)
        }
    };
    let more = data.len() > limit;
    data.truncate(limit);
    Ok(ExtentMap { attributes, data, count, more })
}

/// Returns at most `limit` extents that overlap `from..end`, and the offset up to which the list is complete.
fn locate_extents(
    view: &dyn View,
    inode: InodeId,
    (from, end): (u64, u64),
    limit: usize,
) -> Result<(Vec<LocatedExtentRow>, u64), ViewError> {
    let mut range = KeyRange { from: key::extent(inode, from), to: key::extent(inode, end) };
    // The preceding extent may reach into the range.
    if let Some((key, _)) = view.last(&key::extent(inode, 0), &range.from)? {
        range.from = key;
    }
    let mut extents = Vec::new();
    let mut decoders = BTreeMap::new();
    // Two more than the limit: the extent before the range, and the extent that shows where the result ends.
    let page_size = limit.saturating_add(2).min(EXTENT_PAGE);
    loop {
        let page = view.page(&range, page_size)?;
        let Some((last, _)) = page.last() else { return Ok((extents, end)) };
        let has_more = page.len() == page_size;
        range = range.after(last.clone());
        for (key, value) in page {
            let offset = key::offset_of(&key)?;
            let extent: ExtentRow = codec::decode(&key, &value)?;
            let row: BlockRow = view.require(&key::block(extent.block))?;
            let length = if extent.length == ByteSize::ZERO { row.length } else { extent.length };
            if length == ByteSize::ZERO || offset.saturating_add(length.get()) <= from || offset >= end {
                continue;
            }
            if extents.len() == limit {
                return Ok((extents, offset));
            }
            let ExtentRow { block, block_offset, .. } = extent;
            let decoders = match row.stripe {
                Some(id) if !decoders.contains_key(&id) => {
                    decoders.entry(id).or_insert(stripe::decoders(view, id)?).clone()
                }
                Some(id) => decoders[&id].clone(),
                None => Vec::new(),
            };
            extents.push(LocatedExtentRow { block, offset, length, block_offset, row, decoders, key: None });
        }
        if !has_more {
            return Ok((extents, end));
        }
    }
}

/// Returns the absolute path of an inode by its first name in the tree, or `None` if it has no such name.
pub fn path(view: &dyn View, inode: InodeId) -> Result<Option<Vec<u8>>, ViewError> {
    resolve::path_to(view, inode)
}

/// Returns the directory and the first name of an inode, without checking that the directory is still in the tree.
pub fn parent(view: &dyn View, inode: InodeId) -> Result<Option<(InodeId, Vec<u8>)>, ViewError> {
    Ok(resolve::first_slot(view, inode)?.map(|slot| (slot.directory, slot.name)))
}

pub(crate) fn find(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Result<InodeRow, QueryError> {
    let row = resolve::find_inode(view, caller, place).map(|(_, row)| row);
    if matches!(row, Err(QueryError::Refused(Error::NotFound { .. }))) && view.system()?.is_none() {
        return Err(Error::NotFormatted.into());
    }
    row
}

pub(crate) fn attributes(view: &dyn View, row: &InodeRow) -> Result<Attributes, ViewError> {
    let directory = view.directory_of(row)?;
    let object = inode_state::object_state(row, directory.as_ref());
    Ok(Attributes { object, encrypted: row.encrypted_state(), ..row.attributes(directory.as_ref()) })
}
