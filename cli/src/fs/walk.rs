//! Walks directory trees for the commands that take `-R`.

use std::fmt;

use client::{Attributes, Client, Kind, Place};
use types::{Name, Path};

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::cluster::remote::{ResolvedPath, is_absent};

/// A path for display only. Unlike [`Path`] it has no length limit, because trees can be nested more deeply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LongPath(Vec<u8>);

impl LongPath {
    pub(super) fn join(&self, name: &Name) -> Self {
        let separator: &[u8] = if self.0.ends_with(b"/") { b"" } else { b"/" };
        Self([&self.0, separator, name.as_bytes()].concat())
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl From<&Path> for LongPath {
    fn from(path: &Path) -> Self {
        Self(path.to_bytes())
    }
}

impl fmt::Display for LongPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0))
    }
}

/// A file or directory that the walk has reached.
#[derive(Clone)]
pub(super) struct VisitedEntry {
    /// The path or inode to operate on.
    pub(super) place: Place,
    pub(super) path: LongPath,
    pub(super) attributes: Attributes,
}

/// Calls `visit` on each of `roots`, and with `recursive` on all their descendants. Errors go to `failures` and do not
/// stop the walk.
///
/// A directory is listed before it is changed, because the change may remove the permission to list it.
pub(super) async fn for_each_entry(
    client: &Client,
    roots: Vec<ResolvedPath>,
    recursive: bool,
    failures: &mut FailureTracker,
    mut visit: impl AsyncFnMut(&VisitedEntry) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let mut pending: Vec<_> = roots
        .into_iter()
        .rev()
        .map(|root| VisitedEntry { place: root.place(), path: (&root.path).into(), attributes: root.attributes })
        .collect();
    while let Some(entry) = pending.pop() {
        if recursive && entry.attributes.is_directory() {
            match list_children(client, &entry).await {
                Ok(children) => pending.extend(children.into_iter().rev()),
                Err(failure) => failures.add(failure)?,
            }
        }
        if let Err(failure) = visit(&entry).await {
            failures.add(failure)?;
        }
    }
    Ok(())
}

async fn list_children(client: &Client, directory: &VisitedEntry) -> Result<Vec<VisitedEntry>, CliError> {
    let with_path = |error: client::Error| error.about(&directory.path);
    let mut children = Vec::new();
    let mut listing = match client.list(&directory.place).await {
        Ok(listing) => listing,
        // The directory was removed concurrently.
        Err(error) if is_absent(&error) => return Ok(children),
        Err(error) => return Err(with_path(error).into()),
    };
    while let Some(page) = listing.next_page().await.map_err(with_path)? {
        // As in coreutils, symbolic links inside a tree are neither followed nor changed.
        children.extend(page.into_iter().filter(|entry| entry.attributes.kind != Kind::Symlink).map(|entry| {
            VisitedEntry {
                place: entry.attributes.inode.into(),
                path: directory.path.join(&entry.name),
                attributes: entry.attributes,
            }
        }));
    }
    Ok(children)
}
