//! What goes wrong, as a page and as JSON.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use types::{Code, ErrorKind};

/// Why there is no page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) status: StatusCode,
    pub(super) line: String,
}

impl Failure {
    pub(super) fn new(status: StatusCode, line: impl Into<String>) -> Self {
        Self { status, line: line.into() }
    }

    pub(super) fn stopping() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "this namenode is stopping")
    }

    pub(super) fn forged() -> Self {
        let line = "the form belongs to another session; go back, reload the page and try again";
        Self::new(StatusCode::FORBIDDEN, line)
    }

    pub(super) fn superusers_only() -> Self {
        Self::new(
            StatusCode::FORBIDDEN,
            "this requires uid 0 or membership in the supergroup; sign in with the key of such a user",
        )
    }

    pub(super) fn json(self) -> Response {
        (self.status, axum::Json(serde_json::json!({ "error": self.line }))).into_response()
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        let status = match (error.code(), error.kind()) {
            (Code::NotFound, _) | (_, ErrorKind::NotFound) => StatusCode::NOT_FOUND,
            (_, ErrorKind::Denied) => StatusCode::FORBIDDEN,
            (_, ErrorKind::Exists) => StatusCode::CONFLICT,
            (_, ErrorKind::Invalid) => StatusCode::BAD_REQUEST,
            (_, ErrorKind::Full) => StatusCode::INSUFFICIENT_STORAGE,
            (_, ErrorKind::Retry | ErrorKind::Fenced) => StatusCode::SERVICE_UNAVAILABLE,
            (_, ErrorKind::Corrupt) => StatusCode::BAD_GATEWAY,
        };
        Self { status, line: error.brief() }
    }
}
