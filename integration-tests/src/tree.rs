//! Generating and comparing trees of local files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::Pattern;

/// The content of a tree by relative path. Directories map to `None`.
pub type Snapshot = BTreeMap<PathBuf, Option<Vec<u8>>>;

/// A generator of realistic trees, with empty files, spaces and umlauts in names, deep directories, and sizes around
/// the limits of inline files and packets.
#[derive(Debug)]
pub struct SampleTree;

impl SampleTree {
    /// Creates `files` files below `root`.
    pub fn make(root: &Path, files: usize) -> Result<()> {
        let sizes = [0, 1, 700, 4095, 4096, 4097, 16 << 10, (16 << 10) + 1, 100_000, (1 << 20) + 3];
        let directories = ["", "a", "a/b", "a/b/c/d/e", "with blank", "\u{e4}\u{f6}\u{fc}", ".hidden"];
        for index in 0..files {
            let directory = root.join(directories[index % directories.len()]);
            fs::create_dir_all(&directory)?;
            let content = Pattern(index as u64).bytes(0, sizes[index % sizes.len()]);
            fs::write(directory.join(format!("file {index}.dat")), content)?;
        }
        fs::create_dir_all(root.join("empty/directory"))?;
        Ok(())
    }
}

/// Reads all files and directories below `root`.
pub fn snapshot(root: &Path) -> Result<Snapshot> {
    let mut entries = Snapshot::new();
    let mut pending = vec![root.to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(&directory).with_context(|| directory.display().to_string())? {
            let path = entry?.path();
            let relative = path.strip_prefix(root).expect("the path is inside the root").to_owned();
            if path.is_dir() {
                entries.insert(relative, None);
                pending.push(path);
            } else {
                entries.insert(relative, Some(fs::read(&path)?));
            }
        }
    }
    Ok(entries)
}
