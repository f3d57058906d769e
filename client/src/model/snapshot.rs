//! The descriptions of snapshots, and the inode numbers of their content.

use std::time::Duration;

use types::{ByteSize, ClusterId, InodeId, SnapshotId, Timestamp};

/// The bit that marks the inode numbers of a snapshot's content and of `.snapshot` directories. A cluster never assigns such a number.
pub(crate) const SNAPSHOT_BIT: u64 = 1 << 63;
/// The additional bit of a `.snapshot` directory. The other bits are the number of its parent.
pub(crate) const LIST_BIT: u64 = 1 << 62;

/// Returns whether an inode is part of a snapshot, or is a `.snapshot` directory.
///
/// Such inodes are read-only. Their numbers differ from the numbers of the live files, and are valid only for the
/// client that returned them and its clones.
pub const fn is_in_snapshot(inode: InodeId) -> bool {
    inode.get() & SNAPSHOT_BIT != 0
}

/// Returns the directory whose snapshots an inode lists, if it is a `.snapshot` directory.
pub const fn snapshots_of(inode: InodeId) -> Option<InodeId> {
    const BITS: u64 = SNAPSHOT_BIT | LIST_BIT;
    if inode.get() & BITS == BITS { Some(InodeId::new(inode.get() & !BITS)) } else { None }
}

/// A read-only state of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// The id, which is never reused. A later snapshot has a greater one.
    pub id: SnapshotId,
    /// The name, which is unique in the directory.
    pub name: String,
    /// The inode of the live directory.
    pub directory: InodeId,
    /// The directory in the snapshot. Use it as a [`Place`](crate::Place) to read the snapshot.
    pub root: InodeId,
    /// The time at which it was taken.
    pub created: Timestamp,
    /// The uid of the user who took it.
    pub creator: u32,
    /// The interval of the schedule that took it, if one did.
    pub schedule: Option<Duration>,
    /// Whether only the superuser can delete it.
    pub is_protected: bool,
    /// The original, if a mirror took it.
    pub origin: Option<SnapshotOrigin>,
}

/// The snapshot of which a mirror has made a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotOrigin {
    /// The cluster of the original.
    pub cluster: ClusterId,
    /// The id of the original.
    pub snapshot: SnapshotId,
    /// The time at which the original was taken.
    pub created: Timestamp,
    /// The interval of the mirror, if it runs periodically.
    pub every: Option<Duration>,
}

/// A schedule of periodic snapshots of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotSchedule {
    /// The interval.
    pub every: Duration,
    /// The number of its snapshots that are retained.
    pub keep: u32,
    /// Whether only the superuser can change it and delete its snapshots.
    pub is_protected: bool,
    /// The time at which the next snapshot is due.
    pub next: Timestamp,
}

/// A directory that allows snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotDirectory {
    /// The inode of the directory.
    pub inode: InodeId,
    /// The current path of the directory.
    pub path: Vec<u8>,
    /// The maximum number of snapshots.
    pub limit: u32,
    /// The number of its snapshots.
    pub count: u32,
    /// Its schedules, by interval.
    pub schedules: Vec<SnapshotSchedule>,
    /// Its snapshots, oldest first. In a [`SnapshotSummary`], only the newest snapshot that a mirror has taken.
    pub snapshots: Vec<Snapshot>,
    /// Set while it is the target of a mirror, until a failover.
    pub standby: Option<Standby>,
}

/// The state of a directory that is the target of a mirror. Times to live and lifecycle rules in it are inactive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standby {
    /// Whether a round is unfinished. Snapshot schedules wait for its end.
    pub is_receiving: bool,
    /// Whether the mirror copies storage classes.
    pub has_classes: bool,
    /// The first snapshot id of this standby. Earlier snapshots may lack settings, classes and versions.
    pub(crate) since: SnapshotId,
}

/// The snapshots of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct SnapshotSummary {
    /// The number of all snapshots, including those whose deletion is in progress.
    pub count: u64,
    /// The size of all replicas that only snapshots hold.
    pub space: ByteSize,
    /// The directories that allow snapshots and that the user may search.
    pub directories: Vec<SnapshotDirectory>,
    /// The time of the namenode that answered.
    pub now: Timestamp,
}

/// The space of the blocks that a snapshot keeps for files that have changed since, counting all replicas.
///
/// A block that several files or directories shared counts in equal parts for each, so the figures are estimates for such blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct SnapshotSpace {
    /// The space of blocks that were removed from the live tree between this snapshot and the next one. The sum over a
    /// directory's snapshots is the space that only they hold.
    pub held: ByteSize,
    /// The space that deleting this snapshot alone would free.
    pub exclusive: ByteSize,
}
