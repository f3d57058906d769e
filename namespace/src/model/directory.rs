//! Directory rows, and the links from inodes back to their entries.

use std::time::Duration;

use minicbor::{Decode, Encode};
use types::versioning::Versioning;
use types::{InodeId, Timestamp, VersionId};

use crate::model::directory_policy::DirectoryPolicy;
use crate::model::usage::{Quota, Usage};

/// The position, times, usage and settings of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct DirectoryRow {
    /// The parent, or [`InodeId::NONE`] for the root and for the top of a removed subtree.
    #[n(0)]
    pub(crate) parent: InodeId,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) name: Vec<u8>,
    #[n(2)]
    pub(crate) mtime: Timestamp,
    #[n(3)]
    pub(crate) ctime: Timestamp,
    #[n(4)]
    pub(crate) usage: Usage,
    #[n(5)]
    pub(crate) quota: Option<Quota>,
    /// Whether the directory exists only because the key of an object needs it (see module `bucket`).
    #[n(6)]
    #[cbor(default)]
    pub(crate) implicit: bool,
    /// The number of direct subdirectories, or `None` in rows that predate the field.
    #[n(7)]
    pub(crate) subdirectories: Option<u64>,
    /// The time after which unchanged files below the directory are removed (module `ttl`).
    #[n(8)]
    pub(crate) ttl_nanos: Option<u64>,
    /// The policy for new files below the directory. `None` instead of an empty policy.
    #[n(9)]
    pub(crate) policy: Option<DirectoryPolicy>,
    /// The restrictions from snapshots and versions. `None` instead of the default. Needs level 3.
    #[n(10)]
    pub(crate) protection: Option<DirectoryProtection>,
    /// Present, and `true`, if the directory has a change feed. Needs level 4.
    #[n(11)]
    pub(crate) has_feed: Option<bool>,
}

/// The snapshots and versions that restrict changes to a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct DirectoryProtection {
    /// Whether the directory has [`SnapshotSettings`](crate::model::SnapshotSettings).
    #[n(0)]
    pub(crate) allows_snapshots: bool,
    /// The number of directories with snapshots plus the number with versioning, at or below this one.
    #[n(1)]
    pub(crate) guarded: u64,
    /// The number of current versions below that belong to a bucket above.
    #[n(2)]
    pub(crate) versions: u64,
    /// The versioning state, which is set only on the directory of a bucket.
    #[n(3)]
    pub(crate) versioning: Option<Versioning>,
    /// The greatest id that the bucket has assigned or imported since level 4.
    #[n(4)]
    pub(crate) last_version: Option<VersionId>,
}

impl DirectoryRow {
    pub(crate) fn protection(&self) -> DirectoryProtection {
        self.protection.unwrap_or_default()
    }

    pub(crate) fn set_protection(&mut self, protection: DirectoryProtection) {
        self.protection = (protection != DirectoryProtection::default()).then_some(protection);
    }

    pub(crate) fn ttl(&self) -> Option<Duration> {
        self.ttl_nanos.map(Duration::from_nanos)
    }
}

/// The link from an inode back to its directory entry.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct LinkRow {
    #[n(0)]
    pub(crate) parent: InodeId,
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) name: Vec<u8>,
}
