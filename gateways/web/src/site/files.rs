//! `/files/PATH`: paths in URLs, and the page of what is there.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use client::Client;
use types::Path;

use super::failure::Failure;
use super::session::Session;
use super::{Site, directory, file};
use crate::site::form_state::Forms;
use crate::site::target::Target;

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
