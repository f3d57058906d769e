//! Errors of the engine.

use types::{Code, ErrorClass};

use crate::verdict::is_temporary;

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
    /// Earlier data is kept and retried until this refusal ends.
    #[error("{}", describe(*.0))]
    Blocked(ErrorClass),
    #[error("no data was stored within the timeout")]
    Stalled,
    #[error("the write is too large")]
    TooLarge,
    #[error("cannot determine whether an append was applied")]
    OutcomeUnknown,
    #[error("the file is being emptied")]
    Superseded,
    #[error("another client has changed the file since the write was reported as failed")]
    Conflict,
}

fn describe(class: ErrorClass) -> String {
    match class.reason() {
        Some(reason) => reason.to_string(),
        None => format!("the cluster refused the data: {}", class.code()),
    }
}

impl Cause {
    /// Returns the code and the reason under which the failure is reported.
    pub fn class(self) -> ErrorClass {
        match self {
            Self::Refused(class) | Self::Blocked(class) => class,
            Self::TooLarge => Code::TooLarge.into(),
            Self::Stalled | Self::OutcomeUnknown | Self::Superseded | Self::Conflict => Code::Io.into(),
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

    /// Returns whether the same operation may succeed later.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Cluster(error) => is_temporary(error),
            Self::Engine(Cause::Blocked(_) | Cause::Stalled) => true,
            Self::Engine(
                Cause::Refused(_) | Cause::TooLarge | Cause::OutcomeUnknown | Cause::Superseded | Cause::Conflict,
            ) => false,
        }
    }

    /// Returns whether a request of this operation failed with `code`.
    pub(crate) fn has_code(&self, code: Code) -> bool {
        matches!(self, Self::Cluster(error) if error.code() == code)
    }
}
