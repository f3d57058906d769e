//! Converts the messages of snapshots.

use namespace::command::{AllowSnapshots, Command, CreateSnapshot, DeleteSnapshot, RenameSnapshot, ScheduleSnapshots};
use namespace::query::{ChangedEntry, DifferencePage, DirectorySnapshots, EntryChange, RenamedEntry};
use namespace::snapshot::{SnapshotOrigin, SnapshotSchedule, Standby, TreeSnapshot};
use proto::{WireError, v1};
use types::{InodeId, SnapshotId, Timestamp};

use super::attributes::attributes;
use super::fields::{inode, invalid_field, place};
use crate::MAX_LABEL;
use crate::wire::catalog::NameCatalog;

pub(super) fn allow(wire: v1::AllowSnapshots) -> Result<Command, WireError> {
    Ok(AllowSnapshots { place: place(wire.place, "AllowSnapshots.place")?, limit: wire.limit }.into())
}

pub(super) fn create(wire: v1::CreateSnapshot) -> Result<Command, WireError> {
    let name = name(wire.name);
    let origin = wire.origin.map(origin).transpose()?;
    Ok(CreateSnapshot { place: place(wire.place, "CreateSnapshot.place")?, name, origin }.into())
}

pub(super) fn delete(wire: v1::DeleteSnapshot) -> Result<Command, WireError> {
    Ok(DeleteSnapshot { place: place(wire.place, "DeleteSnapshot.place")?, name: name(wire.name) }.into())
}

pub(super) fn rename(wire: v1::RenameSnapshot) -> Result<Command, WireError> {
    Ok(RenameSnapshot { place: place(wire.place, "RenameSnapshot.place")?, from: name(wire.from), to: name(wire.to) }
        .into())
}

pub(super) fn schedule(wire: v1::ScheduleSnapshots) -> Result<Command, WireError> {
    let every_nanos = wire.every;
    let keep = wire.keep;
    Ok(ScheduleSnapshots { place: place(wire.place, "ScheduleSnapshots.place")?, every_nanos, keep }.into())
}

/// Truncates an oversized name. The result still exceeds the limit, so the state machine reports the naming rule.
pub(crate) fn name(mut name: String) -> String {
    name.truncate(name.floor_char_boundary(2 * MAX_LABEL));
    name
}

fn origin(wire: v1::SnapshotOrigin) -> Result<SnapshotOrigin, WireError> {
    Ok(SnapshotOrigin {
        cluster: proto::cluster_id(&wire.cluster, "SnapshotOrigin.cluster")?,
        snapshot: SnapshotId::new(wire.snapshot),
        created: Timestamp::from_nanos(wire.created),
        every_nanos: wire.every,
    })
}

pub(crate) fn reference(wire: Option<v1::SnapshotRef>) -> Result<(InodeId, SnapshotId), WireError> {
    let wire = wire.ok_or(invalid_field("SnapshotRef", "is missing"))?;
    Ok((inode(wire.directory, "SnapshotRef.directory")?, SnapshotId::new(wire.snapshot)))
}

pub(super) fn snapshot(snapshot: TreeSnapshot) -> v1::TreeSnapshot {
    let origin = |origin: SnapshotOrigin| v1::SnapshotOrigin {
        cluster: origin.cluster.as_bytes().to_vec(),
        snapshot: origin.snapshot.get(),
        created: origin.created.nanos(),
        every: origin.every_nanos,
    };
    v1::TreeSnapshot {
        id: snapshot.id.get(),
        directory: snapshot.directory.get(),
        name: snapshot.name,
        created: snapshot.created.nanos(),
        creator: snapshot.creator,
        every: snapshot.every_nanos,
        protected: snapshot.is_protected,
        origin: snapshot.origin.map(origin),
    }
}

pub(crate) fn directory(found: DirectorySnapshots, catalog: &NameCatalog) -> v1::SnapshotDirectory {
    let schedule = |SnapshotSchedule { every_nanos: every, keep, by_superuser, next }| v1::SnapshotSchedule {
        every,
        keep,
        by_superuser,
        next: next.nanos(),
    };
    v1::SnapshotDirectory {
        attributes: Some(attributes(&found.attributes, catalog)),
        path: found.path,
        limit: found.settings.limit,
        count: found.settings.count,
        standby: found.settings.standby.map(|Standby { since, has_classes, is_receiving, .. }| v1::Standby {
            since: since.get(),
            has_classes,
            is_receiving,
        }),
        schedules: found.settings.schedules.into_iter().map(schedule).collect(),
        snapshots: found.snapshots.into_iter().map(snapshot).collect(),
    }
}

pub(crate) fn difference(page: DifferencePage, catalog: &NameCatalog) -> v1::Difference {
    let renamed = |RenamedEntry { path, is_listed, is_modified }| v1::RenamedEntry { path, is_listed, is_modified };
    let entry = |entry: ChangedEntry| v1::ChangedEntry {
        path: entry.path,
        attributes: Some(attributes(&entry.attributes, catalog)),
        renamed: entry.renamed.map(renamed),
    };
    let change = |EntryChange { directory, before, after }| v1::EntryChange {
        directory: directory.get(),
        before: before.map(entry),
        after: after.map(entry),
    };
    v1::Difference { changes: page.changes.into_iter().map(change).collect(), resume: page.resume }
}
