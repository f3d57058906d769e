//! Maps S3 buckets and keys onto directories and files.
//!
//! 1. A bucket is a directory with a bucket row. A key is a path below it, and refers to at most one inode. A key that
//!    ends with a slash refers to a directory.
//! 2. Keys are not normalized: an empty component, `.`, `..` or a NUL is refused.
//! 3. A directory that was created only because a key needed it is *implicit*. It is not an object, and it is removed
//!    when the last object in it is deleted by key.
//! 4. An etag supplied by a writer is valid until the content changes.
//! 5. From level 3 on, whatever is listed is an object: a symbolic link holds its target, and a special file is empty.

use minicbor::{Decode, Encode};
pub(crate) use types::limits::MAX_KEY;
use types::{ClusterLevel, InodeId, Path, PathError};

use crate::model::ciphertext::PROPERTIES;
use crate::model::feed::ObjectChange;
use crate::model::limits::MAX_XATTR_VALUE;
use crate::model::{
    Attribute, BucketRow, DirectoryRow, EntryRef, Error, InodeBody, InodeRow, ObjectCondition, Outcome, PathRef, Right,
    Rows, StoredValue, StreamSection, View, ViewError, XattrMode, codec, key,
};
use crate::rules::access::{self, AccessContext};
use crate::rules::transaction::Transaction;
use crate::rules::{resolve, tree, xattr};

/// The level from which keys refer to exactly what listings show.
const KEYS_AS_LISTED: ClusterLevel = ClusterLevel::new(3);
/// The maximum number of empty directories that one object can replace.
const MAX_UNLISTED: usize = 128;

/// The attribute of a file that holds an [`EtagRow`].
const ETAG: &[u8] = b"trusted.s3.etag";
/// The attribute that holds the tags of an object.
pub(crate) const TAGS: &[u8] = b"user.s3.tags";
/// The etag of an empty object.
pub(crate) const EMPTY_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";

/// An etag with the version of the content for which it is valid.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct EtagRow {
    #[n(0)]
    etag: String,
    /// [`FileBody::changes`](crate::model::inode::FileBody) of that content.
    #[n(1)]
    changes: u64,
}

/// A parsed object key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObjectKey {
    bucket: String,
    pub(crate) path: Path,
    /// Whether the key ends with a slash.
    pub(crate) is_directory: bool,
}

impl ObjectKey {
    /// Parses a key without normalizing it (invariant 2).
    pub(crate) fn parse(bucket: &str, bytes: &[u8]) -> Result<Self, Error> {
        let invalid = |reason: String| {
            let prefix = &bytes[..bytes.len().min(200)];
            Error::BadKey { key: String::from_utf8_lossy(prefix).into_owned(), reason }
        };
        if bytes.len() > MAX_KEY {
            let reason = PathError::PathTooLong { length: bytes.len() }.to_string();
            return Err(Error::NameTooLong { path: String::from_utf8_lossy(&bytes[..200]).into_owned(), reason });
        }
        let (names, is_directory) = match bytes.strip_suffix(b"/") {
            Some(names) => (names, true),
            None => (bytes, false),
        };
        if names.split(|byte| *byte == b'/').any(<[u8]>::is_empty) {
            return Err(invalid(PathError::EmptyName.to_string()));
        }
        let path = Path::parse(names).map_err(|reason| invalid(reason.to_string()))?;
        Ok(Self { bucket: bucket.to_owned(), path, is_directory })
    }

    pub(crate) fn bucket(&self) -> &str {
        &self.bucket
    }

    /// Returns the bytes that [`Self::parse`] was given.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [&self.path.to_bytes()[1..], if self.is_directory { b"/" } else { b"" }].concat()
    }

    /// Formats the bucket and key for error messages.
    pub(crate) fn show(&self) -> String {
        self.show_names(self.path.names().len())
    }

    pub(crate) fn show_names(&self, count: usize) -> String {
        let mut text = self.bucket.clone();
        for name in &self.path.names()[..count] {
            text.push('/');
            text.push_str(&name.to_string());
        }
        text
    }

    pub(crate) fn place(&self, bucket: &BucketRow) -> PathRef {
        PathRef { base: bucket.inode, path: self.path.to_bytes() }
    }
}

/// Returns a bucket. Fails if it does not exist or the caller cannot search the path to it.
pub(crate) fn open(view: &dyn View, caller: AccessContext<'_>, name: &str) -> Outcome<BucketRow> {
    let bucket = find(view, name)?.ok_or_else(|| Error::NoSuchBucket { bucket: name.to_owned() })?;
    caller.check_ancestors(view, bucket.inode)?;
    Ok(bucket)
}

/// Returns a bucket, or `None` if it does not exist or its directory was removed.
pub(crate) fn find(view: &dyn View, name: &str) -> Result<Option<BucketRow>, ViewError> {
    let Some(bucket) = view.row::<BucketRow>(&key::bucket(name))? else { return Ok(None) };
    Ok(if resolve::is_attached(view, bucket.inode)? { Some(bucket) } else { None })
}

/// Returns the entry and inode of the object at a key, if there is one.
pub(crate) fn lookup(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
) -> Outcome<Option<(EntryRef, InodeRow)>> {
    let Some((last, parents)) = key.path.names().split_last() else { return Ok(None) };
    let mut directory = bucket.inode;
    for (index, name) in parents.iter().enumerate() {
        directory = match view.entry(directory, name.as_bytes())? {
            Some(row) if row.body == InodeBody::Directory => {
                caller.check(&row, Right::Search, || key.show_names(index + 1))?;
                row.inode
            }
            Some(_) | None => return Ok(None),
        };
    }
    let Some(row) = view.entry(directory, last.as_bytes())? else { return Ok(None) };
    let is_object = match row.body {
        InodeBody::File(_) => !key.is_directory,
        InodeBody::Symlink(_) | InodeBody::Special(_) => !key.is_directory && has_keys_as_listed(view)?,
        InodeBody::Directory => key.is_directory && !view.require::<DirectoryRow>(&key::directory(row.inode))?.implicit,
    };
    Ok(is_object.then(|| (EntryRef { directory, name: last.as_bytes().to_vec() }, row)))
}

fn has_keys_as_listed(view: &dyn View) -> Result<bool, ViewError> {
    Ok(view.system()?.is_some_and(|system| system.level >= KEYS_AS_LISTED))
}

/// Returns the etag of the current content of an inode.
pub(crate) fn etag(row: &InodeRow) -> Result<String, ViewError> {
    let InodeBody::File(file) = &row.body else {
        return Ok(constant_etag(row.inode, matches!(row.body, InodeBody::Symlink(_))));
    };
    if let Some(etag_row) = stored_etag(row)?.filter(|etag_row| etag_row.changes == file.changes) {
        return Ok(etag_row.etag);
    }
    Ok(format!("{}-{}", row.inode.get(), file.changes))
}

/// Returns the etag of an inode that is not a regular file.
pub(crate) fn constant_etag(inode: InodeId, is_symlink: bool) -> String {
    if is_symlink { format!("{}-0", inode.get()) } else { EMPTY_ETAG.to_owned() }
}

/// Returns whether a file has a stored etag that is still current (invariant 4). Always `true` for non-files.
pub(crate) fn has_original_content(row: &InodeRow) -> Result<bool, ViewError> {
    let InodeBody::File(file) = &row.body else { return Ok(true) };
    Ok(stored_etag(row)?.is_some_and(|etag_row| etag_row.changes == file.changes))
}

/// Returns the opaque metadata of an object, which is empty if it has none.
pub(crate) fn properties(view: &dyn View, row: &InodeRow) -> Result<StoredValue, ViewError> {
    xattr::stored_value(view, row, PROPERTIES).map(Option::unwrap_or_default)
}

fn stored_etag(row: &InodeRow) -> Result<Option<EtagRow>, ViewError> {
    let attribute = row.xattrs.iter().flatten().find(|xattr| xattr.name == ETAG);
    match attribute.and_then(|xattr| xattr.value.as_ref()) {
        Some(value) => Ok(Some(codec::decode(ETAG, value)?)),
        None => Ok(None),
    }
}

/// Stores the etag, properties and attributes of a new object. The etag is stored first, so that it fits into the inode
/// row, where listings read it.
pub(crate) fn describe(
    txn: &mut Transaction<'_>,
    row: &mut InodeRow,
    etag: Option<&str>,
    properties: &[u8],
    attributes: &[Attribute],
    place: impl Fn() -> String,
) -> Outcome<()> {
    if let (Some(etag), InodeBody::File(file)) = (etag, &row.body) {
        let etag_row = codec::encode(&EtagRow { etag: etag.to_owned(), changes: file.changes });
        xattr::put(txn, row, ETAG, &etag_row);
    }
    if properties.len() > MAX_XATTR_VALUE {
        let name = String::from_utf8_lossy(PROPERTIES).into_owned();
        let limit = MAX_XATTR_VALUE as u64;
        return Err(Error::XattrTooLarge { place: place(), name, limit }.into());
    }
    if !properties.is_empty() {
        txn.cipher.check(row.encryption_key())?;
        xattr::put(txn, row, PROPERTIES, properties);
        xattr::set_stream(row, PROPERTIES, txn.cipher.stream(StreamSection::Properties));
    }
    for Attribute { name, value } in attributes {
        xattr::set(txn, row, name, value, XattrMode::Any, &place)?;
    }
    Ok(())
}

/// Fails unless `condition` holds for `object`. A condition that needs an object fails with `NotFound` if there is
/// none.
pub(crate) fn check(condition: Option<&ObjectCondition>, object: Option<&InodeRow>, key: &ObjectKey) -> Outcome<()> {
    let precondition_error = || Error::PreconditionFailed { place: key.show() };
    match (condition, object) {
        (None, _) | (Some(ObjectCondition::Absent), None) | (Some(ObjectCondition::Exists), Some(_)) => Ok(()),
        (Some(ObjectCondition::Absent), Some(_)) => Err(precondition_error().into()),
        (Some(ObjectCondition::Exists | ObjectCondition::Matches { .. }), None) => {
            Err(Error::NotFound { place: key.show() }.into())
        }
        (Some(ObjectCondition::Matches { etags }), Some(row)) => {
            if etags.contains(&etag(row)?) {
                Ok(())
            } else {
                Err(precondition_error().into())
            }
        }
    }
}

/// Returns the slot of a key, and creates its missing parents as implicit directories (invariant 3).
pub(crate) fn slot_of(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    owner: (u32, u32),
) -> Outcome<EntryRef> {
    let names = key.path.names();
    let (last, parents) = names.split_last().expect("a key has at least one name");
    let mut directory = bucket.inode;
    for (index, name) in parents.iter().enumerate() {
        directory = match txn.rows.entry(directory, name.as_bytes())? {
            Some(row) if row.body == InodeBody::Directory => {
                txn.caller.check(&row, Right::Search, || key.show_names(index + 1))?;
                row.inode
            }
            Some(_) => return Err(Error::NotDirectory { place: key.show_names(index + 1) }.into()),
            None => {
                txn.caller.check_add(&txn.rows, directory, || key.show_names(index))?;
                let slot = EntryRef { directory, name: name.as_bytes().to_vec() };
                let new_directory = tree::add_directory(txn, &slot, tree::parent(owner))?;
                set_implicit(txn, new_directory.inode, true)?;
                new_directory.inode
            }
        };
    }
    Ok(EntryRef { directory, name: last.as_bytes().to_vec() })
}

/// Like [`slot_of`], but for a file: also removes a directory in the slot that no listing shows.
pub(crate) fn slot_for_file(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    owner: (u32, u32),
) -> Outcome<EntryRef> {
    let slot = slot_of(txn, bucket, key, owner)?;
    if let Some(row) = txn.rows.entry(slot.directory, &slot.name)? {
        for directory in unlisted_tree(&txn.rows, &row)?.into_iter().flatten().rev() {
            remove_directory(txn, directory)?;
        }
    }
    Ok(slot)
}

/// Returns the directories of a tree, parents first, if all are implicit and there is nothing else in it.
///
/// Another interface leaves such a tree when it removes the last file below a prefix.
pub(crate) fn unlisted_tree(view: &dyn View, root: &InodeRow) -> Result<Option<Vec<InodeId>>, ViewError> {
    if root.body != InodeBody::Directory || !has_keys_as_listed(view)? {
        return Ok(None);
    }
    let mut tree = vec![root.inode];
    let mut next = 0;
    while let Some(&directory) = tree.get(next) {
        if !view.require::<DirectoryRow>(&key::directory(directory))?.is_disposable() {
            return Ok(None);
        }
        for (key, value) in view.page(&key::entries(directory), MAX_UNLISTED)? {
            let row = view.entry_of(&key, &value)?;
            if row.body != InodeBody::Directory || tree.len() == MAX_UNLISTED {
                return Ok(None);
            }
            tree.push(row.inode);
        }
        next += 1;
    }
    Ok(Some(tree))
}

impl DirectoryRow {
    /// Returns whether the directory exists only for the keys in it. One with a policy, snapshots, versioning or a
    /// feed does not.
    const fn is_disposable(&self) -> bool {
        self.implicit && self.policy.is_none() && self.protection.is_none() && self.has_feed.is_none()
    }
}

fn remove_directory(txn: &mut Transaction<'_>, directory: InodeId) -> Outcome<()> {
    let row: DirectoryRow = txn.rows.require(&key::directory(directory))?;
    let (entry, _) = access::directory_entry(&txn.rows, directory)?;
    let place = PathRef { base: directory, path: Vec::new() };
    let slot = EntryRef { directory: row.parent, name: row.name };
    tree::check_remove(txn, &place, &slot, &entry)?;
    tree::detach(txn, &place, &slot, &entry, false)
}

pub(crate) fn set_implicit(txn: &mut Transaction<'_>, directory: InodeId, implicit: bool) -> Result<(), ViewError> {
    let row: DirectoryRow = txn.rows.require(&key::directory(directory))?;
    if row.implicit != implicit {
        txn.put_directory(directory, &DirectoryRow { implicit, ..row });
        txn.record_object_change(|| ObjectChange::Folder(directory));
    }
    Ok(())
}

/// Removes empty implicit directories from `directory` up to, but excluding, `root`. Stops at the first directory that
/// the caller may not remove.
pub(crate) fn prune(txn: &mut Transaction<'_>, root: InodeId, directory: InodeId) -> Outcome<()> {
    let mut current = directory;
    while current != root {
        let row: DirectoryRow = txn.rows.require(&key::directory(current))?;
        if !row.is_disposable() || row.usage.entries > 0 {
            break;
        }
        let slot = EntryRef { directory: row.parent, name: row.name };
        let (entry, _) = access::directory_entry(&txn.rows, current)?;
        let place = PathRef { base: current, path: Vec::new() };
        if tree::check_remove(txn, &place, &slot, &entry).is_err() {
            break;
        }
        tree::detach(txn, &place, &slot, &entry, false)?;
        current = slot.directory;
    }
    Ok(())
}
