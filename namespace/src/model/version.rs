//! Versions of objects.

use minicbor::{Decode, Encode};
use types::lifecycle::LifecycleRule;
use types::versioning::{ObjectLock, Retention};
use types::{ClusterLevel, InodeId, Timestamp, VersionId};

/// The level from which ids follow the clock, snapshots preserve the history of keys, and versions can be imported.
pub(crate) const PORTABLE_VERSIONS: ClusterLevel = ClusterLevel::new(4);

/// The part of an inode that makes it an immutable version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct FileVersion {
    #[n(0)]
    pub id: VersionId,
    /// Whether it is the null version while it is current. For noncurrent versions the key has a row of its own.
    #[n(1)]
    pub is_null: bool,
    #[n(2)]
    pub lock: ObjectLock,
}

/// A noncurrent version or a delete marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct VersionRow {
    /// `None` for a delete marker.
    #[n(0)]
    pub(crate) inode: Option<InodeId>,
    /// The time at which the version became noncurrent, or at which the marker was created.
    #[n(1)]
    pub(crate) since: Timestamp,
    /// The owner of the version, or the creator of the marker.
    #[n(2)]
    pub(crate) uid: u32,
    /// The number in the name of the version's entry, if it is not the id. Imported ids need not be unique in a bucket.
    #[n(3)]
    pub(crate) slot: Option<VersionId>,
    /// Counts the changes of the lock, so that they appear in a difference.
    #[n(4)]
    pub(crate) revision: Option<u64>,
    /// Present, and `true`, for a marker that a transfer has added. It is removed when the key no longer needs it.
    #[n(5)]
    pub(crate) is_provisional: Option<bool>,
}

impl VersionRow {
    pub(crate) const fn marker(since: Timestamp, uid: u32) -> Self {
        Self { inode: None, since, uid, slot: None, revision: None, is_provisional: None }
    }
}

/// The role of an inode for the object API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ObjectState {
    /// Set if the inode is a version.
    pub version: Option<FileVersion>,
    /// Whether a directory exists only for the keys in it.
    pub is_implicit: bool,
    /// Whether a directory is a bucket with versioning.
    pub is_versioned: bool,
    /// Whether current versions of a bucket above lie below a directory.
    pub has_versions: bool,
}

/// A version of an object as clients see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ObjectVersion {
    #[n(0)]
    pub id: VersionId,
    #[n(1)]
    pub is_marker: bool,
    #[n(2)]
    pub is_latest: bool,
    #[n(3)]
    pub lock: ObjectLock,
    /// The time of the last modification, or of the creation of a marker.
    #[n(4)]
    pub modified: Timestamp,
    #[n(5)]
    pub uid: u32,
}

/// A change to the lock of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum LockChange {
    #[n(0)]
    Retention {
        /// `None` removes the retention.
        #[n(0)]
        retention: Option<Retention>,
        #[n(1)]
        bypass_governance: bool,
    },
    #[n(1)]
    LegalHold {
        #[n(0)]
        is_on: bool,
    },
}

/// The lifecycle rules of a bucket.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct LifecycleRow {
    /// The directory of the bucket. A later bucket of the same name has another one, and does not inherit the rules.
    #[n(0)]
    pub(crate) directory: InodeId,
    #[n(1)]
    pub(crate) rules: Vec<LifecycleRule>,
}

/// A version, an upload, or the storage class of a version that a lifecycle rule has expired.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ExpiredObject {
    #[n(0)]
    Version {
        #[n(0)]
        #[cbor(with = "minicbor::bytes")]
        key: Vec<u8>,
        #[n(1)]
        version: VersionId,
    },
    #[n(1)]
    Upload {
        #[n(0)]
        #[cbor(with = "minicbor::bytes")]
        key: Vec<u8>,
        #[n(1)]
        id: InodeId,
    },
    /// One step of a transition to another class, which covers the extents from `offset` on.
    #[n(2)]
    Class {
        #[n(0)]
        #[cbor(with = "minicbor::bytes")]
        key: Vec<u8>,
        #[n(1)]
        version: VersionId,
        #[n(2)]
        offset: u64,
    },
}
