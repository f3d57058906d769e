//! References to directory entries, and the formatting of paths for error messages.

use types::{InodeId, Path};

use crate::model::arguments::PathRef;
use crate::model::limits::MAX_XATTR_NAME;

/// A name in a directory, which need not exist. The root is the empty name in [`InodeId::NONE`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EntryRef {
    pub(crate) directory: InodeId,
    pub(crate) name: Vec<u8>,
}

impl EntryRef {
    pub(crate) const fn root() -> Self {
        Self { directory: InodeId::NONE, name: Vec::new() }
    }

    pub(crate) fn is_root(&self) -> bool {
        self.directory == InodeId::NONE
    }
}

/// Formats a path for error messages.
pub(crate) fn show(place: &PathRef) -> String {
    format_path(place.base, &place.path)
}

fn format_path(base: InodeId, path: &[u8]) -> String {
    let path = String::from_utf8_lossy(path);
    let path = path.trim_matches('/');
    match base {
        InodeId::ROOT => format!("/{path}"),
        _ if path.is_empty() => base.to_string(),
        _ => format!("{base}:/{path}"),
    }
}

/// Formats the first `count` components of a path for error messages.
pub(crate) fn show_names(base: InodeId, path: &Path, count: usize) -> String {
    let mut prefix = Vec::new();
    for name in &path.names()[..count] {
        prefix.push(b'/');
        prefix.extend_from_slice(name.as_bytes());
    }
    format_path(base, &prefix)
}

pub(crate) fn show_xattr_name(name: &[u8]) -> String {
    String::from_utf8_lossy(&name[..name.len().min(MAX_XATTR_NAME)]).into_owned()
}
