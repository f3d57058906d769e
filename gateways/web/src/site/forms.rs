//! The forms on the pages of files and directories. A rejected form is shown again with its input.

use std::sync::Arc;

use axum::Form;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use client::MkdirOptions;
use serde::Deserialize;
use types::Path;

use super::Site;
use super::failure::PageError;
use super::files::render_page;
use super::page::printable;
use super::path::encode;
use super::session::WebSession;
use crate::site::form_state::FormState;
use crate::site::target::{RequestPath, child};

/// Redirects a GET of a form's URL, as after a reload, to the page that contains the form.
pub(super) async fn redirect_to_page(_: WebSession, uri: Uri) -> Response {
    let path = uri.path().trim_start_matches('/').split_once('/').map_or("", |(_, path)| path);
    Redirect::to(&format!("/files/{path}")).into_response()
}

fn redirect_to(path: &Path) -> Response {
    Redirect::to(&format!("/files/{}", encode(path))).into_response()
}

#[derive(Deserialize)]
pub(super) struct MkdirForm {
    form_token: String,
    directory: Option<String>,
    name: String,
}

pub(super) async fn make_directory(
    State(site): State<Arc<Site>>,
    session: WebSession,
    uri: Uri,
    Form(form): Form<MkdirForm>,
) -> Response {
    let mut target = match RequestPath::from_uri(&uri, "/make-directory/") {
        Ok(target) => target,
        Err(error) => return error.page(&session),
    };
    let operation = async {
        session.check(&form.form_token)?;
        form.directory.as_deref().map_or(Ok(()), |directory| target.set_path(directory))?;
        let path = child(&target.path, form.name.as_bytes())?;
        let client = site.client_for(&session).await?;
        client.mkdir(&path, MkdirOptions { mode: 0o755, ..MkdirOptions::default() }).await?;
        Ok::<_, PageError>(path)
    };
    match operation.await {
        Ok(path) => redirect_to(&path),
        Err(PageError { status, message }) => {
            let reason = match status {
                StatusCode::CONFLICT => {
                    format!("{} already exists: choose another name", printable(form.name.as_bytes()))
                }
                _ => message,
            };
            let forms = FormState { new_directory: Some(reason), name: form.name, ..FormState::default() };
            render_page(&site, &session, target, status, forms).await
        }
    }
}

#[derive(Deserialize)]
pub(super) struct SnapshotForm {
    form_token: String,
    name: String,
}

pub(super) async fn take_snapshot(
    State(site): State<Arc<Site>>,
    session: WebSession,
    uri: Uri,
    Form(form): Form<SnapshotForm>,
) -> Response {
    let target = match RequestPath::from_uri(&uri, "/take-snapshot/") {
        Ok(target) => target,
        Err(error) => return error.page(&session),
    };
    let operation = async {
        session.check(&form.form_token)?;
        Ok::<_, PageError>(site.client_for(&session).await?.create_snapshot(&target.path, &form.name).await?)
    };
    match operation.await {
        Ok(_) => redirect_to(&target.path),
        Err(PageError { status, message }) => {
            render_page(&site, &session, target, status, FormState { snapshot: Some(message), ..FormState::default() })
                .await
        }
    }
}

#[derive(Deserialize)]
pub(super) struct RenameForm {
    form_token: String,
    to: String,
}

/// Renames a file or directory. An existing destination is never replaced.
pub(super) async fn rename(
    State(site): State<Arc<Site>>,
    session: WebSession,
    uri: Uri,
    Form(form): Form<RenameForm>,
) -> Response {
    let target = match RequestPath::from_uri(&uri, "/rename/") {
        Ok(target) => target,
        Err(error) => return error.page(&session),
    };
    let operation = async {
        session.check(&form.form_token)?;
        let bad_request =
            |error| PageError::new(StatusCode::BAD_REQUEST, format!("{}: {error}", printable(form.to.as_bytes())));
        let destination = Path::parse(form.to.as_bytes()).map_err(bad_request)?;
        site.client_for(&session).await?.rename(&target.path, &destination, false).await?;
        Ok::<_, PageError>(destination)
    };
    match operation.await {
        Ok(destination) => redirect_to(&destination),
        Err(PageError { status, message }) => {
            let reason = match status {
                StatusCode::CONFLICT => {
                    format!("{} already exists: choose another path", printable(form.to.as_bytes()))
                }
                _ => message,
            };
            let forms = FormState { change: Some(reason), to: Some(form.to), ..FormState::default() };
            render_page(&site, &session, target, status, forms).await
        }
    }
}

#[derive(Deserialize)]
pub(super) struct RemoveForm {
    form_token: String,
}

/// Moves a file or a directory tree to the user's trash.
pub(super) async fn remove(
    State(site): State<Arc<Site>>,
    session: WebSession,
    uri: Uri,
    Form(form): Form<RemoveForm>,
) -> Response {
    let target = match RequestPath::from_uri(&uri, "/remove/") {
        Ok(target) => target,
        Err(error) => return error.page(&session),
    };
    let operation = async {
        session.check(&form.form_token)?;
        site.client_for(&session).await?.trash(&target.path, true).await?;
        Ok::<_, PageError>(target.path.split_last().map_or_else(Path::root, |(parent, _)| parent))
    };
    match operation.await {
        Ok(parent) => redirect_to(&parent),
        Err(PageError { status, message }) => {
            render_page(&site, &session, target, status, FormState { change: Some(message), ..FormState::default() })
                .await
        }
    }
}
