//! The errors of this crate.

use std::error::Error;
use std::time::Duration;

use access_keys::SecretError;
use http::StatusCode;

/// The reason why the settings of a target are unusable, or why it has not acknowledged a message.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    #[error("{0}")]
    Settings(&'static str),
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error("no answer within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("HTTP status {0}")]
    Status(StatusCode),
    #[error("HTTP status {0}; redirects are not followed, so give the target its final URL")]
    Redirect(StatusCode),
    #[error("the topic {0} does not exist, or this user may not see it")]
    NoTopic(String),
    #[error("the records exceed the size that the topic accepts")]
    TooLarge,
    #[error("{0}")]
    Certificate(String),
    #[error("{0}")]
    Transport(String),
}

impl TargetError {
    /// Returns whether the target objects to the content of a request, so that it may accept other records.
    pub fn is_refusal(&self) -> bool {
        use StatusCode as Status;
        match self {
            Self::Status(
                Status::UNAUTHORIZED | Status::FORBIDDEN | Status::REQUEST_TIMEOUT | Status::TOO_MANY_REQUESTS,
            ) => false,
            Self::Status(status) => status.is_client_error(),
            other => matches!(other, Self::TooLarge),
        }
    }

    /// Keeps the root cause of an error.
    pub(crate) fn transport(error: impl Error + 'static) -> Self {
        let cause = tls_trust::describe_failure(&error, "give the target its authority with --ca-file");
        // The Kafka client puts the cause of its retries into the text.
        Self::Transport(cause.rsplit("Source: ").next().unwrap_or_default().to_owned())
    }
}
