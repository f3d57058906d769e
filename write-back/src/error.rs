//! Errors of the engine.

use types::{Code, ErrorClass, Reason};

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
    #[error("{}", describe(*.0))]
    Refused(ErrorClass),
    #[error("no data was stored within the timeout")]
    Stalled,
    #[error("the write is too large")]
    TooLarge,
    #[error("cannot determine whether an append was applied")]
    OutcomeUnknown,
}

fn describe(class: ErrorClass) -> String {
    match class.reason() {
        Some(reason) => reason.to_string(),
        None => format!("the cluster refused the data ({:?})", class.code()),
    }
}

impl Cause {
    /// Returns the code and the reason under which the failure is reported.
    pub fn class(self) -> ErrorClass {
        match self {
            Self::Refused(class) => class,
            Self::TooLarge => Code::TooLarge.into(),
            Self::Stalled | Self::OutcomeUnknown => Code::Io.into(),
        }
    }
}

impl Error {
    /// Returns the reason of the failure.
    pub fn cause(&self) -> Cause {
        match self {
            Self::Cluster(error) => Cause::Refused(error.class()),
            Self::Engine(cause) => *cause,
        }
    }

    pub(crate) fn is_safe_mode(&self) -> bool {
        self.cause().class().reason() == Some(Reason::SafeMode)
    }

    /// Returns whether a request of this operation failed with `code`.
    pub(crate) fn has_code(&self, code: Code) -> bool {
        matches!(self, Self::Cluster(error) if error.code() == code)
    }
}
