//! Converts the messages of change feeds.

use std::time::Duration;

use namespace::command::{Command, DisableFeed, EnableFeed};
use namespace::feed::{FeedSummary, VisibleEvent, VisibleEvents};
use proto::{WireError, v1};
use types::{ByteSize, Timestamp, VersionId};

use super::attributes::inode_kind;
use super::fields::place;

const MAX_WAIT: Duration = Duration::from_secs(20);

/// Returns the time for which a query waits for an event.
pub(crate) fn wait(milliseconds: u32) -> Duration {
    Duration::from_millis(milliseconds.into()).min(MAX_WAIT)
}

pub(super) fn enable(wire: v1::EnableFeed) -> Result<Command, WireError> {
    let place = place(wire.place, "EnableFeed.place")?;
    Ok(EnableFeed { place, max_age_nanos: wire.max_age_nanos, max_bytes: wire.max_bytes.map(ByteSize::new) }.into())
}

pub(super) fn disable(wire: v1::DisableFeed) -> Result<Command, WireError> {
    Ok(DisableFeed { place: place(wire.place, "DisableFeed.place")? }.into())
}

pub(crate) fn summary(FeedSummary { directory, path, row, oldest }: FeedSummary) -> v1::Feed {
    v1::Feed {
        directory: directory.get(),
        path: path.unwrap_or_default(),
        max_age_nanos: row.max_age_nanos,
        max_bytes: row.max_bytes.get(),
        events: row.next - row.first,
        bytes: row.bytes,
        oldest: oldest.map(Timestamp::nanos),
    }
}

pub(crate) fn event_page(VisibleEvents { events, first, cursor, end }: VisibleEvents) -> v1::EventPage {
    v1::EventPage { events: events.into_iter().map(event).collect(), cursor: Some(cursor.into()), first, end }
}

fn event(event: VisibleEvent) -> v1::FeedEvent {
    let subject = event.subject;
    v1::FeedEvent {
        sequence: event.sequence,
        time: event.time.nanos(),
        kind: event.kind.name().to_owned(),
        cause: event.cause.name().to_owned(),
        actor: event.actor,
        path: event.path,
        old_path: event.old_path,
        changed: event.changed,
        replaces: event.replaces,
        inode: subject.inode.get(),
        file_kind: inode_kind(subject.kind).into(),
        mode: subject.mode,
        uid: subject.uid,
        gid: subject.gid,
        length: subject.length.get(),
        mtime: subject.mtime.nanos(),
        replication: subject.replication.into(),
        is_writing: subject.is_writing,
        is_tree: subject.is_tree,
        etag: subject.etag,
        version: subject.version.map(VersionId::get),
        target: subject.target,
    }
}
