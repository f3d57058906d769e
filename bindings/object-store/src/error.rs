//! Converts errors of the client into errors of `object_store`.

use object_store::Error;
use object_store::path::Path;
use types::{Code, Reason};

pub(crate) const NAME: &str = "Ashlar";

/// Converts the error of an operation on `location`, based on its code.
pub(crate) fn store_error(location: &Path, error: client::Error) -> Error {
    let path = location.to_string();
    let class = error.class();
    let source = error.into();
    match class.code() {
        _ if class.reason() == Some(Reason::UnknownClass) => Error::NotSupported { source },
        Code::NotFound => Error::NotFound { path, source },
        Code::PreconditionFailed => Error::Precondition { path, source },
        Code::Denied | Code::NotPermitted => Error::PermissionDenied { path, source },
        Code::NotSupported => Error::NotSupported { source },
        _ => Error::Generic { store: NAME, source },
    }
}

pub(crate) fn already_exists(location: &Path, error: client::Error) -> Error {
    Error::AlreadyExists { path: location.to_string(), source: error.into() }
}

pub(crate) fn precondition_failed(location: &Path, error: client::Error) -> Error {
    Error::Precondition { path: location.to_string(), source: error.into() }
}

pub(crate) fn generic(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Generic { store: NAME, source: source.into() }
}

pub(crate) fn not_supported(feature: &str) -> Error {
    Error::NotSupported { source: format!("{feature} is not supported").into() }
}
