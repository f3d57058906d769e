//! Converts the messages of object versions, object lock and lifecycle rules.

use namespace::command::{Command, DeleteVersion, SetLifecycle, SetObjectLock, SetVersioning};
use namespace::version::{LockChange, ObjectVersion, VersionItem, VersionPage};
use proto::{WireError, v1};
use types::{Code, VersionId, lifecycle};

use super::fields::{condition, invalid_field, key, label};
use super::{RequestRefusal, trash};
use crate::settings::NamenodeSettings;
use crate::wire::catalog::NameCatalog;

pub(super) fn set_versioning(wire: v1::SetVersioning) -> Result<Command, WireError> {
    let versioning = wire.versioning.ok_or(invalid_field("SetVersioning.versioning", "is missing"))?.try_into()?;
    Ok(SetVersioning { bucket: label(wire.bucket, "SetVersioning.bucket")?, versioning }.into())
}

pub(super) fn set_lifecycle(wire: v1::SetLifecycle) -> Result<Command, RequestRefusal> {
    let rules = lifecycle::decode(&wire.rules)
        .map_err(|error| RequestRefusal { class: Code::InvalidArgument.into(), message: error.to_string() })?;
    Ok(SetLifecycle { bucket: label(wire.bucket, "SetLifecycle.bucket")?, rules }.into())
}

pub(super) fn set_lock(wire: v1::SetObjectLock) -> Result<Command, WireError> {
    use v1::set_object_lock::{Change, RetentionChange};
    let change = match wire.change.ok_or(invalid_field("SetObjectLock.change", "is missing"))? {
        Change::LegalHold(is_on) => LockChange::LegalHold { is_on },
        Change::Retention(RetentionChange { retention, bypass_governance }) => {
            LockChange::Retention { retention: retention.map(TryInto::try_into).transpose()?, bypass_governance }
        }
    };
    let bucket = label(wire.bucket, "SetObjectLock.bucket")?;
    let key = key(wire.key, "SetObjectLock.key")?;
    Ok(SetObjectLock { bucket, key, version: wire.version.map(VersionId::new), change }.into())
}

pub(super) fn delete(wire: v1::DeleteVersion, settings: &NamenodeSettings) -> Result<Command, WireError> {
    Ok(Command::DeleteVersion(DeleteVersion {
        bucket: label(wire.bucket, "DeleteVersion.bucket")?,
        key: key(wire.key, "DeleteVersion.key")?,
        version: VersionId::new(wire.version),
        condition: wire.condition.map(condition).transpose()?,
        bypass_governance: wire.bypass_governance,
        keep_nanos: trash::nanos(settings.removal.delete_grace),
    }))
}

pub(crate) fn version(version: ObjectVersion) -> v1::ObjectVersion {
    let ObjectVersion { id, is_marker, is_latest, lock, modified, uid } = version;
    v1::ObjectVersion {
        id: id.get(),
        is_marker,
        is_latest,
        lock: Some(lock.into()),
        modified: modified.signed_nanos(),
        uid,
    }
}

pub(crate) fn page(page: VersionPage, catalog: &NameCatalog) -> v1::VersionPage {
    let item = |item| match item {
        VersionItem::Prefix(key) => v1::VersionItem { key, ..Default::default() },
        VersionItem::Version { key, version: found, length, etag, class } => v1::VersionItem {
            key,
            version: Some(v1::ObjectVersion { lock: None, ..version(found) }),
            length: length.get(),
            etag,
            storage_class: catalog.class(class),
        },
    };
    let (resume, resume_version) = page.resume.unzip();
    let resume_version = resume_version.flatten().map(VersionId::get);
    v1::VersionPage { items: page.items.into_iter().map(item).collect(), resume, resume_version }
}
