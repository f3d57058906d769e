//! Trees of this machine.

use std::ffi::OsStr;
use std::fs::{FileType, Metadata};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path as LocalPath, PathBuf};

use tokio::sync::mpsc;
use types::Name;
use walkdir::WalkDir;

use crate::base::exit::{Failure, reason};

/// Entries that are found ahead of the copying.
const AHEAD: usize = 256;

/// What a tree holds, counted before anything is copied.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SourceTotals {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
}

impl SourceTotals {
    pub(crate) fn of(root: &LocalPath) -> Self {
        let mut survey = Self::default();
        // What cannot be read is reported by the walk that copies.
        for entry in walk(root).into_iter().flatten().filter(|entry| !entry.file_type().is_dir()) {
            survey.files += 1;
            if entry.file_type().is_file() {
                survey.bytes += entry.metadata().map_or(0, |metadata| metadata.len());
            }
        }
        survey
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.files += other.files;
        self.bytes += other.bytes;
    }
}

fn walk(root: &LocalPath) -> WalkDir {
    WalkDir::new(root).sort_by_file_name()
}

/// What a file is that is neither a regular file nor a directory.
pub(crate) fn special_name(kind: FileType) -> &'static str {
    match kind {
        kind if kind.is_symlink() => "symbolic link",
        kind if kind.is_fifo() => "named pipe",
        kind if kind.is_socket() => "socket",
        kind if kind.is_block_device() || kind.is_char_device() => "device",
        _ => "special file",
    }
}

/// Something in a local tree.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) path: PathBuf,
    /// Directories between the top and this; the top itself has none.
    pub(crate) depth: usize,
    /// Of a symbolic link itself.
    pub(crate) metadata: Metadata,
}

/// Walks a tree, directories before what is in them. Runs until the receiver is gone.
pub(crate) fn entries(root: PathBuf) -> mpsc::Receiver<Result<Entry, Failure>> {
    let (found, receiver) = mpsc::channel(AHEAD);
    tokio::task::spawn_blocking(move || {
        for entry in walk(&root) {
            if found.blocking_send(describe(&root, entry)).is_err() {
                return;
            }
        }
    });
    receiver
}

fn describe(root: &LocalPath, entry: walkdir::Result<walkdir::DirEntry>) -> Result<Entry, Failure> {
    let described = entry.and_then(|entry| {
        let metadata = entry.metadata()?;
        Ok(Entry { depth: entry.depth(), metadata, path: entry.into_path() })
    });
    described.map_err(|error| {
        let reason = error.io_error().map_or_else(|| error.to_string(), reason);
        Failure::Failed(format!("{}: {reason}", error.path().unwrap_or(root).display()))
    })
}

/// The name that a local source keeps in the cluster; none for `.`, `..` and `/`, whose content is meant.
pub(crate) fn name_of(path: &LocalPath) -> Option<Name> {
    Name::new(path.file_name()?.as_bytes()).ok()
}

/// The local name of something in the cluster. A name there has no slash and is not `.` or `..`, so it never leaves the
/// directory that it is joined to.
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
    async fn a_tree_is_walked_from_the_top_and_special_files_are_told_apart() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::fs::create_dir(dir.path().join("d")).expect("makes");
        std::fs::write(dir.path().join("d/f"), b"12345").expect("writes");
        std::os::unix::fs::symlink("f", dir.path().join("d/l")).expect("links");

        assert_eq!(SourceTotals::of(dir.path()), SourceTotals { files: 2, bytes: 5 });
        let mut entries = entries(dir.path().to_owned());
        let mut seen = Vec::new();
        while let Some(entry) = entries.recv().await {
            let Entry { path, depth, metadata } = entry.expect("readable");
            let name = path.strip_prefix(dir.path()).expect("below the top").display().to_string();
            let kind = if metadata.is_dir() { "directory" } else { special_name(metadata.file_type()) };
            seen.push((name, depth, kind));
        }
        let wanted =
            [("", 0, "directory"), ("d", 1, "directory"), ("d/f", 2, "special file"), ("d/l", 2, "symbolic link")];
        assert_eq!(seen, wanted.map(|(name, depth, kind)| (name.to_owned(), depth, kind)));
    }
}
