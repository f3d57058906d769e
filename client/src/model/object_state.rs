//! The role of an inode for the object API, which restores and mirrors copy.

use proto::v1;
use types::VersionId;
use types::versioning::ObjectLock;

use crate::model::error::Fault;

/// The part of an inode that makes it a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileVersion {
    /// The version id, which is also set for the null version.
    pub(crate) id: VersionId,
    pub(crate) is_null: bool,
    pub(crate) lock: ObjectLock,
}

/// The object-related state of an inode. Namenodes before 0.4.0 do not report it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ObjectState {
    pub(crate) version: Option<FileVersion>,
    /// Whether a directory exists only for the keys in it.
    pub(crate) is_implicit: bool,
    /// Whether a directory is a bucket with versioning.
    pub(crate) is_versioned: bool,
    /// Whether the subtree of a directory contains current versions of an enclosing bucket.
    pub(crate) has_versions: bool,
}

impl FileVersion {
    pub(crate) fn from_wire(wire: v1::FileVersion) -> Result<Self, Fault> {
        let lock = wire.lock.map(ObjectLock::try_from).transpose()?.unwrap_or_default();
        Ok(Self { id: VersionId::new(wire.id), is_null: wire.is_null, lock })
    }

    pub(crate) fn to_wire(self) -> v1::FileVersion {
        v1::FileVersion { id: self.id.get(), is_null: self.is_null, lock: Some(self.lock.into()) }
    }
}

impl ObjectState {
    pub(crate) fn from_wire(wire: v1::ObjectState) -> Result<Self, Fault> {
        let v1::ObjectState { version, is_implicit, is_versioned, has_versions } = wire;
        Ok(Self { version: version.map(FileVersion::from_wire).transpose()?, is_implicit, is_versioned, has_versions })
    }
}
