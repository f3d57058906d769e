//! The error type of the handlers.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use types::{Code, ErrorKind};

/// A failed request: its HTTP status and the message for the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PageError {
    pub(super) status: StatusCode,
    pub(super) message: String,
}

impl PageError {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    /// Returns the error for a field of a form whose value is invalid.
    pub(super) fn invalid(field: &str, problem: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, format!("{field}: {problem}"))
    }

    pub(super) fn stopping() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "this namenode is stopping")
    }

    pub(super) fn invalid_form_token() -> Self {
        let message = "the form belongs to another session; go back, reload the page and try again";
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub(super) fn superusers_only() -> Self {
        Self::new(StatusCode::FORBIDDEN, "this requires uid 0 or membership in the supergroup; sign in as such a user")
    }

    pub(super) fn json(self) -> Response {
        (self.status, axum::Json(serde_json::json!({ "error": self.message }))).into_response()
    }
}

impl From<client::Error> for PageError {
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
        Self { status, message: error.brief() }
    }
}
