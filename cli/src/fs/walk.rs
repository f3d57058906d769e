//! A directory with everything below it, for the commands that change each object.

use std::fmt;

use client::{Attributes, Client, Kind, Place};
use types::{Name, Path};

use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::cluster::remote::{Found, is_absent};

/// Where a walk has found something, for people: directories can be deeper than a path may be long.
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

/// One object to change.
#[derive(Clone)]
pub(super) struct Visited {
    /// What to change.
    pub(super) place: Place,
    pub(super) path: LongPath,
    pub(super) attributes: Attributes,
}

/// Calls `change` on what was found, and with `recursive` on everything below it. A directory is listed before it is
/// changed: the change may take away the right to do so. What cannot be listed is a failure, and does not stop the rest.
pub(super) async fn each(
    client: &Client,
    found: Vec<Found>,
    recursive: bool,
    failures: &mut Failures,
    mut change: impl AsyncFnMut(&Visited) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut left: Vec<_> = found
        .into_iter()
        .rev()
        .map(|found| Visited { place: found.place(), path: (&found.path).into(), attributes: found.attributes })
        .collect();
    while let Some(visited) = left.pop() {
        if recursive && visited.attributes.is_directory() {
            match entries(client, &visited).await {
                Ok(below) => left.extend(below.into_iter().rev()),
                Err(failure) => failures.add(failure)?,
            }
        }
        if let Err(failure) = change(&visited).await {
            failures.add(failure)?;
        }
    }
    Ok(())
}

async fn entries(client: &Client, directory: &Visited) -> Result<Vec<Visited>, Failure> {
    let failed = |error: client::Error| error.about(&directory.path);
    let mut below = Vec::new();
    let mut listing = match client.list(&directory.place).await {
        Ok(listing) => listing,
        // Removed meanwhile.
        Err(error) if is_absent(&error) => return Ok(below),
        Err(error) => return Err(failed(error).into()),
    };
    while let Some(page) = listing.next_page().await.map_err(failed)? {
        // Those below a directory are neither followed nor changed, as with coreutils.
        below.extend(page.into_iter().filter(|entry| entry.attributes.kind != Kind::Symlink).map(|entry| Visited {
            place: entry.attributes.inode.into(),
            path: directory.path.join(&entry.name),
            attributes: entry.attributes,
        }));
    }
    Ok(below)
}
