//! Change feeds and their events.

use std::time::Duration;

use proto::v1;
use types::feed::{ChangedAttribute, EventCause, EventKind, FeedCursor};
use types::{ByteSize, InodeId, Path, Timestamp, VersionId};

use crate::model::attributes::Kind;
use crate::model::error::{Fault, protocol_fault};
use crate::model::wire;

/// The limits beyond which a feed deletes its oldest events. `None` keeps the current value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FeedRetention {
    /// At least one second; 24 hours for a new feed.
    pub max_age: Option<Duration>,
    /// At least 4 KiB; 1 GiB for a new feed.
    pub max_bytes: Option<ByteSize>,
}

/// The change feed of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeFeed {
    pub directory: InodeId,
    /// `None` if the directory is in the trash, or its path is too long.
    pub path: Option<Path>,
    pub max_age: Duration,
    pub max_bytes: ByteSize,
    /// The number of stored events.
    pub events: u64,
    pub bytes: ByteSize,
    /// The time of the oldest stored event.
    pub oldest: Option<Timestamp>,
}

/// A change of one entry, with its attributes after the change. A removal has the last attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedEvent {
    /// The position after this event.
    pub cursor: FeedCursor,
    pub time: Timestamp,
    pub kind: EventKind,
    pub cause: EventCause,
    /// The uid that has made the change; 0 for the cluster itself.
    pub actor: u32,
    /// The path below the directory that is read, without a leading slash. It is empty for that directory.
    pub path: Vec<u8>,
    /// The source of a rename, in the same form.
    pub old_path: Option<Vec<u8>>,
    pub changed: Vec<ChangedAttribute>,
    /// Whether the entry takes the place of another, whose removal has no event.
    pub replaces: bool,
    pub inode: InodeId,
    pub file_kind: Kind,
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub length: ByteSize,
    pub mtime: Timestamp,
    pub replication: u8,
    /// Whether a writer has not finished the file. [`EventKind::Written`] without this flag follows when the last one closes it.
    ///
    /// Below cluster level 5, only the holder of a lease counts as such a writer.
    pub is_writing: bool,
    /// Whether this is a directory whose entries have no events of their own. After [`EventKind::Created`], list it.
    pub is_tree: bool,
    pub etag: Option<String>,
    pub version: Option<VersionId>,
    /// The target of a symbolic link.
    pub target: Option<Vec<u8>>,
}

/// The events between two positions of a feed that the reader may see.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventPage {
    pub events: Vec<FeedEvent>,
    /// The position at which the page begins.
    pub start: FeedCursor,
    /// The position at which the next page begins. It may advance even if `events` is empty.
    pub cursor: FeedCursor,
    /// The position after the newest event of the feed.
    pub end: FeedCursor,
}

impl ChangeFeed {
    pub(crate) fn from_wire(feed: &v1::Feed) -> Self {
        Self {
            directory: InodeId::new(feed.directory),
            path: Path::parse(&feed.path).ok().filter(|_| !feed.path.is_empty()),
            max_age: Duration::from_nanos(feed.max_age_nanos),
            max_bytes: ByteSize::new(feed.max_bytes),
            events: feed.events,
            bytes: ByteSize::new(feed.bytes),
            oldest: feed.oldest.map(Timestamp::from_nanos),
        }
    }
}

impl EventPage {
    pub(crate) fn from_wire(page: v1::EventPage) -> Result<Self, Fault> {
        let cursor = page.cursor.and_then(|cursor| FeedCursor::try_from(cursor).ok());
        let cursor = cursor.ok_or_else(|| protocol_fault("a page of events has no valid cursor"))?;
        Ok(Self {
            events: page
                .events
                .into_iter()
                .map(|event| FeedEvent::from_wire(event, cursor))
                .collect::<Result<_, _>>()?,
            start: FeedCursor { next: page.first, ..cursor },
            cursor,
            end: FeedCursor { next: page.end, ..cursor },
        })
    }
}

impl FeedEvent {
    /// Returns [`Self::path`] and [`Self::old_path`] as absolute paths, given the directory that is read.
    pub fn absolute_paths(&self, directory: &Path) -> (Vec<u8>, Option<Vec<u8>>) {
        let join = |relative: &[u8]| {
            let separator: &[u8] = if directory.is_root() || relative.is_empty() { b"" } else { b"/" };
            [&directory.to_bytes(), separator, relative].concat()
        };
        (join(&self.path), self.old_path.as_deref().map(join))
    }

    fn from_wire(event: v1::FeedEvent, page_end: FeedCursor) -> Result<Self, Fault> {
        if event.sequence >= page_end.next {
            return Err(protocol_fault("an event lies beyond its page"));
        }
        let kind = EventKind::ALL.into_iter().find(|kind| kind.name() == event.kind);
        let cause = EventCause::ALL.iter().copied().find(|cause| cause.name() == event.cause);
        Ok(Self {
            cursor: FeedCursor { next: event.sequence + 1, ..page_end },
            time: Timestamp::from_nanos(event.time),
            kind: kind.ok_or_else(|| protocol_fault("unknown kind of event"))?,
            cause: cause.unwrap_or(EventCause::Request),
            actor: event.actor,
            file_kind: wire::file_kind(event.file_kind())?,
            path: event.path,
            old_path: event.old_path,
            changed: ChangedAttribute::from_bits(event.changed),
            replaces: event.replaces,
            inode: InodeId::new(event.inode),
            mode: event.mode,
            uid: event.uid,
            gid: event.gid,
            length: ByteSize::new(event.length),
            mtime: Timestamp::from_nanos(event.mtime),
            replication: u8::try_from(event.replication)
                .map_err(|_| protocol_fault("a replication is out of range"))?,
            is_writing: event.is_writing,
            is_tree: event.is_tree,
            etag: event.etag,
            version: event.version.map(VersionId::new),
            target: event.target,
        })
    }
}
