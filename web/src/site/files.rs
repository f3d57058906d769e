//! `/files/PATH`: paths in URLs, and the page of what is there.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use client::{Client, Kind};
use types::{Name, Path};

use super::failure::Failure;
use super::forms::Forms;
use super::page::shown;
use super::path::{decode, encode};
use super::session::Session;
use super::{Site, directory, file};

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

impl Site {
    /// The user's own connection (invariant 2).
    pub(super) async fn client_of(&self, session: &Session) -> Result<Client, Failure> {
        session.check_confirmed()?;
        Ok(self.superuser().await?.as_user(session.user.clone()))
    }
}

pub(super) async fn root(state: State<Arc<Site>>, session: Session, uri: Uri) -> Response {
    page(state, session, uri).await
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: Session, uri: Uri) -> Response {
    match Target::of(&uri, "/files/") {
        Ok(target) => show(&site, &session, target, StatusCode::OK, Forms::default()).await,
        Err(failure) => failure.page(&session),
    }
}

/// The page of a path. After a form that did not work it is there in any case.
pub(super) async fn show(site: &Site, session: &Session, target: Target, status: StatusCode, forms: Forms) -> Response {
    let unread = |failure: Failure, above: &Path| match forms.has_complaint() {
        true => Err(failure.line),
        false => Ok(failure.page_at(session, &target.path, above)),
    };
    let unread = match site.client_of(session).await {
        Ok(client) => match client.lstat(&target.path).await {
            Ok(attributes) if attributes.is_directory() => {
                return directory::page(&client, session, &target, &attributes, status, forms).await;
            }
            Ok(attributes) => {
                return file::page(site, &client, session, &target.path, &attributes, status, forms).await;
            }
            Err(error) => unread(error.into(), &last_directory(&client, &target.path).await),
        },
        Err(failure) => unread(failure, &Path::root()),
    };
    unread.unwrap_or_else(|reason| directory::show(session, &target, Err(reason), status, forms))
}

/// The last directory on the way to a path that is there.
async fn last_directory(client: &Client, path: &Path) -> Path {
    let mut last = Path::root();
    for name in path.names() {
        match last.join(name.clone()) {
            Ok(next) if client.lstat(&next).await.is_ok_and(|found| found.is_directory()) => last = next,
            _ => break,
        }
    }
    last
}

/// A name in a directory: one name, whatever it says.
pub(super) fn child(directory: &Path, name: &[u8]) -> Result<Path, Failure> {
    let wrong = |error: types::PathError| Failure::new(StatusCode::BAD_REQUEST, format!("{}: {error}", shown(name)));
    directory.join(Name::new(name).map_err(wrong)?).map_err(wrong)
}
