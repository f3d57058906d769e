//! Imports object versions into a bucket during a transfer, that is, a restore or a mirror round.
//!
//! Versions are immutable, so a transfer updates a key in three steps:
//!
//! 1. *Release*: copy the current version into the history, and leave an unversioned file at its path.
//! 2. Modify that file with ordinary commands.
//! 3. *Seal*: turn the file into the new current version.
//!
//! Each step leaves a state that S3 requests and a mount could also produce. Only a purge destroys a version.
//! Releasing, sealing and purging do not change the timestamps of the bucket's directories.

use types::versioning::{ObjectLock, RetentionMode, Versioning};
use types::{InodeId, Timestamp, VersionId};

use crate::model::{
    BucketLayout, BucketRow, DirectoryRow, EntryRef, Error, FileVersion, InodeBody, InodeRow, Outcome, PathRef,
    QueryError, Rows, UsageChange, VersionError, VersionRow, View, key, path,
};
use crate::rules::access::AccessContext;
use crate::rules::accounting::{self, EntryCountChange};
use crate::rules::bucket::ObjectKey;
use crate::rules::key_end::KeyEnd;
use crate::rules::transaction::Transaction;
use crate::rules::versions::{self, KeyVersions, StoredVersion, changes, lock};
use crate::rules::{names, protection, resolve, tree};

/// The largest version id that can be imported. The ids above it are reserved, so that later ids cannot overflow.
const MAX_IMPORTED_ID: u64 = i64::MAX as u64;

/// A versioned bucket, identified by the inode of its directory, because transfers operate on directories and may move
/// them.
pub(crate) struct BucketDirectory {
    row: BucketRow,
    /// The path of the directory, for error messages.
    place: String,
    versioning: Versioning,
}

impl BucketDirectory {
    fn load(view: &dyn View, inode: InodeId) -> Outcome<Self> {
        let missing = || Error::NoSuchBucket { bucket: inode.to_string() };
        let versioning = versions::versioning(view, inode)?.ok_or_else(missing)?;
        let row = BucketRow { inode, created: Timestamp::EPOCH, layout: BucketLayout::Tree, sealing: None };
        Ok(Self { row, place: resolve::path_of(view, inode)?, versioning })
    }

    /// Loads the bucket at a directory. Fails unless it is versioned and the caller is its owner or the superuser.
    pub(crate) fn of_owner(view: &dyn View, caller: AccessContext<'_>, inode: InodeId) -> Outcome<Self> {
        let bucket = Self::load(view, inode)?;
        caller.check_ancestors(view, inode)?;
        versions::check_bucket_owner(view, caller, inode, &bucket.place)?;
        Ok(bucket)
    }

    pub(crate) const fn inode(&self) -> InodeId {
        self.row.inode
    }

    pub(crate) fn versions_of(&self, view: &dyn View, caller: AccessContext<'_>, key: &[u8]) -> Outcome<KeyVersions> {
        KeyVersions::load(view, caller, &self.row, &ObjectKey::parse(&self.place, key)?)
    }
}

/// An object key with its versions, loaded after checking that the caller may replace them.
pub(crate) struct TransferredKey {
    bucket: BucketDirectory,
    key: ObjectKey,
    versions: KeyVersions,
}

impl TransferredKey {
    pub(crate) fn open(txn: &mut Transaction<'_>, bucket: BucketDirectory, key: &[u8]) -> Outcome<Self> {
        let key = ObjectKey::parse(&bucket.place, key)?;
        if key.is_directory {
            return Err(Error::IsDirectory { place: key.show() }.into());
        }
        KeyEnd::find(&txn.rows, txn.caller, &bucket.row, &key)?.check_transfer(&txn.rows, txn.caller, &key)?;
        let mut versions = KeyVersions::load(&txn.rows, txn.caller, &bucket.row, &key)?;
        if let Some((slot, _)) = &versions.current
            && protection::versioned_directory(&txn.rows, slot.directory)? != Some(bucket.inode())
        {
            versions.current = None;
        }
        txn.changes_versions = true;
        Ok(Self { bucket, key, versions })
    }

    /// Opens the key of the file at `place`. Returns `None` if the file is not in a versioned bucket.
    pub(crate) fn of_file(txn: &mut Transaction<'_>, place: &PathRef) -> Outcome<Option<Self>> {
        let (slot, row) = resolve::find(&txn.rows, txn.caller, place)?;
        if row.body == InodeBody::Directory || key::is_noncurrent_name(&slot.name) {
            return Err(Error::NotAFile { place: path::show(place) }.into());
        }
        let Some(bucket) = protection::versioned_directory(&txn.rows, slot.directory)? else { return Ok(None) };
        let mut names = vec![slot.name];
        let mut ancestor = slot.directory;
        while ancestor != bucket {
            let directory: DirectoryRow = txn.rows.require(&key::directory(ancestor))?;
            names.push(directory.name);
            ancestor = directory.parent;
        }
        names.reverse();
        let bucket = BucketDirectory::load(&txn.rows, bucket)?;
        Self::open(txn, bucket, &names.join(&b'/')).map(Some)
    }

    /// Copies the current version into the history, and leaves its inode at the path as an unversioned file. Adds a
    /// provisional delete marker, which hides the copy if that file is removed. Does nothing if the key has no current
    /// version.
    pub(crate) fn release(&mut self, txn: &mut Transaction<'_>) -> Outcome<()> {
        let Some((slot, row)) = &mut self.versions.current else { return Ok(()) };
        let Some(version) = row.version.as_deref().copied() else { return Ok(()) };
        let history_copy = changes::copy(txn, row)?;
        row.version = None;
        txn.put_entry(slot.directory, &slot.name, row);
        changes::count_version(txn, slot.directory, -1)?;
        let history_slot = changes::add_row(txn, &self.versions, version.id, &history_copy, txn.now);
        txn.put_entry(history_slot.directory, &history_slot.name, &history_copy);
        txn.put_link(history_copy.inode, history_slot.directory, &history_slot.name);
        accounting::account_change(txn, self.versions.bucket, UsageChange::of_inode(&history_copy.body))?;
        if version.is_null {
            changes::set_null(txn, &mut self.versions, Some(version.id));
        }
        self.remove_redundant_marker(txn)?;
        let marker = VersionRow { is_provisional: Some(true), ..VersionRow::marker(txn.now, txn.caller.uid()) };
        let id = changes::next_id(txn, self.versions.bucket)?;
        txn.put(key::version(self.versions.bucket, &self.versions.key, id), &marker);
        Ok(())
    }

    /// Turns the current file into a new version, as an S3 write would, unless it is a version already or versioning is
    /// suspended.
    pub(crate) fn seal_as_new(&mut self, txn: &mut Transaction<'_>) -> Outcome<()> {
        if self.current_version().is_none() && self.bucket.versioning != Versioning::Suspended {
            let lock = lock::of_new_version(txn.now, Some(self.bucket.versioning), None, &self.key)?;
            self.set_current_version(txn, None, false, lock)?;
        }
        self.remove_redundant_marker(txn)
    }

    /// Turns the current file into a version with the id and lock of `original`, a version in the source.
    ///
    /// If that id cannot be the newest of the key, the file gets a new id if `renumbers` is set, and otherwise stays
    /// unversioned.
    pub(crate) fn seal_as(&mut self, txn: &mut Transaction<'_>, original: FileVersion, renumbers: bool) -> Outcome<()> {
        versions::check_bucket_owner(&txn.rows, txn.caller, self.versions.bucket, &self.bucket.place)?;
        self.check_id(original.id)?;
        if self.current_version().is_some_and(|current| current.id < original.id) {
            self.release(txn)?;
        }
        if let Some(current) = self.current_version() {
            return self.set_current_version(
                txn,
                Some(current.id),
                current.is_null,
                merge_locks(current.lock, original.lock, txn.now),
            );
        }
        let newest = self.versions.history(&txn.rows, 2)?.into_iter().find(|(_, row)| row.is_provisional.is_none());
        let stored_version = self
            .versions
            .find(&txn.rows, original.id)?
            .filter(|stored_version| self.matches_current_file(stored_version));
        match (newest.map(|(id, _)| id), stored_version) {
            (Some(newest), Some(stored_version)) if newest == original.id => {
                self.promote(txn, &stored_version)?;
                let lock = merge_locks(stored_version.version.lock, original.lock, txn.now);
                self.set_current_version(txn, Some(original.id), original.is_null, lock)?;
            }
            (newest, _) if newest < Some(original.id) => {
                self.set_current_version(txn, Some(original.id), original.is_null, original.lock)?;
            }
            _ if renumbers => self.set_current_version(txn, None, original.is_null, original.lock)?,
            _ => {}
        }
        self.remove_redundant_marker(txn)
    }

    /// Stores a delete marker in the history under the id of `original`. Does nothing if an object version already has
    /// that id.
    pub(crate) fn import_marker(
        &mut self,
        txn: &mut Transaction<'_>,
        original: FileVersion,
        row: VersionRow,
    ) -> Outcome<()> {
        self.check_id(original.id)?;
        if self.versions.find(&txn.rows, original.id)?.is_none_or(|stored_version| stored_version.version.is_marker) {
            txn.put(key::version(self.versions.bucket, &self.versions.key, original.id), &row);
            self.finish_import(txn, original)?;
        }
        Ok(())
    }

    /// Imports `original` as a noncurrent version, and returns its inode.
    ///
    /// If the version exists, only its metadata is updated. Otherwise the file at `content` becomes the version, and
    /// without `content` the result is `None`. Fails if a delete marker has the same id.
    pub(crate) fn import_file(
        &mut self,
        txn: &mut Transaction<'_>,
        original: FileVersion,
        since: Timestamp,
        content: Option<&PathRef>,
    ) -> Outcome<Option<InodeRow>> {
        self.check_id(original.id)?;
        let row = match (self.versions.find(&txn.rows, original.id)?, content) {
            (Some(StoredVersion { file: Some((slot, mut row)), history: Some((id, history)), version }), _) => {
                let lock = merge_locks(version.lock, original.lock, txn.now);
                let revision = history.revision.max((lock != version.lock).then(|| txn.stamp()));
                lock::set_version(txn, &mut row, FileVersion { lock, ..original })?;
                txn.put_entry(slot.directory, &slot.name, &row);
                txn.put(
                    key::version(self.versions.bucket, &self.versions.key, id),
                    &VersionRow { since, revision, ..history },
                );
                row
            }
            // The version is noncurrent in the source but still current here. A later step seals its successor.
            (Some(StoredVersion { file: Some(_), history: None, .. }), _) => {
                self.release(txn)?;
                return self.import_file(txn, original, since, content);
            }
            (Some(_), _) => return Err(self.import_error("a delete marker has its id")),
            (None, None) => return Ok(None),
            (None, Some(place)) => self.move_into_history(txn, original, since, place)?,
        };
        self.finish_import(txn, original)?;
        Ok(Some(row))
    }

    /// Deletes a noncurrent version or delete marker that no longer exists in the source. A version under an unexpired
    /// compliance retention is kept; other locks are ignored.
    pub(crate) fn purge(&mut self, txn: &mut Transaction<'_>, id: VersionId) -> Outcome<()> {
        let Some(stored_version) =
            self.versions.find(&txn.rows, id)?.filter(|stored_version| stored_version.history.is_some())
        else {
            return Ok(());
        };
        if !has_compliance_retention(stored_version.version.lock, txn.now) {
            changes::remove(txn, &mut self.versions, &stored_version)?;
        }
        self.remove_redundant_marker(txn)
    }

    /// Returns the current file.
    pub(crate) fn into_current(self) -> Option<InodeRow> {
        self.versions.current.map(|(_, row)| row)
    }

    fn current_version(&self) -> Option<FileVersion> {
        self.versions.current.as_ref()?.1.version.as_deref().copied()
    }

    /// Returns whether a stored version has the same type, length and mtime as the current file. Equal ids do not prove
    /// a match, because ids assigned below cluster level 4 can collide between unrelated buckets.
    fn matches_current_file(&self, stored_version: &StoredVersion) -> bool {
        let identity = |file: &Option<(EntryRef, InodeRow)>| {
            file.as_ref()
                .map(|(_, row)| row.attributes(None))
                .map(|attributes| (attributes.kind, attributes.length, attributes.mtime))
        };
        identity(&stored_version.file) == identity(&self.versions.current)
    }

    /// Sets the version id, null flag and lock of the current file, sealing it if necessary. If `id` is `None`, an
    /// unversioned file gets a new id. Fails if the file is missing or open for writing.
    fn set_current_version(
        &mut self,
        txn: &mut Transaction<'_>,
        id: Option<VersionId>,
        is_null: bool,
        lock: ObjectLock,
    ) -> Outcome<()> {
        let Some((slot, row)) = self.versions.current.take() else { return Err(versions::not_found(&self.key).into()) };
        changes::check_closed(txn, &row, &self.key)?;
        let (sealed_id, mut row) = changes::seal(txn, self.versions.bucket, &slot, row)?;
        let id = id.unwrap_or(sealed_id);
        lock::set_version(txn, &mut row, FileVersion { id, is_null, lock })?;
        txn.put_entry(slot.directory, &slot.name, &row);
        changes::record_id(txn, self.versions.bucket, id)?;
        if is_null {
            changes::set_null(txn, &mut self.versions, None);
        }
        self.versions.current = Some((slot, row));
        Ok(())
    }

    /// Makes a noncurrent version current again, and removes the file at the key. Giving its id to that file instead
    /// could replace content that an object lock protects.
    fn promote(&mut self, txn: &mut Transaction<'_>, stored_version: &StoredVersion) -> Outcome<()> {
        let (Some((slot, file)), Some((from, row)), Some((id, _))) =
            (self.versions.current.take(), &stored_version.file, stored_version.history)
        else {
            return Err(versions::not_found(&self.key).into());
        };
        changes::check_closed(txn, &file, &self.key)?;
        let removed_usage = names::unlink(txn, &slot, &file)?;
        txn.remove(key::entry(from.directory, &from.name));
        txn.remove(key::version(self.versions.bucket, &self.versions.key, id));
        if self.versions.null == Some(id) {
            changes::set_null(txn, &mut self.versions, None);
        }
        let moved_usage = names::put(txn, row, from, &slot)?;
        accounting::account_change(txn, from.directory, moved_usage.negated())?;
        accounting::account(
            txn,
            slot.directory,
            EntryCountChange::SAME,
            UsageChange::between(removed_usage, moved_usage),
        )?;
        changes::count_version(txn, slot.directory, 1)?;
        self.versions.current = Some((slot, row.clone()));
        Ok(())
    }

    /// Moves the unversioned file at `place` into the history as the version `original`, and returns its inode.
    fn move_into_history(
        &self,
        txn: &mut Transaction<'_>,
        original: FileVersion,
        since: Timestamp,
        place: &PathRef,
    ) -> Outcome<InodeRow> {
        let (slot, mut row) = resolve::find(&txn.rows, txn.caller, place)?;
        let is_current = self.versions.current.as_ref().is_some_and(|(current, _)| *current == slot);
        if row.body == InodeBody::Directory || row.names.is_some() || row.version.is_some() || is_current {
            return Err(self.import_error("its content must be a separate, ordinary file with one name"));
        }
        txn.caller.check_owner(&row, || path::show(place))?;
        tree::check_remove(txn, place, &slot, &row)?;
        changes::check_closed(txn, &row, &self.key)?;
        lock::set_version(txn, &mut row, original)?;
        let history_slot = changes::add_row(txn, &self.versions, original.id, &row, since);
        changes::relocate(txn, &row, &slot, &history_slot)?;
        Ok(row)
    }

    fn finish_import(&mut self, txn: &mut Transaction<'_>, original: FileVersion) -> Outcome<()> {
        changes::record_id(txn, self.versions.bucket, original.id)?;
        if original.is_null && !self.current_version().is_some_and(|current| current.is_null) {
            changes::set_null(txn, &mut self.versions, Some(original.id));
        } else if self.versions.null == Some(original.id) {
            changes::set_null(txn, &mut self.versions, None);
        }
        self.remove_redundant_marker(txn)
    }

    /// Removes the provisional delete marker, unless a noncurrent version would become the latest without it.
    fn remove_redundant_marker(&self, txn: &mut Transaction<'_>) -> Outcome<()> {
        let newest_rows = self.versions.history(&txn.rows, 2)?;
        let Some((id, _)) = newest_rows.iter().find(|(_, row)| row.is_provisional.is_some()) else { return Ok(()) };
        let hides_version = self.versions.current.is_none()
            && newest_rows[0].0 == *id
            && newest_rows.get(1).is_some_and(|(_, row)| row.inode.is_some());
        if !hides_version {
            txn.remove(key::version(self.versions.bucket, &self.versions.key, *id));
        }
        Ok(())
    }

    fn check_id(&self, id: VersionId) -> Outcome<()> {
        if (1..=MAX_IMPORTED_ID).contains(&id.get()) {
            Ok(())
        } else {
            Err(self.import_error("its id is out of range"))
        }
    }

    fn import_error(&self, reason: &str) -> QueryError {
        VersionError::CannotImport { place: self.key.show(), reason: reason.to_owned() }.into()
    }
}

/// Returns whether a lock has an unexpired compliance retention, which not even the bucket owner can remove.
fn has_compliance_retention(lock: ObjectLock, now: Timestamp) -> bool {
    lock.retention.is_some_and(|retention| retention.mode == RetentionMode::Compliance && retention.until > now)
}

/// Returns the lock for an imported version: the source's lock, except that an unexpired local compliance retention is
/// never weakened.
fn merge_locks(local: ObjectLock, source: ObjectLock, now: Timestamp) -> ObjectLock {
    let extends_retention = local
        .retention
        .zip(source.retention)
        .is_some_and(|(local, source)| source.mode == local.mode && source.until >= local.until);
    if has_compliance_retention(local, now) && !extends_retention {
        ObjectLock { retention: local.retention, ..source }
    } else {
        source
    }
}
