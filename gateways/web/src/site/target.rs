//! The path that a request refers to, and its presentation on a page.

use axum::http::{StatusCode, Uri};
use client::{Client, Kind};
use types::{Name, Path};

use crate::site::failure::PageError;
use crate::site::page::printable;
use crate::site::path::{decode, encode};

/// A path in the forms that templates need, with its breadcrumbs.
pub(super) struct PathView {
    pub(super) printable: String,
    /// The percent-encoded path, without its leading slash.
    pub(super) encoded: String,
    pub(super) crumbs: Vec<(String, String)>,
    /// The path as the value of a text field; empty if it contains unprintable bytes.
    pub(super) typed: String,
}

impl PathView {
    pub(super) fn new(path: &Path) -> Self {
        let mut crumbs = vec![("/".to_owned(), "/files/".to_owned())];
        let mut prefix = Path::root();
        for name in path.names() {
            // A prefix of a valid path is valid.
            let Ok(next_prefix) = prefix.join(name.clone()) else { break };
            prefix = next_prefix;
            crumbs.push((printable(name.as_bytes()), format!("/files/{}", encode(&prefix))));
        }
        let printable = printable(&path.to_bytes());
        let typed = String::from_utf8(path.to_bytes()).ok().filter(|text| *text == printable).unwrap_or_default();
        Self { printable, encoded: encode(path), crumbs, typed }
    }
}

/// Returns the URL of the version listing of a path, if it is in a versioned bucket.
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

/// The path that follows the route's prefix in a URL, and the name after which a listing resumes.
pub(super) struct RequestPath {
    pub(super) path: Path,
    pub(super) after: Vec<u8>,
}

impl RequestPath {
    pub(super) fn from_uri(uri: &Uri, prefix: &str) -> Result<Self, PageError> {
        let encoded_path = uri.path().strip_prefix(prefix).unwrap_or_default();
        let after =
            uri.query().into_iter().flat_map(|query| query.split('&')).find_map(|pair| pair.strip_prefix("after="));
        Ok(Self { path: parse(encoded_path)?, after: after.map(decode).unwrap_or_default() })
    }

    /// Replaces the path with the value of a form field. Programs that post to plain `/upload` or `/make-directory`
    /// name the directory this way.
    pub(super) fn set_path(&mut self, directory: &str) -> Result<(), PageError> {
        self.path = parse(directory)?;
        Ok(())
    }
}

/// Parses a percent-encoded path that lacks its leading slash.
fn parse(encoded: &str) -> Result<Path, PageError> {
    let bytes = [b"/", &decode(encoded)[..]].concat();
    Path::parse(&bytes)
        .map_err(|error| PageError::new(StatusCode::BAD_REQUEST, format!("{}: {error}", printable(&bytes))))
}

/// Appends `name` to `directory`. Fails unless it is a single valid component.
pub(super) fn child(directory: &Path, name: &[u8]) -> Result<Path, PageError> {
    let bad_request =
        |error: types::PathError| PageError::new(StatusCode::BAD_REQUEST, format!("{}: {error}", printable(name)));
    directory.join(Name::new(name).map_err(bad_request)?).map_err(bad_request)
}
