//! `/files/PATH`: dispatches to the page of a file or of a directory.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use client::Client;
use types::Path;

use super::failure::PageError;
use super::session::WebSession;
use super::{Site, directory, file};
use crate::site::form_state::FormState;
use crate::site::target::RequestPath;

impl Site {
    /// Returns a client that acts as the session's user (invariant 2). Fails if the session's key could not be
    /// confirmed.
    pub(super) async fn client_for(&self, session: &WebSession) -> Result<Client, PageError> {
        session.check_confirmed()?;
        Ok(self.superuser().await?.as_user(session.user.clone()))
    }
}

pub(super) async fn root(state: State<Arc<Site>>, session: WebSession, uri: Uri) -> Response {
    page(state, session, uri).await
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: WebSession, uri: Uri) -> Response {
    match RequestPath::from_uri(&uri, "/files/") {
        Ok(target) => render_page(&site, &session, target, StatusCode::OK, FormState::default()).await,
        Err(error) => error.page(&session),
    }
}

/// Renders the page of a path. After a rejected form it does so even if the path cannot be read, to preserve the input.
pub(super) async fn render_page(
    site: &Site,
    session: &WebSession,
    target: RequestPath,
    status: StatusCode,
    forms: FormState,
) -> Response {
    let error_page = |error: PageError, ancestor: &Path| match forms.has_error() {
        true => Err(error.message),
        false => Ok(error.page_at(session, &target.path, ancestor)),
    };
    let response = match site.client_for(session).await {
        Ok(client) => match client.lstat(&target.path).await {
            Ok(attributes) if attributes.is_directory() => {
                return directory::page(&client, session, &target, &attributes, status, forms).await;
            }
            Ok(attributes) => {
                return file::page(site, &client, session, &target.path, &attributes, status, forms).await;
            }
            Err(error) => error_page(error.into(), &deepest_directory(&client, &target.path).await),
        },
        Err(error) => error_page(error, &Path::root()),
    };
    response.unwrap_or_else(|reason| directory::render_page(session, &target, Err(reason), status, forms))
}

/// Returns the longest prefix of `path` that is an existing directory.
async fn deepest_directory(client: &Client, path: &Path) -> Path {
    let mut ancestor = Path::root();
    for name in path.names() {
        match ancestor.join(name.clone()) {
            Ok(child) if client.lstat(&child).await.is_ok_and(|attributes| attributes.is_directory()) => {
                ancestor = child
            }
            _ => break,
        }
    }
    ancestor
}
