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
        let errno =
            if error.is_read_only() || error.is_safe_mode() { libc::EROFS } else { errno(error.code().errno_name()) };
        Self::new(errno, error.to_string())
    }
}

impl From<OperationError> for PyErr {
    /// Python selects the subclass by the number.
    fn from(error: OperationError) -> Self {
        PyOSError::new_err((error.errno, error.message))
    }
}

fn errno(name: &str) -> i32 {
    macro_rules! by_name {
        ($($errno:ident)*) => {
            match name {
                $(stringify!($errno) => libc::$errno,)*
                _ => libc::EIO,
            }
        };
    }
    by_name!(
        EACCES EAGAIN EBUSY EDEADLK EDQUOT EEXIST EFBIG EINTR EINVAL EISDIR ELOOP EMLINK ENAMETOOLONG ENFILE ENODATA ENOENT ENOLCK
        ENOSPC ENOTDIR ENOTEMPTY EOPNOTSUPP EPERM EPROTO ESTALE ETIMEDOUT
    )
}
