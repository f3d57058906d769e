//! The forms on the pages of files and directories. After one that did not work, the page is shown again with what was typed.

use std::sync::Arc;

use axum::Form;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use client::MkdirOptions;
use serde::Deserialize;
use types::Path;

use super::Site;
use super::failure::Failure;
use super::files::show;
use super::page::shown;
use super::path::encode;
use super::session::Session;
use crate::site::form_state::Forms;
use crate::site::target::{Target, child};

/// Somebody loads the address of a form again: there is only its page to see.
pub(super) async fn page_of_form(_: Session, uri: Uri) -> Response {
    let path = uri.path().trim_start_matches('/').split_once('/').map_or("", |(_, path)| path);
    Redirect::to(&format!("/files/{path}")).into_response()
}

fn to_page(path: &Path) -> Response {
    Redirect::to(&format!("/files/{}", encode(path))).into_response()
}

#[derive(Deserialize)]
pub(super) struct NewDirectory {
    form_token: String,
    directory: Option<String>,
    name: String,
}

pub(super) async fn make_directory(
    State(site): State<Arc<Site>>,
    session: Session,
    uri: Uri,
    Form(form): Form<NewDirectory>,
) -> Response {
    let mut target = match Target::of(&uri, "/make-directory/") {
        Ok(target) => target,
        Err(failure) => return failure.page(&session),
    };
    let made = async {
        session.check(&form.form_token)?;
        form.directory.as_deref().map_or(Ok(()), |directory| target.name(directory))?;
        let path = child(&target.path, form.name.as_bytes())?;
        let client = site.client_of(&session).await?;
        client.mkdir(&path, MkdirOptions { mode: 0o755, ..MkdirOptions::default() }).await?;
        Ok::<_, Failure>(path)
    };
    match made.await {
        Ok(path) => to_page(&path),
        Err(Failure { status, line }) => {
            let complaint = match status {
                StatusCode::CONFLICT => format!("{} already exists: choose another name", shown(form.name.as_bytes())),
                _ => line,
            };
            let forms = Forms { new_directory: Some(complaint), name: form.name, ..Forms::default() };
            show(&site, &session, target, status, forms).await
        }
    }
}

#[derive(Deserialize)]
pub(super) struct NewSnapshot {
    form_token: String,
    name: String,
}

pub(super) async fn take_snapshot(
    State(site): State<Arc<Site>>,
    session: Session,
    uri: Uri,
    Form(form): Form<NewSnapshot>,
) -> Response {
    let target = match Target::of(&uri, "/take-snapshot/") {
        Ok(target) => target,
        Err(failure) => return failure.page(&session),
    };
    let taken = async {
        session.check(&form.form_token)?;
        Ok::<_, Failure>(site.client_of(&session).await?.create_snapshot(&target.path, &form.name).await?)
    };
    match taken.await {
        Ok(_) => to_page(&target.path),
        Err(Failure { status, line }) => {
            show(&site, &session, target, status, Forms { snapshot: Some(line), ..Forms::default() }).await
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Move {
    form_token: String,
    to: String,
}

/// Gives a file or directory another path. What is there is never replaced.
pub(super) async fn rename(
    State(site): State<Arc<Site>>,
    session: Session,
    uri: Uri,
    Form(form): Form<Move>,
) -> Response {
    let target = match Target::of(&uri, "/rename/") {
        Ok(target) => target,
        Err(failure) => return failure.page(&session),
    };
    let moved = async {
        session.check(&form.form_token)?;
        let wrong = |error| Failure::new(StatusCode::BAD_REQUEST, format!("{}: {error}", shown(form.to.as_bytes())));
        let to = Path::parse(form.to.as_bytes()).map_err(wrong)?;
        site.client_of(&session).await?.rename(&target.path, &to, false).await?;
        Ok::<_, Failure>(to)
    };
    match moved.await {
        Ok(to) => to_page(&to),
        Err(Failure { status, line }) => {
            let complaint = match status {
                StatusCode::CONFLICT => format!("{} already exists: choose another path", shown(form.to.as_bytes())),
                _ => line,
            };
            let forms = Forms { change: Some(complaint), to: Some(form.to), ..Forms::default() };
            show(&site, &session, target, status, forms).await
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Removal {
    form_token: String,
}

/// Moves a file, or a directory with all that is in it, to the trash of the user.
pub(super) async fn remove(
    State(site): State<Arc<Site>>,
    session: Session,
    uri: Uri,
    Form(form): Form<Removal>,
) -> Response {
    let target = match Target::of(&uri, "/remove/") {
        Ok(target) => target,
        Err(failure) => return failure.page(&session),
    };
    let removed = async {
        session.check(&form.form_token)?;
        site.client_of(&session).await?.trash(&target.path, true).await?;
        Ok::<_, Failure>(target.path.split_last().map_or_else(Path::root, |(above, _)| above))
    };
    match removed.await {
        Ok(above) => to_page(&above),
        Err(Failure { status, line }) => {
            show(&site, &session, target, status, Forms { change: Some(line), ..Forms::default() }).await
        }
    }
}
