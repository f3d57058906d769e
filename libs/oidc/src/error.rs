//! The refusals of a token, by what the caller can do.

use std::time::SystemTime;

/// The reason why a token is refused. No message contains an unverified part of the token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The token is malformed, is not valid yet, or has a wrong issuer, algorithm, signature, audience or nonce.
    #[error("{0}")]
    Invalid(String),
    /// The token has expired.
    #[error("{0}")]
    Expired(String),
    /// The token is valid, and proves that its subject fails one of the `required_claims`.
    #[error("{reason}")]
    Denied {
        /// The requirement that is not met.
        reason: String,
        /// The name of the provider.
        provider: String,
        /// The claim `sub`.
        subject: String,
        /// The claim `iat`, else the start of 1970.
        issued_at: SystemTime,
    },
    /// The token is valid, but refers to another source for one of the `required_claims`.
    #[error("{0}")]
    Incomplete(String),
    /// The key that the token needs cannot be loaded. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
}

impl VerifyError {
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid(message.into())
    }
}
