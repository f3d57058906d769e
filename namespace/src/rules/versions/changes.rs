//! Writes and deletions of objects, with and without versioning.

use std::time::Duration;

use types::versioning::{ObjectLock, Retention, Versioning};
use types::{InodeId, Timestamp, VersionId};

use crate::model::feed::{EventScope, ObjectChange};
use crate::model::{
    BucketRow, DirectoryProtection, DirectoryRow, EntryRef, Error, FileData, FileVersion, InodeBody, InodeRow,
    LockChange, ObjectOrigin, ObjectVersion, Outcome, PORTABLE_VERSIONS, QueryError, Rows, UsageChange, VersionError,
    VersionRow, ViewError, key,
};
use crate::rules::accounting::{self, EntryCountChange};
use crate::rules::bucket::{self, ObjectKey};
use crate::rules::transaction::Transaction;
use crate::rules::versions::{self, KeyVersions, StoredVersion, lock, noncurrent_slot};
use crate::rules::{names, open_for_writing, protection, trash, tree, upload, xattr};

/// Returns the versioning of a bucket. Without versioned buckets in the cluster it reads nothing.
pub(crate) fn versioning_of(txn: &Transaction<'_>, bucket: &BucketRow) -> Result<Option<Versioning>, ViewError> {
    match txn.system.versioned_buckets {
        Some(_) => versions::versioning(&txn.rows, bucket.inode),
        None => Ok(None),
    }
}

/// The version or marker that becomes the latest of its key.
#[derive(Debug, Clone, Copy)]
struct Successor {
    time: Timestamp,
    /// Whether it replaces the null version.
    is_null: bool,
}

impl Successor {
    fn new(
        txn: &Transaction<'_>,
        versioning: Versioning,
        origin: Option<ObjectOrigin>,
        key: &ObjectKey,
    ) -> Outcome<Self> {
        match origin {
            None => Ok(Self { time: txn.now, is_null: versioning == Versioning::Suspended }),
            // Replacing the null version would pass by its lock.
            Some(ObjectOrigin { is_null: true, .. }) if matches!(versioning, Versioning::Locking { .. }) => {
                let reason = "a bucket with object lock gets no null versions".to_owned();
                Err(VersionError::CannotImport { place: key.show(), reason }.into())
            }
            Some(ObjectOrigin { modified, is_null }) => Ok(Self { time: modified, is_null }),
        }
    }
}

/// Makes a new file the current version of a key. Returns that version if the bucket has versioning.
pub(crate) fn put(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    row: &mut InodeRow,
    requested: Option<ObjectLock>,
    origin: Option<ObjectOrigin>,
) -> Outcome<Option<ObjectVersion>> {
    if let Some(origin) = origin {
        versions::check_bucket_owner(&txn.rows, txn.caller, bucket.inode, &key.show())?;
        if let Some((mtime, _)) = row.times_mut() {
            *mtime = origin.modified;
        }
    }
    let versioning = versioning_of(txn, bucket)?;
    let lock = lock::of_new_version(txn.now, versioning, requested, key)?;
    let slot = bucket::slot_for_file(txn, bucket, key, (row.uid, row.gid))?;
    let Some(versioning) = versioning else {
        tree::place_in_slot(txn, &key.place(bucket), true, &slot, row)?;
        return Ok(None);
    };
    check_own(txn, bucket.inode, &slot, key)?;
    let mut key_versions = KeyVersions::load(&txn.rows, txn.caller, bucket, key)?;
    let successor = Successor::new(txn, versioning, origin, key)?;
    supersede(txn, &mut key_versions, successor, bucket, key)?;
    if versioning != Versioning::Suspended || !successor.is_null {
        let id = next_id(txn, bucket.inode)?;
        lock::set_version(txn, row, FileVersion { id, is_null: successor.is_null, lock })?;
        count_version(txn, slot.directory, 1)?;
    }
    tree::place_in_slot(txn, &key.place(bucket), true, &slot, row)?;
    Ok(Some(versions::describe(&txn.rows, row, versions::id_of(row), true)?))
}

/// Deletes the object at a key. With versioning it adds a delete marker and returns it. Otherwise the superuser can restore the
/// object for as long as `keep`.
pub(crate) fn delete_current(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    found: Option<(EntryRef, InodeRow)>,
    keep: Duration,
    origin: Option<ObjectOrigin>,
) -> Outcome<Option<ObjectVersion>> {
    if origin.is_some() {
        versions::check_bucket_owner(&txn.rows, txn.caller, bucket.inode, &key.show())?;
    }
    if let Some(versioning) = versioning_of(txn, bucket)?.filter(|_| !key.is_directory) {
        let successor = Successor::new(txn, versioning, origin, key)?;
        return add_marker(txn, bucket, key, successor);
    }
    let Some((slot, row)) = found else { return Ok(None) };
    let place = key.place(bucket);
    tree::check_remove(txn, &place, &slot, &row)?;
    if txn.rows.directory_of(&row)?.is_some_and(|directory| directory.usage.entries > 0) {
        // Delete the directory's own object, but keep the objects in it.
        bucket::set_implicit(txn, row.inode, true)?;
    } else {
        trash::soft_delete(txn, &place, &slot, row, false, keep)?;
        bucket::prune(txn, bucket.inode, slot.directory)?;
    }
    Ok(None)
}

fn add_marker(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    successor: Successor,
) -> Outcome<Option<ObjectVersion>> {
    match upload::check_put(&txn.rows, txn.caller, bucket, key) {
        // No object can be at this key, so there is nothing to hide.
        Err(QueryError::Refused(Error::IsDirectory { .. } | Error::NotDirectory { .. })) => return Ok(None),
        result => result?,
    }
    let mut key_versions = KeyVersions::load(&txn.rows, txn.caller, bucket, key)?;
    let parent = key_versions.current.as_ref().map(|(slot, _)| slot.directory);
    supersede(txn, &mut key_versions, successor, bucket, key)?;
    let id = next_id(txn, key_versions.bucket)?;
    txn.put(
        key::version(key_versions.bucket, &key_versions.key, id),
        &VersionRow::marker(successor.time, txn.caller.uid()),
    );
    if successor.is_null {
        set_null(txn, &mut key_versions, Some(id));
    }
    if let Some(parent) = parent {
        bucket::prune(txn, bucket.inode, parent)?;
    }
    let listed_id = if successor.is_null { VersionId::NULL } else { id };
    record_removal(txn, &key_versions, listed_id, EventScope::DeleteMarker);
    Ok(key_versions.latest(&txn.rows)?.map(|marker| marker.version))
}

fn record_removal(txn: &mut Transaction<'_>, versions: &KeyVersions, id: VersionId, scope: EventScope) {
    txn.record_object_change(|| ObjectChange::Version {
        bucket: versions.bucket,
        key: versions.key.clone(),
        id,
        scope,
    });
}

/// Deletes one version or marker permanently. If it was the latest, the next one becomes current.
pub(crate) fn delete_version(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    (mut key_versions, found): (KeyVersions, StoredVersion),
    bypass_governance: bool,
) -> Outcome<()> {
    versions::check_access(&txn.rows, txn.caller, &found, bucket.inode, key)?;
    lock::check_deletion(txn, bucket, key, found.version.lock, bypass_governance)?;
    let parent = key_versions.current.as_ref().map(|(slot, _)| slot.directory);
    match (&found.file, found.history) {
        (Some((slot, row)), None) => {
            check_own(txn, bucket.inode, slot, key)?;
            tree::check_remove(txn, &key.place(bucket), slot, row)?;
        }
        _ => txn.changes_versions = true,
    }
    remove(txn, &mut key_versions, &found)?;
    if found.version.is_latest {
        promote(txn, bucket, key, &mut key_versions)?;
        if let Some(parent) = parent {
            bucket::prune(txn, bucket.inode, parent)?;
        }
    }
    record_removal(txn, &key_versions, found.version.id, EventScope::Object);
    Ok(())
}

/// Empties the path of a key for a new version or marker.
fn supersede(
    txn: &mut Transaction<'_>,
    key_versions: &mut KeyVersions,
    successor: Successor,
    bucket: &BucketRow,
    key: &ObjectKey,
) -> Outcome<()> {
    if let Some((slot, row)) = &key_versions.current {
        check_own(txn, bucket.inode, slot, key)?;
        tree::check_remove(txn, &key.place(bucket), slot, row)?;
        check_closed(txn, row, key)?;
    }
    txn.changes_versions = true;
    if successor.is_null
        && let Some(null) = key_versions.find(&txn.rows, VersionId::NULL)?
    {
        remove(txn, key_versions, &null)?;
        set_null(txn, key_versions, None);
    }
    let is_null = key_versions.is_current_null();
    let Some((slot, row)) = key_versions.current.take() else { return Ok(()) };
    let (id, row) = seal(txn, key_versions.bucket, &slot, row)?;
    count_version(txn, slot.directory, -1)?;
    let history_slot = add_row(txn, key_versions, id, &row, successor.time);
    relocate(txn, &row, &slot, &history_slot)?;
    if is_null {
        set_null(txn, key_versions, Some(id));
    }
    Ok(())
}

/// Adds the row of a noncurrent version, and returns the slot for its inode.
pub(super) fn add_row(
    txn: &mut Transaction<'_>,
    key_versions: &KeyVersions,
    id: VersionId,
    file: &InodeRow,
    since: Timestamp,
) -> EntryRef {
    let slot = (txn.level() >= PORTABLE_VERSIONS).then(|| VersionId::new(file.inode.get()));
    let row = VersionRow { inode: Some(file.inode), slot, ..VersionRow::marker(since, file.uid) };
    txn.put(key::version(key_versions.bucket, &key_versions.key, id), &row);
    noncurrent_slot(key_versions.bucket, id, &row)
}

/// Moves the newest noncurrent version back to the path of its key, unless a marker hides it.
fn promote(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    key_versions: &mut KeyVersions,
) -> Outcome<()> {
    let Some(StoredVersion { file: Some((from, mut row)), history: Some((id, _)), .. }) =
        key_versions.latest(&txn.rows)?
    else {
        return Ok(());
    };
    let slot = bucket::slot_for_file(txn, bucket, key, (row.uid, row.gid))?;
    if txn.rows.entry(slot.directory, &slot.name)?.is_some() {
        return Err(Error::IsDirectory { place: key.show() }.into());
    }
    check_own(txn, bucket.inode, &slot, key)?;
    tree::check_add(txn, &key.place(bucket), &slot)?;
    let is_null = key_versions.null == Some(id);
    row.version.iter_mut().for_each(|version| version.is_null = is_null);
    if is_null {
        set_null(txn, key_versions, None);
    }
    txn.remove(key::version(key_versions.bucket, &key_versions.key, id));
    relocate(txn, &row, &from, &slot)?;
    Ok(count_version(txn, slot.directory, 1)?)
}

pub(super) fn remove(txn: &mut Transaction<'_>, key_versions: &mut KeyVersions, found: &StoredVersion) -> Outcome<()> {
    match found.history {
        Some((id, _)) => {
            txn.remove(key::version(key_versions.bucket, &key_versions.key, id));
            if key_versions.null == Some(id) {
                set_null(txn, key_versions, None);
            }
        }
        None => key_versions.current = None,
    }
    let Some((slot, row)) = &found.file else { return Ok(()) };
    if found.history.is_none() && row.version.is_some() {
        count_version(txn, slot.directory, -1)?;
    }
    let usage = names::unlink(txn, slot, row)?;
    txn.remove(key::entry(slot.directory, &slot.name));
    Ok(accounting::account(
        txn,
        slot.directory,
        change_if_listed(slot, EntryCountChange::removed(&row.body)),
        usage.negated(),
    )?)
}

/// Makes the current file of a key an immutable version, unless it is one. A file with other names is replaced by a copy that shares
/// its blocks, so that those stay writable.
pub(super) fn seal(
    txn: &mut Transaction<'_>,
    bucket: InodeId,
    slot: &EntryRef,
    row: InodeRow,
) -> Outcome<(VersionId, InodeRow)> {
    if let Some(version) = &row.version {
        return Ok((version.id, row));
    }
    let mut sealed = row.clone();
    if row.names.is_some() {
        sealed = copy(txn, &row)?;
        let change = UsageChange::between(names::unlink(txn, slot, &row)?, UsageChange::of_inode(&sealed.body));
        txn.put_link(sealed.inode, slot.directory, &slot.name);
        accounting::account(txn, slot.directory, EntryCountChange::TOUCHED, change)?;
    }
    let id = next_id(txn, bucket)?;
    sealed.version = Some(Box::new(FileVersion { id, is_null: true, lock: ObjectLock::default() }));
    txn.put_entry(slot.directory, &slot.name, &sealed);
    count_version(txn, slot.directory, 1)?;
    Ok((id, sealed))
}

pub(super) fn copy(txn: &mut Transaction<'_>, original: &InodeRow) -> Outcome<InodeRow> {
    let mut row = InodeRow { inode: txn.next_inode(), names: None, xattrs: None, ..original.clone() };
    for attribute in original.xattrs.iter().flatten() {
        let value = xattr::stored_value(&txn.rows, original, &attribute.name)?.unwrap_or_default();
        xattr::put_stored(txn, &mut row, &attribute.name, &value);
    }
    let inode = row.inode;
    if let InodeBody::File(file) = &mut row.body {
        let range = (0, file.length.get());
        let requirements = file.requirements();
        if let FileData::Blocks { extents, .. } = &mut file.data {
            let found = upload::extents_to_share(&txn.rows, original.inode, range)?;
            *extents = upload::share(txn, found, 0, inode, requirements)?;
        }
    }
    Ok(row)
}

pub(super) fn relocate(
    txn: &mut Transaction<'_>,
    row: &InodeRow,
    from: &EntryRef,
    to: &EntryRef,
) -> Result<(), ViewError> {
    txn.remove(key::entry(from.directory, &from.name));
    let usage = names::put(txn, row, from, to)?;
    accounting::account(
        txn,
        from.directory,
        change_if_listed(from, EntryCountChange::removed(&row.body)),
        usage.negated(),
    )?;
    accounting::account(txn, to.directory, change_if_listed(to, EntryCountChange::added(&row.body)), usage)
}

/// Returns `change`, or no change for a noncurrent version, which does not count as an entry of its directory.
fn change_if_listed(slot: &EntryRef, change: EntryCountChange) -> EntryCountChange {
    if key::is_noncurrent_name(&slot.name) { EntryCountChange::SAME } else { change }
}

/// Counts a current version in the directories between it and its bucket.
pub(super) fn count_version(txn: &mut Transaction<'_>, directory: InodeId, change: i64) -> Result<(), ViewError> {
    let mut current = directory;
    loop {
        let mut row: DirectoryRow = txn.rows.require(&key::directory(current))?;
        let protection = row.protection();
        if protection.versioning.is_some() {
            return Ok(());
        }
        let versions = protection.versions.saturating_add_signed(change);
        row.set_protection(DirectoryProtection { versions, ..protection });
        txn.put_directory(current, &row);
        current = row.parent;
    }
}

/// Refuses a slot inside another bucket with versioning, and otherwise lets the command change versions (invariant 4).
pub(super) fn check_own(txn: &mut Transaction<'_>, bucket: InodeId, slot: &EntryRef, key: &ObjectKey) -> Outcome<()> {
    if protection::versioned_directory(&txn.rows, slot.directory)? != Some(bucket) {
        return Err(VersionError::InNestedBucket { place: key.show() }.into());
    }
    txn.changes_versions = true;
    Ok(())
}

/// Refuses a file that is open for writing.
pub(super) fn check_closed(txn: &Transaction<'_>, row: &InodeRow, key: &ObjectKey) -> Outcome<()> {
    match open_for_writing::writing_session(&txn.rows, row)? {
        Some(holder) => Err(Error::LeaseHeld { place: key.show(), holder, soft_limit: None }.into()),
        None => Ok(()),
    }
}

pub(super) fn set_null(txn: &mut Transaction<'_>, key_versions: &mut KeyVersions, id: Option<VersionId>) {
    let row_key = key::null_version(key_versions.bucket, &key_versions.key);
    match (key_versions.null, id) {
        (_, Some(id)) => txn.put(row_key, &id),
        (Some(_), None) => txn.remove(row_key),
        (None, None) => {}
    }
    key_versions.null = id;
}

pub(super) fn next_id(txn: &mut Transaction<'_>, bucket: InodeId) -> Result<VersionId, ViewError> {
    if txn.level() < PORTABLE_VERSIONS {
        return Ok(VersionId::new(txn.next_inode().get()));
    }
    let last = txn.rows.require::<DirectoryRow>(&key::directory(bucket))?.protection().last_version;
    // The ids of lower levels are inode numbers.
    let least = last.map_or(0, |last| last.get() + 1).max(txn.system.next_inode.get());
    let id = VersionId::new(least.max(txn.stamp()));
    record_id(txn, bucket, id)?;
    Ok(id)
}

/// Makes all later ids of a bucket greater than this one.
pub(super) fn record_id(txn: &mut Transaction<'_>, bucket: InodeId, id: VersionId) -> Result<(), ViewError> {
    let mut row: DirectoryRow = txn.rows.require(&key::directory(bucket))?;
    let protection = row.protection();
    row.set_protection(DirectoryProtection { last_version: protection.last_version.max(Some(id)), ..protection });
    txn.put_directory(bucket, &row);
    Ok(())
}

/// Changes the retention or the legal hold of a version.
pub(crate) fn change_lock(
    txn: &mut Transaction<'_>,
    bucket: &BucketRow,
    key: &ObjectKey,
    (mut key_versions, found): (KeyVersions, StoredVersion),
    change: LockChange,
) -> Outcome<()> {
    let Some((slot, row)) = found.file else { return Err(VersionError::IsMarker { place: key.show() }.into()) };
    if key.is_directory {
        return Err(Error::IsDirectory { place: key.show() }.into());
    }
    let mut lock = found.version.lock;
    match change {
        LockChange::LegalHold { is_on } => lock.legal_hold = Some(is_on),
        LockChange::Retention { retention, bypass_governance } => {
            lock::check_future(txn.now, retention, key)?;
            let extends = |(old, new): (Retention, Retention)| new.mode == old.mode && new.until >= old.until;
            if !lock.retention.zip(retention).is_some_and(extends) {
                lock::check_release(txn, bucket, key, lock.retention, bypass_governance)?;
            }
            lock.retention = retention;
        }
    }
    check_own(txn, bucket.inode, &slot, key)?;
    check_closed(txn, &row, key)?;
    if row.version.is_none() {
        set_null(txn, &mut key_versions, None);
    }
    let (_, mut row) = seal(txn, key_versions.bucket, &slot, row)?;
    let version = row.version.as_deref().copied().expect("a sealed file is a version");
    lock::set_version(txn, &mut row, FileVersion { lock, ..version })?;
    txn.put_entry(slot.directory, &slot.name, &row);
    if let Some((id, history)) = found.history.filter(|_| txn.level() >= PORTABLE_VERSIONS) {
        let revision = Some(history.revision.unwrap_or(0).wrapping_add(1));
        txn.put(key::version(key_versions.bucket, &key_versions.key, id), &VersionRow { revision, ..history });
    }
    Ok(())
}
