//! Errors of the engine.

use types::Code;

/// A failed operation on a buffered file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request that this operation sent has failed.
    #[error(transparent)]
    Cluster(#[from] client::Error),
    /// The state of the engine prevents the operation, for example an earlier failure to store the file.
    #[error(transparent)]
    Engine(#[from] Cause),
}

/// The reason of a failure, in a form that can be recorded and reported again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("the cluster refused the data ({0:?})")]
    Refused(Code),
    #[error("the cluster is in safe mode")]
    SafeMode,
    #[error("no data was stored within the timeout")]
    Stalled,
    #[error("the write is too large")]
    TooLarge,
    #[error("cannot determine whether an append was applied")]
    OutcomeUnknown,
}

impl From<&client::Error> for Cause {
    fn from(error: &client::Error) -> Self {
        if error.is_safe_mode() { Self::SafeMode } else { Self::Refused(error.code()) }
    }
}

impl Error {
    /// Returns the reason of the failure.
    pub fn cause(&self) -> Cause {
        match self {
            Self::Cluster(error) => error.into(),
            Self::Engine(cause) => *cause,
        }
    }

    /// Returns whether a request of this operation failed with `code`.
    pub(crate) fn has_code(&self, code: Code) -> bool {
        matches!(self, Self::Cluster(error) if error.code() == code)
    }
}
