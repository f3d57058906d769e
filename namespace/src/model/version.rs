//! Versions of objects.

use minicbor::{Decode, Encode};
use types::lifecycle::LifecycleRule;
use types::versioning::{ObjectLock, Retention};
use types::{InodeId, Timestamp, VersionId};

/// The part of an inode that makes it an immutable version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct FileVersion {
    #[n(0)]
    pub(crate) id: VersionId,
    /// Whether it is the null version while it is current. For noncurrent versions the key has a row of its own.
    #[n(1)]
    pub(crate) is_null: bool,
    #[n(2)]
    pub(crate) lock: ObjectLock,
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
