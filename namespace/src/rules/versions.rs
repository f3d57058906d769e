//! The versions of the objects in a bucket with versioning.
//!
//! 1. The current version of a key is the file at its path. A file that another interface wrote is the null version.
//! 2. A noncurrent version is an entry of the bucket's directory under a name that no path reaches, so it counts in quotas.
//!    It has a row under its key, as delete markers do. Newer versions have greater ids.
//!    From level 4 on, ids follow the clock, so that the ids of two clusters neither collide nor sort wrongly.
//! 3. A key has at most one null version. An older one shows its id while a file of another interface is current.
//! 4. A version belongs to the nearest directory with versioning above it, and only that bucket changes it.

pub(crate) mod changes;
pub(crate) mod import;
pub(crate) mod lifecycle;
pub(crate) mod listing;
pub(crate) mod lock;
pub(crate) mod sealing;
mod transition;

use types::versioning::{ObjectLock, Versioning};
use types::{InodeId, VersionId};

use crate::model::{
    BucketRow, EntryRef, InodeRow, ObjectVersion, Outcome, Rows, VersionError, VersionRow, View, ViewError, codec, key,
};
use crate::rules::access::{self, AccessContext};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::key_end::KeyEnd;

/// Returns the versioning state of a bucket, if it was ever configured.
pub(crate) fn versioning(view: &dyn View, bucket: InodeId) -> Result<Option<Versioning>, ViewError> {
    Ok(view.directory(bucket)?.and_then(|row| row.protection().versioning))
}

/// One version of a key, and the rows that store it.
#[derive(Debug, Clone)]
pub(crate) struct StoredVersion {
    pub(crate) version: ObjectVersion,
    /// The entry and inode, unless it is a delete marker.
    pub(crate) file: Option<(EntryRef, InodeRow)>,
    /// The id and the row under the key, unless it is the current file.
    pub(crate) history: Option<(VersionId, VersionRow)>,
}

/// The versions of one key.
pub(crate) struct KeyVersions {
    pub(crate) bucket: InodeId,
    pub(crate) key: Vec<u8>,
    pub(crate) current: Option<(EntryRef, InodeRow)>,
    /// The id of the noncurrent version or marker that was stored as the null version.
    pub(crate) null: Option<VersionId>,
}

impl KeyVersions {
    pub(crate) fn load(
        view: &dyn View,
        caller: AccessContext<'_>,
        bucket: &BucketRow,
        key: &ObjectKey,
    ) -> Outcome<Self> {
        let all = Self::without_history(view, caller, bucket, key)?;
        Ok(Self { null: view.row(&key::null_version(bucket.inode, &all.key))?, ..all })
    }

    /// Loads a key of a bucket that has never had versioning.
    pub(crate) fn without_history(
        view: &dyn View,
        caller: AccessContext<'_>,
        bucket: &BucketRow,
        key: &ObjectKey,
    ) -> Outcome<Self> {
        let current = bucket::lookup(view, caller, bucket, key)?;
        Ok(Self { bucket: bucket.inode, key: key.to_bytes(), current, null: None })
    }

    pub(crate) fn is_current_null(&self) -> bool {
        self.current.as_ref().is_some_and(|(_, row)| id_of(row) == VersionId::NULL)
    }

    /// Returns the current file, or else the newest row.
    pub(crate) fn latest(&self, view: &dyn View) -> Result<Option<StoredVersion>, ViewError> {
        match &self.current {
            Some((slot, row)) => {
                let version = describe(view, row, id_of(row), true)?;
                Ok(Some(StoredVersion { version, file: Some((slot.clone(), row.clone())), history: None }))
            }
            None => self.history(view, 1)?.pop().map(|(id, row)| self.stored(view, id, row, true)).transpose(),
        }
    }

    pub(crate) fn find(&self, view: &dyn View, id: VersionId) -> Result<Option<StoredVersion>, ViewError> {
        let own_id = |row: &InodeRow| row.version.as_ref().map(|version| version.id);
        if self.current.as_ref().is_some_and(|(_, row)| id_of(row) == id || own_id(row) == Some(id)) {
            return self.latest(view);
        }
        let Some(id) = (if id == VersionId::NULL { self.null } else { Some(id) }) else { return Ok(None) };
        let Some(row) = view.row(&key::version(self.bucket, &self.key, id))? else { return Ok(None) };
        let is_latest = self.current.is_none() && self.history(view, 1)?.first().is_some_and(|newest| newest.0 == id);
        self.stored(view, id, row, is_latest).map(Some)
    }

    /// Returns the newest noncurrent versions and markers.
    pub(crate) fn history(&self, view: &dyn View, limit: usize) -> Result<Vec<(VersionId, VersionRow)>, ViewError> {
        let page = view.page(&key::versions(self.bucket, &self.key), limit)?;
        page.iter().filter_map(|(key, value)| history_row(key, value).transpose()).collect()
    }

    fn stored(
        &self,
        view: &dyn View,
        id: VersionId,
        row: VersionRow,
        is_latest: bool,
    ) -> Result<StoredVersion, ViewError> {
        let listed_id = if self.null == Some(id) && !self.is_current_null() { VersionId::NULL } else { id };
        from_history(view, self.bucket, (id, row), listed_id, is_latest)
    }
}

/// Decodes a version row. Returns `None` for the row that names the null version.
fn history_row(key: &[u8], value: &[u8]) -> Result<Option<(VersionId, VersionRow)>, ViewError> {
    key::version_of(key)?.1.map(|id| Ok((id, codec::decode(key, value)?))).transpose()
}

fn from_history(
    view: &dyn View,
    bucket: InodeId,
    (id, history): (VersionId, VersionRow),
    listed_id: VersionId,
    is_latest: bool,
) -> Result<StoredVersion, ViewError> {
    if history.inode.is_none() {
        let lock = ObjectLock::default();
        let modified = history.since;
        let uid = history.uid;
        let version = ObjectVersion { id: listed_id, is_marker: true, is_latest, lock, modified, uid };
        return Ok(StoredVersion { version, file: None, history: Some((id, history)) });
    }
    let slot = noncurrent_slot(bucket, id, &history);
    let row: InodeRow = view.require(&key::entry(slot.directory, &slot.name))?;
    let version = describe(view, &row, listed_id, is_latest)?;
    Ok(StoredVersion { version, file: Some((slot, row)), history: Some((id, history)) })
}

pub(crate) fn noncurrent_slot(bucket: InodeId, id: VersionId, row: &VersionRow) -> EntryRef {
    EntryRef { directory: bucket, name: key::noncurrent_name(row.slot.unwrap_or(id)) }
}

/// Returns the id that clients see for a current file.
fn id_of(row: &InodeRow) -> VersionId {
    row.version.as_ref().filter(|version| !version.is_null).map_or(VersionId::NULL, |version| version.id)
}

fn describe(view: &dyn View, row: &InodeRow, id: VersionId, is_latest: bool) -> Result<ObjectVersion, ViewError> {
    let lock = row.version.as_ref().map(|version| version.lock).unwrap_or_default();
    let modified = row.attributes(view.directory_of(row)?.as_ref()).mtime;
    Ok(ObjectVersion { id, is_marker: false, is_latest, lock, modified, uid: row.uid })
}

/// Checks that the caller is the owner of a bucket or the superuser.
pub(crate) fn check_bucket_owner(
    view: &dyn View,
    caller: AccessContext<'_>,
    bucket: InodeId,
    name: &str,
) -> Outcome<()> {
    let (directory, _) = access::directory_entry(view, bucket)?;
    Ok(caller.check_owner(&directory, || format!("bucket {name}"))?)
}

/// Restricts a noncurrent version to its owner and the bucket's owner, since the directories that protected it may be
/// gone.
pub(crate) fn check_access(
    view: &dyn View,
    caller: AccessContext<'_>,
    found: &StoredVersion,
    bucket: InodeId,
    key: &ObjectKey,
) -> Outcome<()> {
    match found.history {
        Some((_, row)) if caller.uid() != row.uid => check_bucket_owner(view, caller, bucket, key.bucket()),
        Some(_) | None => Ok(()),
    }
}

/// Refuses the permanent deletion of a version unless the caller owns it or the bucket, and may also delete its key.
pub(crate) fn check_purge(
    view: &dyn View,
    caller: AccessContext<'_>,
    found: &StoredVersion,
    bucket: &BucketRow,
    key: &ObjectKey,
) -> Outcome<()> {
    if caller.uid() != found.version.uid {
        check_bucket_owner(view, caller, bucket.inode, key.bucket())?;
    }
    KeyEnd::find(view, caller, bucket, key)?.check_change(view, caller, key)
}

pub(crate) fn not_found(key: &ObjectKey) -> VersionError {
    VersionError::NotFound { place: key.show() }
}
