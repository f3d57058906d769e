//! Converts change feeds and their events to Python values.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;

use client::{ChangeFeed, EventPage, FeedEvent, FeedStart, Path, VersionId};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

use crate::values::{seconds, type_and_size};

/// Returns the position that the arguments of `watch` select.
pub(crate) fn parse_start(cursor: Option<String>, snapshot: Option<String>, oldest: bool) -> PyResult<FeedStart> {
    match (cursor, snapshot) {
        (_, Some(_)) if oldest => Err(PyValueError::new_err("from_oldest and from_snapshot exclude each other")),
        (Some(text), _) => {
            text.parse().map(FeedStart::Cursor).map_err(|error| PyValueError::new_err(format!("cursor: {error}")))
        }
        (None, Some(name)) => Ok(FeedStart::Snapshot(name)),
        (None, None) => Ok(if oldest { FeedStart::Oldest } else { FeedStart::Now }),
    }
}

/// The description of a feed.
#[derive(Debug, IntoPyObject)]
pub(crate) struct FeedInfo {
    path: Option<OsString>,
    ino: u64,
    events: u64,
    size: u64,
    oldest: Option<f64>,
    max_age: f64,
    max_size: u64,
}

impl From<ChangeFeed> for FeedInfo {
    fn from(feed: ChangeFeed) -> Self {
        Self {
            path: feed.path.map(|path| OsString::from_vec(path.to_bytes())),
            ino: feed.directory.get(),
            events: feed.events,
            size: feed.bytes.get(),
            oldest: feed.oldest.map(seconds),
            max_age: feed.max_age.as_secs_f64(),
            max_size: feed.max_bytes.get(),
        }
    }
}

/// The events between the cursors `start` and `cursor`.
#[derive(Debug, IntoPyObject)]
pub(crate) struct EventPageInfo {
    events: Vec<EventInfo>,
    start: String,
    cursor: String,
    is_last: bool,
}

impl EventPageInfo {
    pub(crate) fn new(directory: &Path, page: EventPage) -> Self {
        Self {
            events: page.events.into_iter().map(|event| EventInfo::new(directory, event)).collect(),
            start: page.start.to_string(),
            cursor: page.cursor.to_string(),
            is_last: page.cursor == page.end,
        }
    }
}

/// An event. The attributes of its entry have the keys of `info`.
#[derive(Debug, IntoPyObject)]
struct EventInfo {
    event: &'static str,
    path: OsString,
    old_path: Option<OsString>,
    time: f64,
    actor: u32,
    cause: &'static str,
    changed: Vec<&'static str>,
    replaces: bool,
    tree: bool,
    #[pyo3(item("type"))]
    kind: &'static str,
    size: u64,
    mode: u32,
    uid: u32,
    gid: u32,
    mtime: f64,
    ino: u64,
    writing: bool,
    etag: Option<String>,
    version: Option<String>,
    target: Option<OsString>,
    cursor: String,
}

impl EventInfo {
    fn new(directory: &Path, event: FeedEvent) -> Self {
        let (path, old_path) = event.absolute_paths(directory);
        let (kind, size) = type_and_size(event.file_kind, event.length);
        Self {
            event: event.kind.name(),
            path: OsString::from_vec(path),
            old_path: old_path.map(OsString::from_vec),
            time: seconds(event.time),
            actor: event.actor,
            cause: event.cause.name(),
            changed: event.changed.iter().map(|attribute| attribute.name()).collect(),
            replaces: event.replaces,
            tree: event.is_tree,
            kind,
            size,
            mode: event.mode,
            uid: event.uid,
            gid: event.gid,
            mtime: seconds(event.mtime),
            ino: event.inode.get(),
            writing: event.is_writing,
            etag: event.etag,
            version: event.version.map(VersionId::label),
            target: event.target.map(OsString::from_vec),
            cursor: event.cursor.to_string(),
        }
    }
}
