//! The rows of change feeds (`docs/formats/feeds.md`).

use std::time::Duration;

use minicbor::{Decode, Encode};
use types::acl::Acl;
use types::feed::{EventCause, EventKind};
use types::{ByteSize, ClusterLevel, FeedId, InodeId, SubscriptionId, Timestamp, VersionId};

use crate::model::inode::{InodeKind, InodeRow};

/// The level from which events distinguish complete files from open ones, and subscriptions keep the state of their delivery.
pub(crate) const COMPLETE_EVENTS: ClusterLevel = ClusterLevel::new(5);

/// The settings and the extent of a change feed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct FeedRow {
    #[n(0)]
    pub id: FeedId,
    /// The number of the oldest stored event. It equals `next` if there is none.
    #[n(1)]
    pub first: u64,
    #[n(2)]
    pub next: u64,
    /// The size of the keys and values of the stored events.
    #[n(3)]
    pub bytes: u64,
    #[n(4)]
    pub max_age_nanos: u64,
    #[n(5)]
    pub max_bytes: ByteSize,
    /// The user who has enabled the feed, or `None` for the superuser.
    #[n(6)]
    pub creator: Option<u32>,
    /// Present, and `true`, if the feed exists only for subscriptions. No other reader finds it.
    #[n(7)]
    pub is_private: Option<bool>,
    /// A number that the stamp of the next event exceeds. From level 5 on.
    #[n(8)]
    pub stamp: Option<u64>,
}

impl FeedRow {
    pub(crate) const fn max_age(&self) -> Duration {
        Duration::from_nanos(self.max_age_nanos)
    }
}

/// One change, as one feed stores it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct EventRow {
    #[n(0)]
    pub(crate) time: Timestamp,
    /// The uid of the requester; 0 for the cluster itself.
    #[n(1)]
    pub(crate) actor: u32,
    #[n(2)]
    pub(crate) cause: EventCause,
    #[n(3)]
    pub(crate) kind: EventKind,
    /// A set of [`ChangedAttribute`](types::feed::ChangedAttribute).
    #[n(4)]
    pub(crate) changed: u32,
    /// Whether another inode was at `to`.
    #[n(5)]
    pub(crate) replaces: bool,
    #[n(6)]
    pub(crate) subject: EventSubject,
    /// The place of the entry after the change. It is absent for a removal, and for a move out of the feed.
    #[n(7)]
    pub(crate) to: Option<EventPlace>,
    /// The place that the entry has left, if it is in the feed.
    #[n(8)]
    pub(crate) from: Option<EventPlace>,
    /// Absent if the event changes both the tree and the objects of a bucket.
    #[n(9)]
    pub(crate) scope: Option<EventScope>,
    /// The sequencer of its notifications: about the time in microseconds, and greater than all earlier ones. From level 5 on.
    #[n(10)]
    pub(crate) stamp: Option<u64>,
    /// Present if the permissions of a directory with entries have changed. From level 5 on.
    #[n(11)]
    pub(crate) rights: Option<Box<RightsChange>>,
    /// Present if the event stands for existing objects instead of a change. It then has no place. From level 5 on.
    #[n(12)]
    pub(crate) replay: Option<Box<ReplayScope>>,
}

impl EventRow {
    /// Returns an event without a place.
    pub(crate) const fn new(
        (time, actor): (Timestamp, u32),
        cause: EventCause,
        kind: EventKind,
        subject: EventSubject,
    ) -> Self {
        Self {
            time,
            actor,
            cause,
            kind,
            changed: 0,
            replaces: false,
            subject,
            to: None,
            from: None,
            scope: None,
            stamp: None,
            rights: None,
            replay: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct RightsChange {
    #[n(0)]
    pub(crate) before: DirectoryRights,
    #[n(1)]
    pub(crate) after: DirectoryRights,
}

impl RightsChange {
    pub(crate) fn between(before: DirectoryRights, after: DirectoryRights) -> Option<Box<Self>> {
        (before != after).then(|| Box::new(Self { before, after }))
    }
}

/// The objects that one subscription receives again.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct ReplayScope {
    #[n(0)]
    pub(crate) subscription: SubscriptionId,
    /// The beginning of their keys.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) prefix: Vec<u8>,
    /// Whether each object gets a record, even if the target does not expand trees.
    #[n(2)]
    pub(crate) is_expanded: bool,
}

/// The only view of a bucket in which an event is a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub(crate) enum EventScope {
    /// The tree: the entry is an implicit directory, or follows a change of the versions of its key.
    #[n(0)]
    Tree,
    /// The objects: a version was deleted, or a directory has become explicit or implicit.
    #[n(1)]
    Object,
    /// The objects: a delete marker was added.
    #[n(2)]
    DeleteMarker,
}

/// A change of objects that cannot be derived from directory entries.
#[derive(Debug)]
pub(crate) enum ObjectChange {
    /// A version was deleted, or a delete marker was added.
    Version { bucket: InodeId, key: Vec<u8>, id: VersionId, scope: EventScope },
    /// A directory has become explicit or implicit.
    Folder(InodeId),
}

/// The attributes of an inode after a change, or before its removal.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct EventSubject {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub kind: InodeKind,
    #[n(2)]
    pub mode: u32,
    #[n(3)]
    pub uid: u32,
    #[n(4)]
    pub gid: u32,
    #[n(5)]
    pub length: ByteSize,
    #[n(6)]
    pub mtime: Timestamp,
    #[n(7)]
    pub replication: u8,
    /// Whether a `written` event follows when the last writer ends. Below level 5, only a lease counts.
    #[n(8)]
    pub is_writing: bool,
    /// Whether the inode is a directory with entries.
    #[n(9)]
    pub is_tree: bool,
    #[n(10)]
    pub etag: Option<String>,
    #[n(11)]
    pub version: Option<VersionId>,
    /// The target of a symbolic link.
    #[n(12)]
    #[cbor(with = "minicbor::bytes")]
    pub target: Option<Vec<u8>>,
}

/// A path in a feed, with the permissions that protected it at the time of the event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct EventPlace {
    /// The names below the directory of the feed, each preceded by a slash.
    #[n(0)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) path: Vec<u8>,
    #[n(1)]
    pub(crate) restrictions: Vec<PathRestriction>,
}

/// The permissions of a directory on a path that not every user may list.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct PathRestriction {
    /// The length of the directory's own path in the feed, or `None` for a directory above the feed.
    #[n(0)]
    pub(crate) position: Option<usize>,
    #[n(1)]
    pub(crate) rights: DirectoryRights,
}

/// The fields of a directory that decide access. The default admits only the superuser.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct DirectoryRights {
    #[n(0)]
    pub(crate) uid: u32,
    #[n(1)]
    pub(crate) gid: u32,
    #[n(2)]
    pub(crate) mode: u32,
    #[n(3)]
    pub(crate) acl: Option<Box<Acl>>,
}

impl DirectoryRights {
    pub(crate) fn of(row: &InodeRow) -> Self {
        Self { uid: row.uid, gid: row.gid, mode: row.mode, acl: row.acl.clone() }
    }
}
