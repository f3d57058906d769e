//! The changes that snapshots and versions forbid, for every interface and for the superuser.
//!
//! [`check_writes`] looks at the rows that a command has written, so no command can forget it.

use types::{InodeId, SNAPSHOT_DIRECTORY, Timestamp};

use crate::model::{
    BucketRow, DirectoryRow, EntryRow, FileData, InodeBody, InodeRow, Outcome, PathRef, Rows, SnapshotError,
    SnapshotSettings, VersionError, View, ViewError, codec, key, path,
};
use crate::rules::home::InodeLocation;
use crate::rules::resolve;
use crate::rules::transaction::Transaction;

/// The attributes of a version that S3 can change: its tags and its access control list.
const MUTABLE_XATTRS: [&[u8]; 2] = [b"user.s3.tags", b"trusted.s3.acl"];

/// Refuses a command that uses the name of the snapshot directory, changes a version, or moves one away from its key.
pub(crate) fn check_writes(txn: &Transaction<'_>) -> Outcome<()> {
    let before = txn.rows.base();
    for (key, value) in txn.rows.writes_of(b'n') {
        let directory = key::owner_of(key)?;
        if value.is_some()
            && key::name_of(key)? == SNAPSHOT_DIRECTORY.as_bytes()
            && txn.rows.directory(directory)?.is_some_and(|row| row.protection().allows_snapshots)
        {
            return Err(SnapshotError::ReservedName { place: resolve::path_of(&txn.rows, directory)? }.into());
        }
    }
    if txn.system.versioned_buckets.is_none() || txn.changes_versions {
        return Ok(());
    }
    for (key, value) in txn.rows.writes_of(b'n') {
        let Some(EntryRow::Inode(old)) = before.row(key)? else { continue };
        let new: Option<EntryRow> = value.map(|value| codec::decode(key, value)).transpose()?;
        if old.version.is_some() && !matches!(new, Some(EntryRow::Inode(new)) if is_same_version(&old, &new)) {
            return Err(immutable(before, old.inode)?.into());
        }
    }
    for (key, _) in txn.rows.writes_of(b'x') {
        let inode = key::owner_of(key)?;
        let is_mutable = MUTABLE_XATTRS.contains(&key::name_of(key)?);
        if !is_mutable
            && matches!(InodeLocation::find(before, inode)?, Some((InodeLocation::Entry(_), row)) if row.version.is_some())
        {
            return Err(immutable(before, inode)?.into());
        }
    }
    for (key, value) in txn.rows.writes_of(b'd') {
        let Some(old) = before.row::<DirectoryRow>(key)?.filter(|row| row.protection().versions > 0) else { continue };
        let new: Option<DirectoryRow> = value.map(|value| codec::decode(key, value)).transpose()?;
        if new.is_none_or(|new| (new.parent, new.name) != (old.parent, old.name)) {
            return Err(VersionError::HasVersions { place: resolve::path_of(before, key::owner_of(key)?)? }.into());
        }
    }
    Ok(())
}

/// Refuses to open a version for writing.
pub(crate) fn check_writable(row: &InodeRow, place: &PathRef) -> Outcome<()> {
    match row.version {
        Some(_) => Err(VersionError::Immutable { place: path::show(place) }.into()),
        None => Ok(()),
    }
}

fn immutable(view: &dyn View, inode: InodeId) -> Result<VersionError, ViewError> {
    let path = resolve::path_to(view, inode)?.filter(|path| !path.contains(&0));
    let place = path.map_or_else(|| inode.to_string(), |path| String::from_utf8_lossy(&path).into_owned());
    Ok(VersionError::Immutable { place })
}

/// Returns whether two rows differ only in rights, tags, access times, the layout of extents, the storage class, or by more replicas.
fn is_same_version(old: &InodeRow, new: &InodeRow) -> bool {
    let replication = |row: &InodeRow| row.require_file().map_or(0, |file| file.replication);
    let essence = |row: &InodeRow| {
        let mut row = InodeRow { mode: 0, acl: None, atime: Timestamp::EPOCH, withheld: None, ..row.clone() };
        row.set_ctime(Timestamp::EPOCH);
        row.xattrs.get_or_insert_default().retain(|xattr| !MUTABLE_XATTRS.contains(&xattr.name.as_slice()));
        if let InodeBody::File(file) = &mut row.body {
            (file.replication, file.holes, file.class) = (0, None, None);
            if let FileData::Blocks { extents, .. } = &mut file.data {
                *extents = 0;
            }
        }
        row
    };
    replication(new) >= replication(old) && essence(old) == essence(new)
}

/// Refuses to remove a directory that has snapshots or versioning, or contains such a directory. The error names one of
/// them.
pub(crate) fn check_removal(view: &dyn View, place: &PathRef, top: InodeId) -> Outcome<()> {
    if view.directory(top)?.is_none_or(|row| row.protection().guarded == 0) {
        return Ok(());
    }
    let place = path::show(place);
    for (key, value) in view.page(&key::all_snapshot_settings(), usize::MAX)? {
        let directory = key::owner_of(&key)?;
        let settings: SnapshotSettings = codec::decode(&key, &value)?;
        if settings.count > 0 && resolve::is_within(view, directory, top)? {
            return Err(SnapshotError::HasSnapshots { place, directory: resolve::path_of(view, directory)? }.into());
        }
    }
    for (key, value) in view.page(&key::buckets(), usize::MAX)? {
        let bucket: BucketRow = codec::decode(&key, &value)?;
        if view.directory(bucket.inode)?.is_some_and(|row| row.protection().versioning.is_some())
            && resolve::is_within(view, bucket.inode, top)?
        {
            return Err(VersionError::HasVersionedBucket { place, bucket: key::text_of(&key)? }.into());
        }
    }
    Err(VersionError::HasVersions { place }.into())
}

/// Returns the nearest directory with versioning at or above a directory.
pub(crate) fn versioned_directory(view: &dyn View, directory: InodeId) -> Result<Option<InodeId>, ViewError> {
    let mut at = directory;
    while let Some(row) = view.directory(at)? {
        if row.protection().versioning.is_some() {
            return Ok(Some(at));
        }
        at = row.parent;
    }
    Ok(None)
}
