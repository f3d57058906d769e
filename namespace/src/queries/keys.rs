//! Queries about buckets, objects, users and access keys.

use types::lifecycle::LifecycleRule;
use types::versioning::Versioning;
use types::{Timestamp, VersionId};

use crate::model::{
    AccessKeyRow, Attributes, BucketRow, BucketSetting, DirectoryRow, Error, InodeBody, InodeRow, ObjectVersion,
    QueryError, Right, Rows, UserRow, View, ViewError, codec, key,
};
use crate::queries::files::{self, MAX_PAGE, OpenedContent, OpenedFile};
use crate::rules::access::{self, AccessContext};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::key_access::{self, Decryptor};
use crate::rules::versions::lifecycle::BucketRules;
use crate::rules::versions::{self, KeyVersions};
use crate::rules::{access_keys, resolve, upload, users, xattr};

/// The metadata and content locations of an object, for a reader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenedObject {
    pub opened: OpenedFile,
    pub etag: String,
    /// Whether the content is unchanged since the etag and properties were stored.
    pub has_original_content: bool,
    /// The opaque metadata from its writer, which may be empty.
    pub properties: Vec<u8>,
    /// The raw value of the tags attribute, or empty if there are no tags.
    pub tags: Vec<u8>,
    /// The part list. It is empty unless it was requested and the object is an unchanged multipart upload.
    pub part_list: Vec<u8>,
}

/// An access key with its effective principal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedAccessKey {
    pub row: AccessKeyRow,
    /// Whether the key or its user is disabled, in which case the key must be rejected.
    pub disabled: bool,
}

/// A bucket with the attributes of its directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketSummary {
    pub name: String,
    pub created: Timestamp,
    pub attributes: Attributes,
    /// The S3 settings. They are returned only to the owner, and not in listings.
    pub settings: Vec<(BucketSetting, Vec<u8>)>,
    pub versioning: Option<Versioning>,
    /// The lifecycle rules, returned under the same conditions as `settings`.
    pub lifecycle: Vec<LifecycleRule>,
}

/// Returns the object at a key with the locations of the bytes `[offset, offset + length)`, like [`super::open`]. The
/// part list is included only with `with_parts`.
pub fn open_key(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: &str,
    key: &[u8],
    offset: u64,
    length: u64,
    with_parts: bool,
) -> Result<OpenedObject, QueryError> {
    let bucket_row = bucket::open(view, caller, bucket)?;
    let key = ObjectKey::parse(bucket, key)?;
    let Some((_, row)) = bucket::lookup(view, caller, &bucket_row, &key)? else {
        return Err(Error::NotFound { place: key.show() }.into());
    };
    open_row(view, caller, &key, &row, (offset, length), with_parts)
}

/// A version of an object, with its content unless it is a delete marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenedVersion {
    /// The version, or `None` in a bucket without versioning.
    pub version: Option<ObjectVersion>,
    pub object: Option<OpenedObject>,
}

/// Returns a version of an object as [`open_key`] does, or else the latest one.
pub fn open_version(
    view: &dyn View,
    caller: AccessContext<'_>,
    (bucket, key): (&str, &[u8]),
    version: Option<VersionId>,
    range: (u64, u64),
    with_parts: bool,
) -> Result<OpenedVersion, QueryError> {
    let bucket_row = bucket::open(view, caller, bucket)?;
    let key = ObjectKey::parse(bucket, key)?;
    let is_versioned = versions::versioning(view, bucket_row.inode)?.is_some();
    let key_versions = match is_versioned {
        true => KeyVersions::load(view, caller, &bucket_row, &key)?,
        false => KeyVersions::without_history(view, caller, &bucket_row, &key)?,
    };
    let stored_version = match version {
        Some(id) => {
            let stored_version = key_versions.find(view, id)?.ok_or_else(|| versions::not_found(&key))?;
            versions::check_access(view, caller, &stored_version, bucket_row.inode, &key)?;
            stored_version
        }
        None => {
            // If another interface has removed the current file, an older version does not take its place.
            let latest = if is_versioned || key_versions.current.is_some() { key_versions.latest(view)? } else { None };
            let latest = latest.filter(|latest| latest.history.is_none() || latest.version.is_marker);
            latest.ok_or_else(|| Error::NotFound { place: key.show() })?
        }
    };
    let object =
        stored_version.file.map(|(_, row)| open_row(view, caller, &key, &row, range, with_parts)).transpose()?;
    Ok(OpenedVersion { version: is_versioned.then_some(stored_version.version), object })
}

fn open_row(
    view: &dyn View,
    caller: AccessContext<'_>,
    key: &ObjectKey,
    row: &InodeRow,
    (offset, length): (u64, u64),
    with_parts: bool,
) -> Result<OpenedObject, QueryError> {
    caller.check(row, Right::Read, || key.show())?;
    let attributes = files::attributes(view, row)?;
    let (content, changes) = match &row.body {
        InodeBody::Directory | InodeBody::Special(_) => (OpenedContent::Inline(Vec::new()), 0),
        InodeBody::Symlink(link) => (OpenedContent::Inline(link.target.clone()), 0),
        InodeBody::File(file) => match key_access::check_customer_key(view, caller, row, || key.show()) {
            Ok(()) => (files::content(view, caller, row.inode, file, (offset, length))?, file.changes),
            // Only the metadata is requested, so inline content is omitted.
            Err(QueryError::Refused(_)) if length == 0 => {
                (OpenedContent::Blocks { blocks: Vec::new(), known_to: 0 }, file.changes)
            }
            Err(error) => return Err(error),
        },
    };
    let opened = OpenedFile { attributes, content, changes, rewrites: None };
    let etag = bucket::etag(row)?;
    let has_original_content = bucket::has_original_content(row)?;
    let mut decryptor = Decryptor::new(view, caller);
    let properties = decryptor.value(bucket::properties(view, row)?)?;
    let tags = xattr::stored(view, row, bucket::TAGS)?;
    let chunks = if with_parts && has_original_content { upload::part_list(view, row)? } else { Vec::new() };
    let part_list = chunks.into_iter().map(|chunk| decryptor.value(chunk)).collect::<Result<Vec<_>, _>>()?.concat();
    Ok(OpenedObject { opened, etag, has_original_content, properties, tags: tags.unwrap_or_default(), part_list })
}

/// Returns a bucket. Fails if it does not exist or the caller cannot reach it.
pub fn bucket(view: &dyn View, caller: AccessContext<'_>, name: &str) -> Result<BucketSummary, QueryError> {
    let row = bucket::open(view, caller, name)?;
    let (entry, _) = access::directory_entry(view, row.inode)?;
    let mut bucket = describe_bucket(view, name.to_owned(), row)?;
    if caller.owns(&entry) {
        bucket.lifecycle = BucketRules::load(view, name)?.map(|lifecycle| lifecycle.rules).unwrap_or_default();
        for setting in BucketSetting::ALL {
            bucket.settings.extend(xattr::stored(view, &entry, setting.attribute())?.map(|value| (setting, value)));
        }
    }
    Ok(bucket)
}

/// Returns at most `limit` buckets that follow `after`, sorted by name.
pub fn buckets(view: &dyn View, after: &str, limit: usize) -> Result<Vec<BucketSummary>, ViewError> {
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
                buckets.push(describe_bucket(view, key::text_of(&key)?, row)?);
            }
        }
    }
    Ok(buckets)
}

fn describe_bucket(view: &dyn View, name: String, row: BucketRow) -> Result<BucketSummary, ViewError> {
    let directory: DirectoryRow = view.require(&key::directory(row.inode))?;
    let (entry, _) = access::directory_entry(view, row.inode)?;
    let attributes = entry.attributes(Some(&directory));
    let versioning = directory.protection().versioning;
    Ok(BucketSummary {
        name,
        created: row.created,
        attributes,
        settings: Vec::new(),
        versioning,
        lifecycle: Vec::new(),
    })
}

/// Returns an access key. Requires the superuser.
pub fn access_key(view: &dyn View, caller: AccessContext<'_>, id: &str) -> Result<ResolvedAccessKey, QueryError> {
    access_keys::check_rights(caller, id)?;
    let row: Option<AccessKeyRow> = view.row(&key::access_key(id))?;
    let row = row.ok_or_else(|| Error::NotFound { place: format!("access key {id}") })?;
    Ok(resolve_user(view, row)?)
}

/// Applies the current principal and state of the key's user (invariant 3 of module `users`).
fn resolve_user(view: &dyn View, mut row: AccessKeyRow) -> Result<ResolvedAccessKey, ViewError> {
    let user: Option<UserRow> = match &row.user {
        Some(name) => Some(view.require(&key::user(name))?),
        None => None,
    };
    let disabled = row.suspended == Some(true) || user.as_ref().is_some_and(UserRow::is_disabled);
    if let Some(user) = user {
        row.principal = user.principal;
    }
    Ok(ResolvedAccessKey { row, disabled })
}

/// Returns a user. This needs no permission.
pub fn user(view: &dyn View, name: &str) -> Result<UserRow, QueryError> {
    users::require(view, name)
}

/// Returns at most `limit` users that follow `after`, sorted by name.
pub fn users(view: &dyn View, after: &str, limit: usize) -> Result<Vec<(String, UserRow)>, ViewError> {
    users::page(view, after, limit.min(MAX_PAGE))
}

/// Returns at most `limit` access keys that follow `after`, sorted by id. Requires the superuser.
pub fn access_keys(
    view: &dyn View,
    caller: AccessContext<'_>,
    after: &str,
    limit: usize,
) -> Result<Vec<(String, ResolvedAccessKey)>, QueryError> {
    access_keys::check_rights(caller, after)?;
    let rows = view.page(&key::access_keys().after(key::access_key(after)), limit.min(MAX_PAGE))?;
    let rows = rows
        .into_iter()
        .map(|(key, value)| Ok((key::text_of(&key)?, resolve_user(view, codec::decode(&key, &value)?)?)));
    Ok(rows.collect::<Result<_, ViewError>>()?)
}
