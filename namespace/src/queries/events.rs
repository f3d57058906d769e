//! Reads the events of a change feed, as one user sees them below one directory.

use std::ops::ControlFlow;

use types::feed::{ChangedAttribute, EventCause, EventKind, FeedCursor, FeedStart};
use types::{ClusterId, FeedId, InodeId, Timestamp};

use crate::model::feed::{EventPlace, EventRow, EventScope, EventSubject};
use crate::model::{
    Error, FeedError, InodeRow, Outcome, PathRef, QueryError, Right, RowWrite, Rows, SnapshotError, View, ViewError,
    key, path,
};
use crate::rules::access::AccessContext;
use crate::rules::events::{self, audience};
use crate::rules::feeds::{self, CoveringFeed};
use crate::rules::{resolve, snapshots};

const PERMISSION_CHANGES: u32 =
    ChangedAttribute::Mode as u32 | ChangedAttribute::Owner as u32 | ChangedAttribute::Acl as u32;

/// An event with paths relative to the directory that is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VisibleEvent {
    pub sequence: u64,
    pub time: Timestamp,
    pub actor: u32,
    pub cause: EventCause,
    pub kind: EventKind,
    /// A set of [`ChangedAttribute`].
    pub changed: u32,
    pub replaces: bool,
    pub subject: EventSubject,
    /// Empty for the directory itself.
    pub path: Vec<u8>,
    /// The source of a rename.
    pub old_path: Option<Vec<u8>>,
}

/// The visible ones of the events from the number `first` up to `cursor`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VisibleEvents {
    pub events: Vec<VisibleEvent>,
    pub first: u64,
    pub cursor: FeedCursor,
    /// The number that the next event of the feed gets.
    pub end: u64,
}

/// Returns the next events below a directory, which the caller must be allowed to list.
///
/// Inside a feed, the reader follows the path also while no directory is there.
pub fn read_events(
    view: &dyn View,
    caller: AccessContext<'_>,
    place: &PathRef,
    start: &FeedStart,
) -> Result<VisibleEvents, QueryError> {
    let cluster = view.system()?.and_then(|system| system.cluster).ok_or(Error::NotFormatted)?;
    let ((CoveringFeed { row: feed, prefix }, first), directory) = match snapshots::find_directory(view, caller, place)
    {
        Ok(directory) => {
            caller.check(&directory, Right::Read, || path::show(place))?;
            caller.check(&directory, Right::Search, || path::show(place))?;
            (find_start(view, cluster, (directory.inode, place), start)?, Some(events::subject(view, &directory)?))
        }
        Err(QueryError::Refused(error)) if follows_absent(&error, start) => {
            (find_start_above(view, caller, (cluster, place), start)?.ok_or(error)?, None)
        }
        Err(error) => return Err(error),
    };
    let filter = EventFilter { caller, prefix, directory };
    let mut events = Vec::new();
    let next = feeds::examine(view, &feed, first..feed.next, |sequence, row| {
        events.extend(filter.project(sequence, row));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(VisibleEvents { events, first, cursor: FeedCursor { cluster, feed: feed.id, next }, end: feed.next })
}

/// Returns whether a reader goes on although its path has not led to a directory. One that begins at a file has made a mistake.
const fn follows_absent(error: &Error, start: &FeedStart) -> bool {
    matches!(
        (error, start),
        (Error::NotFound { .. }, FeedStart::Now | FeedStart::Oldest | FeedStart::Cursor(_))
            | (Error::NotDirectory { .. }, FeedStart::Cursor(_))
    )
}

/// Like [`find_start`], from the deepest directory on a path. Returns `None` if no feed there fits.
fn find_start_above(
    view: &dyn View,
    caller: AccessContext<'_>,
    (cluster, place): (ClusterId, &PathRef),
    start: &FeedStart,
) -> Outcome<Option<(CoveringFeed, u64)>> {
    // The failed lookup has checked the permissions of the directories below the base.
    let mut directory = resolve::base_directory(view, caller, place.base)?;
    let path = resolve::parse(place)?;
    let mut missing = path.names();
    while let [name, rest @ ..] = missing
        && let Some(row) = view.entry(directory, name.as_bytes())?.filter(InodeRow::is_directory)
    {
        (directory, missing) = (row.inode, rest);
    }
    match find_start(view, cluster, (directory, place), start) {
        Ok((mut feed, first)) => {
            feed.prefix.extend(missing.iter().flat_map(|name| [b"/", name.as_bytes()].concat()));
            Ok(Some((feed, first)))
        }
        Err(QueryError::Refused(Error::Feed(FeedError::NoFeed { .. } | FeedError::ForeignCursor { .. }))) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the feed to read, and the number of the first event.
fn find_start(
    view: &dyn View,
    cluster: ClusterId,
    (directory, place): (InodeId, &PathRef),
    start: &FeedStart,
) -> Outcome<(CoveringFeed, u64)> {
    let mut candidates = feeds::covering(view, directory)?.into_iter();
    let place = path::show(place);
    match start {
        FeedStart::Cursor(cursor) => {
            match candidates
                .find(|feed| cursor.cluster == cluster && cursor.feed == feed.row.id && cursor.next <= feed.row.next)
            {
                Some(feed) if feed.row.first <= cursor.next => Ok((feed, cursor.next)),
                Some(_) => Err(FeedError::Expired { place }.into()),
                None => Err(FeedError::ForeignCursor { place }.into()),
            }
        }
        FeedStart::Snapshot(name) if candidates.len() > 0 => {
            let name = name.clone();
            let Some(snapshot) = snapshots::named(view, directory, &name)? else {
                return Err(SnapshotError::NotFound { place, name }.into());
            };
            let find = |(id, next)| Some((candidates.find(|feed| feed.row.id == id && feed.row.first <= next)?, next));
            Ok(snapshot.feed_position.and_then(find).ok_or(FeedError::SnapshotBeforeFeed { place, name })?)
        }
        FeedStart::Now | FeedStart::Oldest | FeedStart::Snapshot(_) => {
            let nearest = candidates.next().ok_or(FeedError::NoFeed { place })?;
            let first = if *start == FeedStart::Oldest { nearest.row.first } else { nearest.row.next };
            Ok((nearest, first))
        }
    }
}

/// Reduces stored events to what one caller sees below one path.
struct EventFilter<'a> {
    caller: AccessContext<'a>,
    prefix: Vec<u8>,
    /// The directory that is at `prefix` now.
    directory: Option<EventSubject>,
}

impl EventFilter<'_> {
    fn project(&self, sequence: u64, row: EventRow) -> Option<VisibleEvent> {
        let EventRow { time, actor, cause, kind, changed, replaces, mut subject, to, from, scope, .. } = row;
        if scope.is_some_and(|scope| scope != EventScope::Tree) {
            return None;
        }
        let is_visible = |place: &EventPlace| audience::admits(place, self.caller, &self.prefix);
        let sides = [from, to].map(|side| side.filter(is_visible).map(|place| place.path));
        let mut paths = sides.each_ref().map(|side| relative(side.as_deref()?, &self.prefix).map(<[u8]>::to_vec));
        let affects_descendants = match kind {
            EventKind::Attributes => subject.is_tree && changed & PERMISSION_CHANGES != 0,
            _ => subject.is_tree || replaces,
        };
        if paths == [None, None] && affects_descendants {
            // A change of a tree above the directory affects all of the directory.
            paths = sides.each_ref().map(|side| relative(&self.prefix, side.as_deref()?).map(|_| Vec::new()));
            subject = EventSubject { is_tree: true, ..self.directory.clone().unwrap_or(subject) };
        }
        let (kind, path, old_path) = match paths {
            [None, None] => return None,
            [Some(from), None] => (EventKind::Removed, from, None),
            [None, Some(to)] if kind == EventKind::Renamed => (EventKind::Created, to, None),
            [from, Some(to)] => (kind, to, from),
        };
        let replaces = replaces && kind != EventKind::Removed;
        Some(VisibleEvent { sequence, time, actor, cause, kind, changed, replaces, subject, path, old_path })
    }
}

/// Returns the rest of a path that is at or below `ancestor`, without a leading slash.
fn relative<'a>(path: &'a [u8], ancestor: &[u8]) -> Option<&'a [u8]> {
    let rest = path.strip_prefix(ancestor)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix(b"/") }
}

/// Returns whether the event that follows a cursor is stored.
pub fn has_event(view: &dyn View, cursor: &FeedCursor) -> Result<bool, ViewError> {
    Ok(view.get(&key::event(cursor.feed, cursor.next))?.is_some())
}

/// Returns the feeds to which some writes add events. The writes must be sorted by key.
pub fn advanced_by(writes: &[RowWrite]) -> Result<Vec<FeedId>, ViewError> {
    let start = writes.partition_point(|write| write.key.as_slice() < key::EVENT_PREFIX);
    let events = writes[start..].iter().take_while(|write| write.key.starts_with(key::EVENT_PREFIX));
    let added = events.filter(|write| write.value.is_some());
    let mut feeds = added.map(|write| key::feed_of_event(&write.key)).collect::<Result<Vec<_>, _>>()?;
    feeds.dedup();
    Ok(feeds)
}
