//! Renders failures as pages.

use askama::Template;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use types::Path;

use crate::site::failure::PageError;
use crate::site::page::{PageFrame, render};
use crate::site::session::WebSession;
use crate::site::target::PathView;

impl PageError {
    /// Renders the error for a signed-in user.
    pub(super) fn page(self, session: &WebSession) -> Response {
        let frame = PageFrame::new("Request failed", "", session);
        render(self.status, &ErrorPage { frame, message: self.message, place: None })
    }

    /// Renders an error about `path`, with a link to the directory `ancestor`.
    pub(super) fn page_at(self, session: &WebSession, path: &Path, ancestor: &Path) -> Response {
        let frame = PageFrame::new("Request failed", "files", session);
        render(
            self.status,
            &ErrorPage { frame, message: self.message, place: Some((PathView::new(path), PathView::new(ancestor))) },
        )
    }
}

#[derive(Template)]
#[template(path = "failure.html")]
struct ErrorPage {
    frame: PageFrame,
    message: String,
    /// The requested path and its deepest existing ancestor, if the request was for a path.
    place: Option<(PathView, PathView)>,
}

/// Handles unknown routes. Without a session, the response has no body and thus reveals no navigation.
pub(super) async fn not_found(session: Option<WebSession>) -> Response {
    let error = PageError::new(StatusCode::NOT_FOUND, "page not found");
    match session {
        Some(session) => error.page(&session),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
