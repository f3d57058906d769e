//! Snapshots of directories: read-only states that are taken in constant time.
//!
//! The ordinary rows describe the present. Before a command changes a row that a snapshot may need, `preserve` stores the old value.
//! `past` reads through these values, and `release` frees them after a deletion. This module takes and deletes snapshots.
//!
//! 1. A snapshot never changes, and it contains no inode with a number above its id.
//! 2. Every preserved row has a row in the index of its snapshot, and blocks count the preserved extents in them.
//! 3. A directory with snapshots stays in the tree.
//! 4. The deletion of the last snapshot leaves no preserved row.

pub(crate) mod holders;
pub(crate) mod past;
pub(crate) mod preserve;
pub(crate) mod release;
pub(crate) mod schedule;
pub(crate) mod view;

use types::{InodeId, Name, SNAPSHOT_DIRECTORY, SnapshotId};

use crate::model::key::KeyRange;
use crate::model::limits::MAX_SNAPSHOTS;
use crate::model::{
    GarbageRow, InodeBody, InodeRow, Outcome, PathRef, Rows, SnapshotError, SnapshotOrigin, SnapshotRow,
    SnapshotSchedule, SnapshotSettings, TreeSnapshot, View, ViewError, codec, key, path,
};
use crate::rules::access::AccessContext;
use crate::rules::transaction::Transaction;
use crate::rules::{accounting, feeds, garbage, resolve};

/// A directory that allows snapshots.
pub(crate) struct SnapshotDirectory {
    pub(crate) row: InodeRow,
    pub(crate) settings: SnapshotSettings,
    /// The directory as error messages show it.
    pub(crate) place: String,
}

/// The reason for a new snapshot.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SnapshotCause {
    Request(Option<SnapshotOrigin>),
    Schedule(SnapshotSchedule),
}

/// Returns the directory at a place.
pub(crate) fn find_directory(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Outcome<InodeRow> {
    let (_, row) = resolve::find(view, caller, place)?;
    if row.body != InodeBody::Directory {
        return Err(resolve::not_a_directory(place, resolve::count(place)?, &row).into());
    }
    Ok(row)
}

impl SnapshotDirectory {
    /// Finds a directory whose snapshots the caller manages: its own, or any for the superuser.
    pub(crate) fn of_owner(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Outcome<Self> {
        let row = find_directory(view, caller, place)?;
        let place = path::show(place);
        let Some(settings) = view.row(&key::snapshot_settings(row.inode))? else {
            return Err(SnapshotError::NotAllowed { place }.into());
        };
        caller.check_owner(&row, || place.clone())?;
        Ok(Self { row, settings, place })
    }

    pub(crate) fn save(&self, txn: &mut Transaction<'_>) {
        txn.put(key::snapshot_settings(self.row.inode), &self.settings);
    }

    /// Returns a snapshot that the caller may delete or rename.
    pub(crate) fn changeable(&self, view: &dyn View, caller: AccessContext<'_>, name: &str) -> Outcome<SnapshotRow> {
        let Some(row) = named(view, self.row.inode, name)? else {
            return Err(SnapshotError::NotFound { place: self.place.clone(), name: name.to_owned() }.into());
        };
        if row.snapshot.is_protected {
            caller.check_superuser(|| format!("the scheduled snapshot {name} of {}", self.place))?;
        }
        Ok(row)
    }

    fn check_new_name(&self, view: &dyn View, name: &str) -> Outcome<()> {
        check_name(name)?;
        match id_of(view, self.row.inode, name)? {
            Some(_) => Err(SnapshotError::Exists { place: self.place.clone(), name: name.to_owned() }.into()),
            None => Ok(()),
        }
    }

    pub(crate) fn create(
        &mut self,
        txn: &mut Transaction<'_>,
        name: &str,
        cause: SnapshotCause,
    ) -> Outcome<TreeSnapshot> {
        let directory = self.row.inode;
        let place = self.place.clone();
        self.check_new_name(&txn.rows, name)?;
        if self.settings.count >= self.settings.limit {
            return Err(SnapshotError::LimitReached { place, limit: self.settings.limit }.into());
        }
        let (origin, schedule) = match cause {
            SnapshotCause::Request(origin) => (origin, None),
            SnapshotCause::Schedule(schedule) => (None, Some(schedule)),
        };
        let id = SnapshotId::new(txn.next_inode().get());
        let snapshot = TreeSnapshot {
            id,
            directory,
            name: name.to_owned(),
            created: txn.now,
            creator: txn.caller.uid(),
            every_nanos: schedule.map(|schedule| schedule.every_nanos),
            is_protected: schedule.is_some_and(|schedule| schedule.by_superuser),
            origin,
        };
        let feed_position = feeds::covering(&txn.rows, directory)?.first().map(|feed| (feed.row.id, feed.row.next));
        let row = SnapshotRow { snapshot: snapshot.clone(), top: self.row.clone(), is_deleted: false, feed_position };
        txn.put(key::snapshot(directory, id), &row);
        txn.put(key::snapshot_name(directory, name), &id);
        holders::record(txn, directory, &[(directory, id)].into())?;
        if origin.is_some() {
            self.settings.mirrored = Some(name.to_owned());
        }
        let totals = txn.system.snapshots.get_or_insert_default();
        (totals.count, totals.newest) = (totals.count + 1, id);
        self.set_count(txn, self.settings.count + 1)?;
        Ok(snapshot)
    }

    pub(crate) fn rename(&mut self, txn: &mut Transaction<'_>, mut row: SnapshotRow, name: &str) -> Outcome<()> {
        let directory = self.row.inode;
        let id = row.snapshot.id;
        self.check_new_name(&txn.rows, name)?;
        txn.remove(key::snapshot_name(directory, &row.snapshot.name));
        txn.put(key::snapshot_name(directory, name), &id);
        if self.settings.mirrored.as_ref() == Some(&row.snapshot.name) {
            self.settings.mirrored = Some(name.to_owned());
            self.save(txn);
        }
        (row.snapshot.name, row.snapshot.every_nanos) = (name.to_owned(), None);
        txn.put(key::snapshot(directory, id), &row);
        Ok(())
    }

    /// Hides a snapshot and leaves its rows to garbage collection.
    pub(crate) fn delete(&mut self, txn: &mut Transaction<'_>, row: SnapshotRow) -> Result<(), ViewError> {
        let directory = self.row.inode;
        let id = row.snapshot.id;
        txn.remove(key::snapshot_name(directory, &row.snapshot.name));
        // Without its recovery point, the directory is no longer the target of a mirror.
        if self.settings.mirrored.take_if(|name| *name == row.snapshot.name).is_some() {
            self.settings.standby = None;
        }
        txn.put(key::snapshot(directory, id), &SnapshotRow { is_deleted: true, ..row });
        let garbage = GarbageRow { snapshot_of: Some(directory), ..GarbageRow::DIRECTORY };
        garbage::add_garbage(txn, InodeId::new(id.get()), garbage);
        self.set_count(txn, self.settings.count - 1)
    }

    fn set_count(&mut self, txn: &mut Transaction<'_>, count: u32) -> Result<(), ViewError> {
        let change = i64::from(count > 0) - i64::from(self.settings.count > 0);
        self.settings.count = count;
        self.save(txn);
        accounting::account_guarded(txn, self.row.inode, change)
    }
}

/// Splits a path of the form `DIR/.snapshot/NAME/REST` into the snapshot and a place that is relative to its directory.
pub(crate) fn split_path(view: &dyn View, place: &PathRef) -> Outcome<Option<(SnapshotId, PathRef)>> {
    let path = resolve::parse(place)?;
    let names: Vec<&[u8]> = path.names().iter().map(Name::as_bytes).collect();
    for (at, pair) in names.windows(2).enumerate().filter(|(_, pair)| pair[0] == SNAPSHOT_DIRECTORY.as_bytes()) {
        let above = PathRef { base: place.base, path: names[..at].join(&b'/') };
        let directory = find_directory(view, AccessContext::SYSTEM, &above)?.inode;
        if let Some(id) = id_of(view, directory, &String::from_utf8_lossy(pair[1]))? {
            return Ok(Some((id, PathRef { base: directory, path: names[at + 2..].join(&b'/') })));
        }
    }
    Ok(None)
}

fn check_name(name: &str) -> Result<(), SnapshotError> {
    if Name::new(name.as_bytes()).is_ok() && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(SnapshotError::InvalidName { name: name.chars().take(types::MAX_NAME).collect() })
}

pub(crate) fn id_of(view: &dyn View, directory: InodeId, name: &str) -> Result<Option<SnapshotId>, ViewError> {
    view.row(&key::snapshot_name(directory, name))
}

/// Returns the snapshot of a name.
pub(crate) fn named(view: &dyn View, directory: InodeId, name: &str) -> Result<Option<SnapshotRow>, ViewError> {
    id_of(view, directory, name)?.map(|id| view.require(&key::snapshot(directory, id))).transpose()
}

/// Returns a snapshot that has not been deleted.
pub(crate) fn require(view: &dyn View, directory: InodeId, id: SnapshotId) -> Outcome<SnapshotRow> {
    let row: Option<SnapshotRow> = view.row(&key::snapshot(directory, id))?;
    Ok(row.filter(|row| !row.is_deleted).ok_or(SnapshotError::Deleted)?)
}

/// Returns the snapshots of a directory that have not been deleted, oldest first.
pub(crate) fn all(view: &dyn View, directory: InodeId) -> Result<Vec<SnapshotRow>, ViewError> {
    let mut range = key::snapshots(directory);
    let mut found = Vec::new();
    loop {
        let page = view.page(&range, MAX_SNAPSHOTS as usize)?;
        for (key, value) in &page {
            found.extend(Some(codec::decode(key, value)?).filter(|row: &SnapshotRow| !row.is_deleted));
        }
        match page.last() {
            Some((last, _)) if page.len() == MAX_SNAPSHOTS as usize => range = range.after(last.clone()),
            _ => return Ok(found),
        }
    }
}

/// Returns the newest snapshot of a directory that is older than `bound` and has not been deleted.
pub(crate) fn newest_before(
    view: &dyn View,
    directory: InodeId,
    bound: SnapshotId,
) -> Result<Option<SnapshotRow>, ViewError> {
    let mut range = KeyRange { to: key::snapshot(directory, bound), ..key::snapshots(directory) };
    while let Some((key, value)) = view.last(&range.from, &range.to)? {
        let row: SnapshotRow = codec::decode(&key, &value)?;
        if !row.is_deleted {
            return Ok(Some(row));
        }
        range.to = key;
    }
    Ok(None)
}
