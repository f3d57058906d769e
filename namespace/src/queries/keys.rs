//! Questions about buckets, the objects in them, and access keys.

use types::lifecycle::LifecycleRule;
use types::versioning::Versioning;
use types::{Timestamp, VersionId};

use crate::model::{
    AccessKeyRow, Attributes, Body, BucketRow, BucketSetting, DirectoryRow, Error, InodeRow, ObjectVersion, QueryError,
    Right, Rows, UserRow, View, ViewError, codec, key,
};
use crate::queries::files::{self, Content, MAX_PAGE, OpenedFile};
use crate::rules::access::{self, Caller};
use crate::rules::bucket::{self, Key};
use crate::rules::versions::lifecycle::BucketRules;
use crate::rules::versions::{self, KeyVersions};
use crate::rules::{access_keys, resolve, upload, users, xattr};

/// An object as a reader needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenedObject {
    pub opened: OpenedFile,
    pub etag: String,
    /// Whether the content is the one that etag and properties were given with.
    pub as_given: bool,
    /// What its writer wanted kept with it; empty if nothing.
    pub properties: Vec<u8>,
    /// Its tags, as the attribute holds them; empty if it has none.
    pub tags: Vec<u8>,
    /// What is known about its parts, if that was asked for and still is so; empty for an object in one piece.
    pub part_list: Vec<u8>,
}

/// An access key with the principal that counts now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundKey {
    pub row: AccessKeyRow,
    /// It signs nothing: its user is disabled.
    pub disabled: bool,
}

/// A bucket, and its directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bucket {
    pub name: String,
    pub created: Timestamp,
    pub attributes: Attributes,
    /// Only where one bucket is asked for, by its owner.
    pub settings: Vec<(BucketSetting, Vec<u8>)>,
    pub versioning: Option<Versioning>,
    /// Returned under the same condition as `settings`.
    pub lifecycle: Vec<LifecycleRule>,
}

/// The object at a key of a bucket, and where the bytes `[offset, offset + length)` of it are, as for [`super::open`]. What is
/// known about its parts is told only if that is asked for.
pub fn open_key(
    view: &impl View,
    caller: Caller<'_>,
    bucket: &str,
    key: &[u8],
    offset: u64,
    length: u64,
    with_parts: bool,
) -> Result<OpenedObject, QueryError> {
    let record = bucket::open(view, caller, bucket)?;
    let key = Key::parse(bucket, key)?;
    let Some((_, row)) = bucket::lookup(view, caller, &record, &key)? else {
        return Err(Error::NotFound { place: key.show() }.into());
    };
    open_row(view, caller, &key, &row, (offset, length), with_parts)
}

/// A version of an object, with its content unless it is a delete marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenedVersion {
    /// `None` in a bucket without versioning.
    pub version: Option<ObjectVersion>,
    pub object: Option<OpenedObject>,
}

/// Returns a version of an object as [`open_key`] does, or else the latest one.
pub fn open_version(
    view: &impl View,
    caller: Caller<'_>,
    (bucket, key): (&str, &[u8]),
    version: Option<VersionId>,
    range: (u64, u64),
    with_parts: bool,
) -> Result<OpenedVersion, QueryError> {
    let record = bucket::open(view, caller, bucket)?;
    let key = Key::parse(bucket, key)?;
    let is_versioned = versions::versioning(view, record.inode)?.is_some();
    let all = match is_versioned {
        true => KeyVersions::load(view, caller, &record, &key)?,
        false => KeyVersions::without_history(view, caller, &record, &key)?,
    };
    let found = match version {
        Some(id) => {
            let found = all.find(view, id)?.ok_or_else(|| versions::not_found(&key))?;
            versions::check_access(view, caller, &found, record.inode, &key)?;
            found
        }
        None => {
            // If another interface has removed the current file, an older version does not take its place.
            let latest = if is_versioned || all.current.is_some() { all.latest(view)? } else { None };
            let latest = latest.filter(|latest| latest.history.is_none() || latest.version.is_marker);
            latest.ok_or_else(|| Error::NotFound { place: key.show() })?
        }
    };
    let object = found.file.map(|(_, row)| open_row(view, caller, &key, &row, range, with_parts)).transpose()?;
    Ok(OpenedVersion { version: is_versioned.then_some(found.version), object })
}

fn open_row(
    view: &impl View,
    caller: Caller<'_>,
    key: &Key,
    row: &InodeRow,
    (offset, length): (u64, u64),
    with_parts: bool,
) -> Result<OpenedObject, QueryError> {
    caller.check(row, Right::Read, || key.show())?;
    let attributes = files::attributes(view, row)?;
    let (content, changes) = match &row.body {
        Body::Directory | Body::Special(_) => (Content::Inline(Vec::new()), 0),
        Body::Symlink(link) => (Content::Inline(link.target.clone()), 0),
        Body::File(file) => (files::content(view, row.inode, file, (offset, length))?, file.changes),
    };
    let opened = OpenedFile { attributes, content, changes, rewrites: None };
    let etag = bucket::etag(row)?;
    let as_given = bucket::is_as_given(row)?;
    let properties = bucket::properties(view, row)?;
    let tags = xattr::stored(view, row, bucket::TAGS)?;
    let part_list = if with_parts && as_given { upload::part_list(view, row)? } else { Vec::new() };
    Ok(OpenedObject { opened, etag, as_given, properties, tags: tags.unwrap_or_default(), part_list })
}

/// A bucket that the caller can get to, with its directory.
pub fn bucket(view: &impl View, caller: Caller<'_>, name: &str) -> Result<Bucket, QueryError> {
    let row = bucket::open(view, caller, name)?;
    let (entry, _) = access::directory_entry(view, row.inode)?;
    let mut bucket = described(view, name.to_owned(), row)?;
    if caller.owns(&entry) {
        bucket.lifecycle = BucketRules::load(view, name)?.map(|found| found.rules).unwrap_or_default();
        for setting in BucketSetting::ALL {
            bucket.settings.extend(xattr::stored(view, &entry, setting.attribute())?.map(|value| (setting, value)));
        }
    }
    Ok(bucket)
}

/// At most `limit` buckets, in the order of their names, that follow `after`.
pub fn buckets(view: &impl View, after: &str, limit: usize) -> Result<Vec<Bucket>, ViewError> {
    let mut range = key::buckets().after(key::bucket(after));
    let mut buckets = Vec::new();
    // An empty result ends a listing, so a page that has only buckets of removed trees is skipped.
    while buckets.is_empty() {
        let page = view.page(&range, limit.min(MAX_PAGE))?;
        let Some((last, _)) = page.last() else { break };
        range = range.after(last.clone());
        for (key, value) in page {
            let row: BucketRow = codec::decode(&key, &value)?;
            if resolve::is_attached(view, row.inode)? {
                buckets.push(described(view, key::text_of(&key)?, row)?);
            }
        }
    }
    Ok(buckets)
}

fn described(view: &impl View, name: String, row: BucketRow) -> Result<Bucket, ViewError> {
    let directory: DirectoryRow = view.need(&key::directory(row.inode))?;
    let (entry, _) = access::directory_entry(view, row.inode)?;
    let attributes = entry.attributes(Some(&directory));
    let versioning = directory.protection().versioning;
    Ok(Bucket { name, created: row.created, attributes, settings: Vec::new(), versioning, lifecycle: Vec::new() })
}

/// An access key. Only the superuser sees them.
pub fn access_key(view: &impl View, caller: Caller<'_>, id: &str) -> Result<FoundKey, QueryError> {
    access_keys::check_rights(caller, id)?;
    let row: Option<AccessKeyRow> = view.row(&key::access_key(id))?;
    let row = row.ok_or_else(|| Error::NotFound { place: format!("access key {id}") })?;
    Ok(of_user(view, row)?)
}

/// The key as its user is now (invariant 3 of module `users`).
fn of_user(view: &impl View, mut row: AccessKeyRow) -> Result<FoundKey, ViewError> {
    let user: Option<UserRow> = match &row.user {
        Some(name) => Some(view.need(&key::user(name))?),
        None => None,
    };
    let disabled = user.as_ref().is_some_and(|user| user.disabled);
    if let Some(user) = user {
        row.principal = user.principal;
    }
    Ok(FoundKey { row, disabled })
}

/// A user of the cluster. Anybody may know.
pub fn user(view: &impl View, name: &str) -> Result<UserRow, QueryError> {
    users::need(view, name)
}

/// At most `limit` users, in the order of their names, that follow `after`.
pub fn users(view: &impl View, after: &str, limit: usize) -> Result<Vec<(String, UserRow)>, ViewError> {
    users::page(view, after, limit.min(MAX_PAGE))
}

/// At most `limit` access keys, in the order of their names, that follow `after`.
pub fn access_keys(
    view: &impl View,
    caller: Caller<'_>,
    after: &str,
    limit: usize,
) -> Result<Vec<(String, FoundKey)>, QueryError> {
    access_keys::check_rights(caller, after)?;
    let rows = view.page(&key::access_keys().after(key::access_key(after)), limit.min(MAX_PAGE))?;
    let rows =
        rows.into_iter().map(|(key, value)| Ok((key::text_of(&key)?, of_user(view, codec::decode(&key, &value)?)?)));
    Ok(rows.collect::<Result<_, ViewError>>()?)
}
