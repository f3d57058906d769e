//! The result type of operations, which fail with a refusal or because the state is unreadable.

use crate::model::error::{
    EncryptionError, Error, FeedError, JournalError, NotificationError, SnapshotError, VersionError,
};
use crate::model::view::ViewError;

/// The result of an operation that can be refused.
pub(crate) type Outcome<T> = Result<T, QueryError>;

/// The failure of an operation: a refusal, or an error reading the state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    #[error(transparent)]
    Refused(Error),
    #[error(transparent)]
    View(ViewError),
}

impl From<Error> for QueryError {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl From<ViewError> for QueryError {
    fn from(error: ViewError) -> Self {
        Self::View(error)
    }
}

impl From<SnapshotError> for QueryError {
    fn from(error: SnapshotError) -> Self {
        Error::from(error).into()
    }
}

impl From<VersionError> for QueryError {
    fn from(error: VersionError) -> Self {
        Error::from(error).into()
    }
}

impl From<JournalError> for QueryError {
    fn from(error: JournalError) -> Self {
        Error::from(error).into()
    }
}

impl From<EncryptionError> for QueryError {
    fn from(error: EncryptionError) -> Self {
        Error::from(error).into()
    }
}

impl From<NotificationError> for QueryError {
    fn from(error: NotificationError) -> Self {
        Error::from(error).into()
    }
}

impl From<FeedError> for QueryError {
    fn from(error: FeedError) -> Self {
        Error::from(error).into()
    }
}
