//! Formats an event as one line.

use client::{FeedEvent, Kind, Path, VersionId};
use serde::Serialize;
use types::{Printable, printable_json};

use crate::base::output::rfc3339;
use crate::fs::object::hex_unless_utf8;

/// The `--json` output of `fs watch`. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct EventJson<'a> {
    event: &'static str,
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    path_hex: Option<String>,
    old_path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    old_path_hex: Option<String>,
    time: String,
    actor: u32,
    cause: &'static str,
    changed: Vec<&'static str>,
    replaces: bool,
    tree: bool,
    kind: Kind,
    inode: u64,
    length: u64,
    mode: String,
    uid: u32,
    gid: u32,
    mtime: String,
    writing: bool,
    etag: Option<&'a str>,
    version: Option<String>,
    target: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    target_hex: Option<String>,
    cursor: String,
}

pub(super) fn json(directory: &Path, event: &FeedEvent) -> String {
    let (path, old_path) = event.absolute_paths(directory);
    let lossy = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let line = EventJson {
        event: event.kind.name(),
        path: lossy(&path),
        path_hex: hex_unless_utf8(&path),
        old_path: old_path.as_deref().map(lossy),
        old_path_hex: old_path.as_deref().and_then(hex_unless_utf8),
        time: rfc3339(event.time),
        actor: event.actor,
        cause: event.cause.name(),
        changed: event.changed.iter().map(|attribute| attribute.name()).collect(),
        replaces: event.replaces,
        tree: event.is_tree,
        kind: event.file_kind,
        inode: event.inode.get(),
        length: event.length.get(),
        mode: format!("{:04o}", event.mode),
        uid: event.uid,
        gid: event.gid,
        mtime: rfc3339(event.mtime),
        writing: event.is_writing,
        etag: event.etag.as_deref(),
        version: event.version.map(VersionId::label),
        target: event.target.as_deref().map(lossy),
        target_hex: event.target.as_deref().and_then(hex_unless_utf8),
        cursor: event.cursor.to_string(),
    };
    printable_json(&serde_json::to_string(&line).expect("the keys are strings")).into_owned()
}

/// Escapes names even in a pipe, where a line feed in a name would forge an event.
pub(super) fn text(directory: &Path, event: &FeedEvent) -> String {
    let (path, old_path) = event.absolute_paths(directory);
    let suffix = if event.file_kind == Kind::Directory && path != b"/" { "/" } else { "" };
    let source = old_path.map(|old_path| format!("{}{suffix} -> ", Printable::new(&old_path))).unwrap_or_default();
    format!("{:<10} {source}{}{suffix}", event.kind.name(), Printable::new(&path))
}
