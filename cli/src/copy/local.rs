//! Walks local directory trees.

use std::ffi::OsStr;
use std::fs::{FileType, Metadata};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path as LocalPath, PathBuf};

use tokio::sync::mpsc;
use types::Name;
use walkdir::WalkDir;

use crate::base::exit::{CliError, reason};

/// The number of entries by which the walk may run ahead of the copy.
const QUEUE_CAPACITY: usize = 256;
/// Without a limit, a deep tree would use up the descriptors of the process.
const MAX_OPEN_DIRECTORIES: usize = 16;

/// The number of files and bytes in a tree, counted before the copy starts.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SourceTotals {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
}

impl SourceTotals {
    pub(crate) fn scan(root: &LocalPath) -> Self {
        let mut totals = Self::default();
        // Unreadable entries are reported later, by the walk that copies them.
        for entry in walk(root).into_iter().flatten().filter(|entry| !entry.file_type().is_dir()) {
            totals.files += 1;
            if entry.file_type().is_file() {
                totals.bytes += entry.metadata().map_or(0, |metadata| metadata.len());
            }
        }
        totals
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.files += other.files;
        self.bytes += other.bytes;
    }
}

fn walk(root: &LocalPath) -> WalkDir {
    WalkDir::new(root).max_open(MAX_OPEN_DIRECTORIES).sort_by_file_name()
}

/// Returns the display name of a file type other than a regular file or a directory.
pub(crate) fn special_name(kind: FileType) -> &'static str {
    match kind {
        kind if kind.is_symlink() => "symbolic link",
        kind if kind.is_fifo() => "named pipe",
        kind if kind.is_socket() => "socket",
        kind if kind.is_block_device() || kind.is_char_device() => "device",
        _ => "special file",
    }
}

/// An entry of a local tree.
#[derive(Debug)]
pub(crate) struct LocalTreeEntry {
    pub(crate) path: PathBuf,
    /// The depth below the root of the tree, which has depth 0.
    pub(crate) depth: usize,
    /// The metadata of the entry, without following a symbolic link.
    pub(crate) metadata: Metadata,
}

/// Walks a tree on a blocking thread, yielding each directory before its contents. Stops if the receiver is dropped.
pub(crate) fn entries(root: PathBuf) -> mpsc::Receiver<Result<LocalTreeEntry, CliError>> {
    let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
    tokio::task::spawn_blocking(move || {
        for entry in walk(&root) {
            if sender.blocking_send(to_tree_entry(&root, entry)).is_err() {
                return;
            }
        }
    });
    receiver
}

fn to_tree_entry(
    root: &LocalPath,
    entry: Result<walkdir::DirEntry, walkdir::Error>,
) -> Result<LocalTreeEntry, CliError> {
    let failure = |path: &LocalPath, reason| CliError::Failed(format!("{}: {reason}", path.display()));
    let entry = entry.map_err(|error| {
        failure(error.path().unwrap_or(root), error.io_error().map_or_else(|| error.to_string(), reason))
    })?;
    let metadata = std::fs::symlink_metadata(entry.path()).map_err(|error| failure(entry.path(), reason(&error)))?;
    Ok(LocalTreeEntry { depth: entry.depth(), metadata, path: entry.into_path() })
}

/// Returns the name of a local source in the cluster, or `None` for `.`, `..` and `/`, which stand for their contents.
pub(crate) fn name_of(path: &LocalPath) -> Option<Name> {
    Name::new(path.file_name()?.as_bytes()).ok()
}

/// Converts a cluster name to a local one. It has no slash and is not `.` or `..`, so it cannot escape the directory
/// that it is joined to.
pub(crate) fn local_name(name: &Name) -> &OsStr {
    OsStr::from_bytes(name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_keep_their_names() {
        let name = |path: &str| name_of(LocalPath::new(path)).map(|name| name.to_string());
        assert_eq!(name("a/b/"), Some("b".to_owned()));
        assert_eq!(name("a/."), Some("a".to_owned()));
        assert_eq!([".", "..", "/"].map(name), [None, None, None]);
    }

    #[tokio::test]
    async fn walk_is_top_down_and_does_not_follow_links() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::fs::create_dir(dir.path().join("d")).expect("created");
        std::fs::write(dir.path().join("d/f"), b"12345").expect("written");
        std::os::unix::fs::symlink("f", dir.path().join("d/l")).expect("linked");

        assert_eq!(SourceTotals::scan(dir.path()), SourceTotals { files: 2, bytes: 5 });
        let mut entries = entries(dir.path().to_owned());
        let mut visited_entries = Vec::new();
        while let Some(entry) = entries.recv().await {
            let LocalTreeEntry { path, depth, metadata } = entry.expect("readable");
            let name = path.strip_prefix(dir.path()).expect("the entry is inside the root").display().to_string();
            let kind = if metadata.is_dir() { "directory" } else { special_name(metadata.file_type()) };
            visited_entries.push((name, depth, kind));
        }
        let expected =
            [("", 0, "directory"), ("d", 1, "directory"), ("d/f", 2, "special file"), ("d/l", 2, "symbolic link")];
        assert_eq!(visited_entries, expected.map(|(name, depth, kind)| (name.to_owned(), depth, kind)));
    }
}
