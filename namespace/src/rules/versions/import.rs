//! The changes by which a restore or a mirror replaces the versions of a key.
//!
//! A transfer *releases* a current version, changes the ordinary file that remains, and *seals* the result. Each step leaves a state
//! that S3 and a mount could also produce, and only a purge destroys a version. None of them changes the times of a bucket's directories.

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

/// An imported id leaves room for the ids that follow it.
const MAX_ID: u64 = i64::MAX as u64;

/// A bucket with versioning, found by its directory. Transfers know directories, and may move them.
pub(crate) struct BucketDirectory {
    row: BucketRow,
    /// The directory as error messages show it.
    place: String,
    versioning: Versioning,
}

impl BucketDirectory {
    fn load(view: &impl View, inode: InodeId) -> Outcome<Self> {
        let missing = || Error::NoSuchBucket { bucket: inode.to_string() };
        let versioning = versions::versioning(view, inode)?.ok_or_else(missing)?;
        let row = BucketRow { inode, created: Timestamp::EPOCH, layout: BucketLayout::Tree, sealing: None };
        Ok(Self { row, place: resolve::path_of(view, inode)?, versioning })
    }

    /// Finds a bucket for its owner or the superuser.
    pub(crate) fn of_owner(view: &impl View, caller: AccessContext<'_>, inode: InodeId) -> Outcome<Self> {
        let bucket = Self::load(view, inode)?;
        caller.check_ancestors(view, inode)?;
        versions::check_bucket_owner(view, caller, inode, &bucket.place)?;
        Ok(bucket)
    }

    pub(crate) const fn inode(&self) -> InodeId {
        self.row.inode
    }

    pub(crate) fn versions_of(&self, view: &impl View, caller: AccessContext<'_>, key: &[u8]) -> Outcome<KeyVersions> {
        KeyVersions::load(view, caller, &self.row, &ObjectKey::parse(&self.place, key)?)
    }
}

/// A key that the caller may replace.
pub(crate) struct TransferredKey {
    bucket: BucketDirectory,
    key: ObjectKey,
    all: KeyVersions,
}

impl TransferredKey {
    pub(crate) fn open<V: View>(txn: &mut Transaction<'_, V>, bucket: BucketDirectory, key: &[u8]) -> Outcome<Self> {
        let key = ObjectKey::parse(&bucket.place, key)?;
        if key.is_directory {
            return Err(Error::IsDirectory { place: key.show() }.into());
        }
        KeyEnd::find(&txn.rows, txn.caller, &bucket.row, &key)?.check_transfer(&txn.rows, txn.caller, &key)?;
        let mut all = KeyVersions::load(&txn.rows, txn.caller, &bucket.row, &key)?;
        if let Some((slot, _)) = &all.current
            && protection::versioned_directory(&txn.rows, slot.directory)? != Some(bucket.inode())
        {
            all.current = None;
        }
        txn.changes_versions = true;
        Ok(Self { bucket, key, all })
    }

    /// Finds the key of a file. Returns `None` if it does not lie in a bucket with versioning.
    pub(crate) fn of_file<V: View>(txn: &mut Transaction<'_, V>, place: &PathRef) -> Outcome<Option<Self>> {
        let (slot, row) = resolve::find(&txn.rows, txn.caller, place)?;
        if row.body == InodeBody::Directory || key::is_noncurrent_name(&slot.name) {
            return Err(Error::NotAFile { place: path::show(place) }.into());
        }
        let Some(bucket) = protection::versioned_directory(&txn.rows, slot.directory)? else { return Ok(None) };
        let mut names = vec![slot.name];
        let mut at = slot.directory;
        while at != bucket {
            let directory: DirectoryRow = txn.rows.require(&key::directory(at))?;
            names.push(directory.name);
            at = directory.parent;
        }
        names.reverse();
        let bucket = BucketDirectory::load(&txn.rows, bucket)?;
        Self::open(txn, bucket, &names.join(&b'/')).map(Some)
    }

    /// Moves the current version into the history, under a provisional marker. Its inode stays at the path as an ordinary file.
    pub(crate) fn release<V: View>(&mut self, txn: &mut Transaction<'_, V>) -> Outcome<()> {
        let Some((slot, row)) = &mut self.all.current else { return Ok(()) };
        let Some(version) = row.version.as_deref().copied() else { return Ok(()) };
        let kept = changes::copy(txn, row)?;
        row.version = None;
        txn.put_entry(slot.directory, &slot.name, row);
        changes::count_version(txn, slot.directory, -1)?;
        let history_slot = changes::add_row(txn, &self.all, version.id, &kept, txn.now);
        txn.put_entry(history_slot.directory, &history_slot.name, &kept);
        txn.put_link(kept.inode, history_slot.directory, &history_slot.name);
        accounting::account_change(txn, self.all.bucket, UsageChange::of_inode(&kept.body))?;
        if version.is_null {
            changes::set_null(txn, &mut self.all, Some(version.id));
        }
        self.drop_needless_marker(txn)?;
        let marker = VersionRow { is_provisional: Some(true), ..VersionRow::marker(txn.now, txn.caller.uid()) };
        let id = changes::next_id(txn, self.all.bucket)?;
        txn.put(key::version(self.all.bucket, &self.all.key, id), &marker);
        Ok(())
    }

    /// Makes the current file a new version, as a write through S3 would.
    pub(crate) fn seal_as_new<V: View>(&mut self, txn: &mut Transaction<'_, V>) -> Outcome<()> {
        if self.current_version().is_none() && self.bucket.versioning != Versioning::Suspended {
            let lock = lock::of_new_version(txn.now, Some(self.bucket.versioning), None, &self.key)?;
            self.stamp(txn, None, false, lock)?;
        }
        self.drop_needless_marker(txn)
    }

    /// Makes the current file the copy of a version. If the key has newer versions, the copy gets a new id, or stays an ordinary file.
    pub(crate) fn seal_as<V: View>(
        &mut self,
        txn: &mut Transaction<'_, V>,
        original: FileVersion,
        renumbers: bool,
    ) -> Outcome<()> {
        versions::check_bucket_owner(&txn.rows, txn.caller, self.all.bucket, &self.bucket.place)?;
        self.check_id(original.id)?;
        if self.current_version().is_some_and(|current| current.id < original.id) {
            self.release(txn)?;
        }
        if let Some(current) = self.current_version() {
            return self.stamp(
                txn,
                Some(current.id),
                current.is_null,
                merge_locks(current.lock, original.lock, txn.now),
            );
        }
        let newest = self.all.history(&txn.rows, 2)?.into_iter().find(|(_, row)| row.is_provisional.is_none());
        let known = self.all.find(&txn.rows, original.id)?.filter(|known| self.is_like_current(known));
        match (newest.map(|(id, _)| id), known) {
            (Some(newest), Some(known)) if newest == original.id => {
                self.promote(txn, &known)?;
                let lock = merge_locks(known.version.lock, original.lock, txn.now);
                self.stamp(txn, Some(original.id), original.is_null, lock)?;
            }
            (newest, _) if newest < Some(original.id) => {
                self.stamp(txn, Some(original.id), original.is_null, original.lock)?;
            }
            _ if renumbers => self.stamp(txn, None, original.is_null, original.lock)?,
            _ => {}
        }
        self.drop_needless_marker(txn)
    }

    /// Adds a delete marker to the history, unless the key has its id.
    pub(crate) fn import_marker<V: View>(
        &mut self,
        txn: &mut Transaction<'_, V>,
        original: FileVersion,
        row: VersionRow,
    ) -> Outcome<()> {
        self.check_id(original.id)?;
        if self.all.find(&txn.rows, original.id)?.is_none_or(|known| known.version.is_marker) {
            txn.put(key::version(self.all.bucket, &self.all.key, original.id), &row);
            self.finish_import(txn, original)?;
        }
        Ok(())
    }

    /// Updates a noncurrent version, or makes `content` that version if the key lacks it. Returns the version, if the key has it then.
    pub(crate) fn import_file<V: View>(
        &mut self,
        txn: &mut Transaction<'_, V>,
        original: FileVersion,
        since: Timestamp,
        content: Option<&PathRef>,
    ) -> Outcome<Option<InodeRow>> {
        self.check_id(original.id)?;
        let row = match (self.all.find(&txn.rows, original.id)?, content) {
            (Some(StoredVersion { file: Some((slot, mut row)), history: Some((id, history)), version }), _) => {
                let lock = merge_locks(version.lock, original.lock, txn.now);
                let revision = history.revision.max((lock != version.lock).then(|| txn.now.nanos()));
                row.version = Some(Box::new(FileVersion { lock, ..original }));
                txn.put_entry(slot.directory, &slot.name, &row);
                txn.put(key::version(self.all.bucket, &self.all.key, id), &VersionRow { since, revision, ..history });
                row
            }
            // The version is current here, because the source has a newer one that a later step seals.
            (Some(StoredVersion { file: Some(_), history: None, .. }), _) => {
                self.release(txn)?;
                return self.import_file(txn, original, since, content);
            }
            (Some(_), _) => return Err(self.refusal("a delete marker has its id")),
            (None, None) => return Ok(None),
            (None, Some(place)) => self.adopt(txn, original, since, place)?,
        };
        self.finish_import(txn, original)?;
        Ok(Some(row))
    }

    /// Deletes a noncurrent version or a marker that the source has deleted. Only a retention in compliance mode keeps it.
    pub(crate) fn purge<V: View>(&mut self, txn: &mut Transaction<'_, V>, id: VersionId) -> Outcome<()> {
        let Some(found) = self.all.find(&txn.rows, id)?.filter(|found| found.history.is_some()) else { return Ok(()) };
        if !is_binding(found.version.lock, txn.now) {
            changes::remove(txn, &mut self.all, &found)?;
        }
        self.drop_needless_marker(txn)
    }

    /// Returns the current file.
    pub(crate) fn into_current(self) -> Option<InodeRow> {
        self.all.current.map(|(_, row)| row)
    }

    fn current_version(&self) -> Option<FileVersion> {
        self.all.current.as_ref()?.1.version.as_deref().copied()
    }

    /// Returns whether a noncurrent version is a copy of the current file. Unrelated buckets can have equal ids from below level 4.
    fn is_like_current(&self, known: &StoredVersion) -> bool {
        let identity = |file: &Option<(EntryRef, InodeRow)>| {
            file.as_ref().map(|(_, row)| row.attributes(None)).map(|found| (found.kind, found.length, found.mtime))
        };
        identity(&known.file) == identity(&self.all.current)
    }

    /// Makes the current file a version, or changes the lock of the current version. Without an id, it gets a new one.
    fn stamp<V: View>(
        &mut self,
        txn: &mut Transaction<'_, V>,
        id: Option<VersionId>,
        is_null: bool,
        lock: ObjectLock,
    ) -> Outcome<()> {
        let Some((slot, row)) = self.all.current.take() else { return Err(versions::not_found(&self.key).into()) };
        changes::check_closed(txn, &row, &self.key)?;
        let (own_id, mut row) = changes::seal(txn, self.all.bucket, &slot, row)?;
        let id = id.unwrap_or(own_id);
        row.version = Some(Box::new(FileVersion { id, is_null, lock }));
        txn.put_entry(slot.directory, &slot.name, &row);
        changes::record_id(txn, self.all.bucket, id)?;
        if is_null {
            changes::set_null(txn, &mut self.all, None);
        }
        self.all.current = Some((slot, row));
        Ok(())
    }

    /// Replaces the current file by a noncurrent version. The file does not take over the id, because a lock protects the content.
    fn promote<V: View>(&mut self, txn: &mut Transaction<'_, V>, known: &StoredVersion) -> Outcome<()> {
        let (Some((slot, file)), Some((from, row)), Some((id, _))) =
            (self.all.current.take(), &known.file, known.history)
        else {
            return Err(versions::not_found(&self.key).into());
        };
        changes::check_closed(txn, &file, &self.key)?;
        let dropped = names::unlink(txn, &slot, &file)?;
        txn.remove(key::entry(from.directory, &from.name));
        txn.remove(key::version(self.all.bucket, &self.all.key, id));
        if self.all.null == Some(id) {
            changes::set_null(txn, &mut self.all, None);
        }
        let moved = names::put(txn, row, from, &slot)?;
        accounting::account_change(txn, from.directory, moved.negated())?;
        accounting::account(txn, slot.directory, EntryCountChange::SAME, UsageChange::between(dropped, moved))?;
        changes::count_version(txn, slot.directory, 1)?;
        self.all.current = Some((slot, row.clone()));
        Ok(())
    }

    /// Moves an ordinary file into the history.
    fn adopt<V: View>(
        &self,
        txn: &mut Transaction<'_, V>,
        original: FileVersion,
        since: Timestamp,
        place: &PathRef,
    ) -> Outcome<InodeRow> {
        let (slot, mut row) = resolve::find(&txn.rows, txn.caller, place)?;
        let is_current = self.all.current.as_ref().is_some_and(|(current, _)| *current == slot);
        if row.body == InodeBody::Directory || row.names.is_some() || row.version.is_some() || is_current {
            return Err(self.refusal("its content must be a separate, ordinary file with one name"));
        }
        txn.caller.check_owner(&row, || path::show(place))?;
        tree::check_remove(txn, place, &slot, &row)?;
        changes::check_closed(txn, &row, &self.key)?;
        row.version = Some(Box::new(original));
        let history_slot = changes::add_row(txn, &self.all, original.id, &row, since);
        changes::relocate(txn, &row, &slot, &history_slot)?;
        Ok(row)
    }

    fn finish_import<V: View>(&mut self, txn: &mut Transaction<'_, V>, original: FileVersion) -> Outcome<()> {
        changes::record_id(txn, self.all.bucket, original.id)?;
        if original.is_null && !self.current_version().is_some_and(|current| current.is_null) {
            changes::set_null(txn, &mut self.all, Some(original.id));
        } else if self.all.null == Some(original.id) {
            changes::set_null(txn, &mut self.all, None);
        }
        self.drop_needless_marker(txn)
    }

    /// Removes a provisional marker, unless it is the only thing that hides a version.
    fn drop_needless_marker<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<()> {
        let newest = self.all.history(&txn.rows, 2)?;
        let Some((id, _)) = newest.iter().find(|(_, row)| row.is_provisional.is_some()) else { return Ok(()) };
        let hides_version = self.all.current.is_none()
            && newest[0].0 == *id
            && newest.get(1).is_some_and(|(_, row)| row.inode.is_some());
        if !hides_version {
            txn.remove(key::version(self.all.bucket, &self.all.key, *id));
        }
        Ok(())
    }

    fn check_id(&self, id: VersionId) -> Outcome<()> {
        if (1..=MAX_ID).contains(&id.get()) { Ok(()) } else { Err(self.refusal("its id is out of range")) }
    }

    fn refusal(&self, reason: &str) -> QueryError {
        VersionError::CannotImport { place: self.key.show(), reason: reason.to_owned() }.into()
    }
}

/// Returns whether not even the owner of the bucket can lift a lock.
fn is_binding(lock: ObjectLock, now: Timestamp) -> bool {
    lock.retention.is_some_and(|retention| retention.mode == RetentionMode::Compliance && retention.until > now)
}

/// Returns the lock of the original, with the own retention if that is binding and the original would weaken it.
fn merge_locks(own: ObjectLock, original: ObjectLock, now: Timestamp) -> ObjectLock {
    let extends =
        own.retention.zip(original.retention).is_some_and(|(own, new)| new.mode == own.mode && new.until >= own.until);
    if is_binding(own, now) && !extends { ObjectLock { retention: own.retention, ..original } } else { original }
}
