//! Snapshots of directories, and the rows that keep their content.

use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{ClusterId, FeedId, InodeId, SnapshotId, Timestamp};

use crate::model::inode::InodeRow;

/// The snapshots of the whole cluster, in the system row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct SnapshotTotals {
    /// The number of snapshots, including those whose deletion is in progress.
    #[n(0)]
    pub count: u64,
    /// No snapshot has a greater id.
    #[n(1)]
    pub newest: SnapshotId,
    /// The bytes of all replicas of the blocks that only snapshots refer to.
    #[n(2)]
    pub raw_bytes: u64,
}

/// The snapshot settings of one directory.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct SnapshotSettings {
    /// The most snapshots that the directory may have.
    #[n(0)]
    pub limit: u32,
    /// The number of its snapshots, without those whose deletion is in progress.
    #[n(1)]
    pub count: u32,
    /// Sorted by interval, which is unique.
    #[n(2)]
    pub schedules: Vec<SnapshotSchedule>,
    /// The name of the newest snapshot with an origin, unless it has been deleted.
    #[n(3)]
    pub mirrored: Option<String>,
    /// Set while the directory is the target of a mirror. Needs level 4.
    #[n(4)]
    pub standby: Option<Standby>,
}

/// The state of a directory between the first round of a mirror and a failover. Times to live and lifecycle rules in it are inactive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Standby {
    /// Snapshots with a smaller id may lack what a standby gets: settings, classes and versions.
    #[n(0)]
    pub since: SnapshotId,
    /// Whether the mirror copies storage classes.
    #[n(1)]
    pub has_classes: bool,
    /// Whether a round is unfinished. Schedules wait for its end.
    #[n(2)]
    pub is_receiving: bool,
    /// Whether the round may exceed the quotas below the directory, which are copies. Only the superuser gets that.
    #[n(3)]
    pub exceeds_quotas: bool,
    /// Whether the quota of the directory itself is not a copy, and so always holds.
    #[n(4)]
    pub has_own_quota: bool,
}

impl SnapshotSettings {
    /// Returns whether the directory is in the middle of a round of a mirror.
    pub fn is_receiving(&self) -> bool {
        self.standby.is_some_and(|standby| standby.is_receiving)
    }
}

/// An order to take snapshots at regular times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct SnapshotSchedule {
    #[n(0)]
    pub every_nanos: u64,
    /// The number of its snapshots that are retained.
    #[n(1)]
    pub keep: u32,
    /// Only the superuser changes such a schedule and deletes its snapshots.
    #[n(2)]
    pub by_superuser: bool,
    /// The time at which the next snapshot is due.
    #[n(3)]
    pub next: Timestamp,
}

impl SnapshotSchedule {
    pub const fn every(&self) -> Duration {
        Duration::from_nanos(self.every_nanos)
    }
}

/// The snapshot of another directory, usually in another cluster, of which a snapshot is a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct SnapshotOrigin {
    #[n(0)]
    pub cluster: ClusterId,
    #[n(1)]
    pub snapshot: SnapshotId,
    /// The time at which the original was taken.
    #[n(2)]
    pub created: Timestamp,
    /// The interval of the mirror, if it runs periodically.
    #[n(3)]
    pub every_nanos: Option<u64>,
}

/// The description of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TreeSnapshot {
    #[n(0)]
    pub id: SnapshotId,
    #[n(1)]
    pub directory: InodeId,
    #[n(2)]
    pub name: String,
    #[n(3)]
    pub created: Timestamp,
    /// The uid of the user who took it.
    #[n(4)]
    pub creator: u32,
    /// The interval of the schedule that took it.
    #[n(5)]
    pub every_nanos: Option<u64>,
    /// Whether only the superuser may delete it.
    #[n(6)]
    pub is_protected: bool,
    #[n(7)]
    pub origin: Option<SnapshotOrigin>,
}

/// The row of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SnapshotRow {
    #[n(0)]
    pub(crate) snapshot: TreeSnapshot,
    /// The inode of the directory. Its entry belongs to the parent, which is not part of the snapshot.
    #[n(1)]
    pub(crate) top: InodeRow,
    /// Users no longer see it, and garbage collection releases its rows.
    #[n(2)]
    pub(crate) is_deleted: bool,
    /// The nearest change feed, and the number of its first event after the snapshot. Needs level 4.
    #[n(3)]
    pub(crate) feed_position: Option<(FeedId, u64)>,
}

/// For each directory, the newest of its snapshots that may contain an inode.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub(crate) struct HoldersRow {
    #[n(0)]
    pub(crate) holders: std::collections::BTreeMap<InodeId, SnapshotId>,
}

/// The value that a row had before its first change after a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct PreservedRow {
    /// `None` if the row did not exist.
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) value: Option<Vec<u8>>,
}
