//! The path that a request refers to, and its presentation on a page.

use axum::http::{StatusCode, Uri};
use client::{Client, Kind};
use types::{Name, Path};

use crate::site::failure::Failure;
use crate::site::page::shown;
use crate::site::path::{decode, encode};

/// A path, and the way to it.
pub(super) struct Here {
    pub(super) shown: String,
    /// The path as it stands in URLs.
    pub(super) encoded: String,
    pub(super) crumbs: Vec<(String, String)>,
    /// The path as somebody can type it; empty if nobody can.
    pub(super) typed: String,
}

impl Here {
    pub(super) fn of(path: &Path) -> Self {
        let mut crumbs = vec![("/".to_owned(), "/files/".to_owned())];
        let mut at = Path::root();
        for name in path.names() {
            // A part of a legal path is legal.
            let Ok(joined) = at.join(name.clone()) else { break };
            at = joined;
            crumbs.push((shown(name.as_bytes()), format!("/files/{}", encode(&at))));
        }
        let shown = shown(&path.to_bytes());
        let typed = String::from_utf8(path.to_bytes()).ok().filter(|text| *text == shown).unwrap_or_default();
        Self { shown, encoded: encode(path), crumbs, typed }
    }
}

/// Returns the address of the versions of a path, if it lies in a bucket with versioning.
pub(super) async fn versions_link(client: &Client, path: &Path) -> Option<String> {
    client.objects().versioned_bucket_of(path).await.ok()?.map(|_| format!("/versions/{}", encode(path)))
}

pub(super) const fn kind(kind: Kind) -> &'static str {
    match kind {
        Kind::File => "file",
        Kind::Directory => "directory",
        Kind::Symlink => "link",
        Kind::Fifo => "fifo",
        Kind::Socket => "socket",
        Kind::CharDevice | Kind::BlockDevice => "device",
    }
}

/// What a request is about: the bytes behind the prefix of its URL, and where the names of a later page begin.
pub(super) struct Target {
    pub(super) path: Path,
    pub(super) after: Vec<u8>,
}

impl Target {
    pub(super) fn of(uri: &Uri, prefix: &str) -> Result<Self, Failure> {
        let rest = uri.path().strip_prefix(prefix).unwrap_or_default();
        let after =
            uri.query().into_iter().flat_map(|query| query.split('&')).find_map(|pair| pair.strip_prefix("after="));
        Ok(Self { path: parse(rest)?, after: after.map(decode).unwrap_or_default() })
    }

    /// Has a form mean another directory than its URL says: programs that know only `/upload` and `/make-directory` name it
    /// in a field.
    pub(super) fn name(&mut self, directory: &str) -> Result<(), Failure> {
        self.path = parse(directory)?;
        Ok(())
    }
}

/// A path as it stands in URLs.
fn parse(encoded: &str) -> Result<Path, Failure> {
    let bytes = [b"/", &decode(encoded)[..]].concat();
    Path::parse(&bytes).map_err(|error| Failure::new(StatusCode::BAD_REQUEST, format!("{}: {error}", shown(&bytes))))
}

/// A name in a directory: one name, whatever it says.
pub(super) fn child(directory: &Path, name: &[u8]) -> Result<Path, Failure> {
    let wrong = |error: types::PathError| Failure::new(StatusCode::BAD_REQUEST, format!("{}: {error}", shown(name)));
    directory.join(Name::new(name).map_err(wrong)?).map_err(wrong)
}
