//! Converts the messages of restores and mirrors.

use namespace::command::{
    BeginTransfer, Command, EndTransfer, ImportVersion, PathRef, PurgeVersion, ReleaseVersion, SealVersion,
    SetImplicit, SetStandby,
};
use namespace::query::{HistoryItem, HistoryPage, HistoryState};
use namespace::version::FileVersion;
use proto::{WireError, v1};
use types::{Timestamp, VersionId};

use super::attributes::{attributes, file_version};
use super::fields::{inode, invalid_field, key, place};
use crate::wire::catalog::NameCatalog;

pub(super) fn set_standby(wire: v1::SetStandby) -> Result<Command, WireError> {
    let v1::SetStandby { is_standby, has_classes, has_own_quota, .. } = wire;
    Ok(SetStandby { place: place(wire.place, "SetStandby.place")?, is_standby, has_classes, has_own_quota }.into())
}

pub(super) fn begin(wire: v1::BeginTransfer) -> Result<Command, WireError> {
    let place = PathRef { base: inode(wire.directory, "BeginTransfer.directory")?, path: Vec::new() };
    Ok(BeginTransfer { place, source_time: wire.source_time.map(Timestamp::from_nanos) }.into())
}

pub(super) fn end(wire: v1::EndTransfer) -> Result<Command, WireError> {
    Ok(EndTransfer { directory: inode(wire.directory, "EndTransfer.directory")?, is_complete: wire.is_complete }.into())
}

pub(super) fn set_implicit(wire: v1::SetImplicit) -> Result<Command, WireError> {
    Ok(SetImplicit { place: place(wire.place, "SetImplicit.place")?, is_implicit: wire.is_implicit }.into())
}

pub(super) fn release(wire: v1::ReleaseVersion) -> Result<Command, WireError> {
    Ok(ReleaseVersion { place: place(wire.place, "ReleaseVersion.place")? }.into())
}

pub(super) fn seal(wire: v1::SealVersion) -> Result<Command, WireError> {
    let original = wire.original.map(version).transpose()?;
    Ok(SealVersion { place: place(wire.place, "SealVersion.place")?, original, renumbers: wire.renumbers }.into())
}

pub(super) fn import(wire: v1::ImportVersion) -> Result<Command, WireError> {
    Ok(Command::ImportVersion(ImportVersion {
        bucket: inode(wire.bucket, "ImportVersion.bucket")?,
        key: key(wire.key, "ImportVersion.key")?,
        original: version(wire.original.ok_or(invalid_field("ImportVersion.original", "is missing"))?)?,
        since: Timestamp::from_nanos(wire.since.min(i64::MAX as u64)),
        marker_uid: wire.marker_uid,
        content: wire.content.map(|content| place(Some(content), "ImportVersion.content")).transpose()?,
    }))
}

pub(super) fn purge(wire: v1::PurgeVersion) -> Result<Command, WireError> {
    Ok(Command::PurgeVersion(PurgeVersion {
        bucket: inode(wire.bucket, "PurgeVersion.bucket")?,
        key: key(wire.key, "PurgeVersion.key")?,
        version: VersionId::new(wire.version),
    }))
}

fn version(wire: v1::FileVersion) -> Result<FileVersion, WireError> {
    let lock = wire.lock.map(TryInto::try_into).transpose()?.unwrap_or_default();
    Ok(FileVersion { id: VersionId::new(wire.id), is_null: wire.is_null, lock })
}

pub(crate) fn history(page: HistoryPage, catalog: &NameCatalog) -> v1::HistoryPage {
    let item = |HistoryItem { key, version, state }| {
        let deleted = v1::HistoryItem { key, version: Some(file_version(version)), ..Default::default() };
        match state {
            HistoryState::Deleted => deleted,
            HistoryState::Marker { since, uid } => {
                v1::HistoryItem { since: since.nanos(), marker_uid: Some(uid), ..deleted }
            }
            HistoryState::Noncurrent { since, attributes: row } => {
                v1::HistoryItem { since: since.nanos(), attributes: Some(attributes(&row, catalog)), ..deleted }
            }
        }
    };
    v1::HistoryPage { items: page.items.into_iter().map(item).collect(), resume: page.resume }
}
