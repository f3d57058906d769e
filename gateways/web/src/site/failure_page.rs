//! Renders failures as pages.

use askama::Template;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use types::Path;

use crate::site::failure::Failure;
use crate::site::page::{Frame, render};
use crate::site::session::Session;
use crate::site::target::Here;

impl Failure {
    /// As a page of a session.
    pub(super) fn page(self, session: &Session) -> Response {
        let frame = Frame::new("Request failed", "", session);
        render(self.status, &Page { frame, line: self.line, place: None })
    }

    /// The same of a path, with the way back to a directory `above` it.
    pub(super) fn page_at(self, session: &Session, path: &Path, above: &Path) -> Response {
        let frame = Frame::new("Request failed", "files", session);
        render(self.status, &Page { frame, line: self.line, place: Some((Here::of(path), Here::of(above))) })
    }
}

#[derive(Template)]
#[template(path = "failure.html")]
struct Page {
    frame: Frame,
    line: String,
    /// What was asked for, if it is a path, and the last directory on the way.
    place: Option<(Here, Here)>,
}

/// Whoever is not signed in learns nothing of what there is.
pub(super) async fn nothing_here(session: Option<Session>) -> Response {
    let failure = Failure::new(StatusCode::NOT_FOUND, "page not found");
    match session {
        Some(session) => failure.page(&session),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
