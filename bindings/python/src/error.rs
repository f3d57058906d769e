//! Errors, and their conversion to `OSError`.

use pyo3::PyErr;
use pyo3::exceptions::PyOSError;

/// The failure of an operation. It is created without the interpreter.
#[derive(Debug)]
pub(crate) struct OperationError {
    errno: i32,
    message: String,
}

impl OperationError {
    pub(crate) fn new(errno: i32, message: impl Into<String>) -> Self {
        Self { errno, message: message.into() }
    }
}

impl From<client::Error> for OperationError {
    fn from(error: client::Error) -> Self {
        Self::new(error.errno(), error.to_string())
    }
}

impl From<OperationError> for PyErr {
    /// Converts to `OSError`. Python selects the subclass from the errno.
    fn from(error: OperationError) -> Self {
        PyOSError::new_err((error.errno, error.message))
    }
}
