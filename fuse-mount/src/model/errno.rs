//! The errors of operations, and their mapping to errnos.

use fuser::Errno;
use types::{Code, ErrorClass, ErrorKind};

/// A failed operation.
#[derive(Debug)]
pub(crate) enum FuseError {
    /// An error from the cluster.
    Cluster(client::Error),
    /// An error that the mount has detected itself.
    Errno(Errno),
}

impl From<client::Error> for FuseError {
    fn from(error: client::Error) -> Self {
        Self::Cluster(error)
    }
}

impl From<write_back::Error> for FuseError {
    fn from(error: write_back::Error) -> Self {
        match error {
            write_back::Error::Cluster(error) => Self::Cluster(error),
            write_back::Error::Engine(cause) => Self::Errno(errno_for(cause.class())),
        }
    }
}

impl From<Errno> for FuseError {
    fn from(errno: Errno) -> Self {
        Self::Errno(errno)
    }
}

impl FuseError {
    /// Maps "not found" to `ESTALE`, for operations on an inode. The kernel then looks the name up again, because
    /// another machine may have replaced the file.
    pub(crate) fn stale_if_missing(self) -> Self {
        match self {
            Self::Cluster(error) if error.code() == Code::NotFound => Self::Errno(Errno::ESTALE),
            other => other,
        }
    }

    /// Returns whether the request to the cluster timed out.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.code() == Code::TimedOut)
    }

    /// Returns whether a retry may succeed, for example because no namenode was reachable.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.kind() == ErrorKind::Retry)
    }

    pub(crate) fn errno(&self) -> Errno {
        match self {
            Self::Errno(errno) => *errno,
            Self::Cluster(error) => errno_for(error.class()),
        }
    }
}

/// Returns the errno of a class, or `EIO` for a failure that programs do not expect from a local file system.
fn errno_for(class: ErrorClass) -> Errno {
    match (class.code(), class.errno()) {
        (Code::LockConflict, errno) | (_, errno @ libc::ENOKEY) => Errno::from_i32(errno),
        (Code::Io, _) | (_, libc::EAGAIN | libc::EPROTO | libc::ETIMEDOUT) => Errno::EIO,
        (_, errno) => Errno::from_i32(errno),
    }
}

#[cfg(test)]
mod tests {
    use types::Reason;

    use super::*;

    #[test]
    fn only_failures_inside_the_cluster_become_io_errors() {
        for code in [Code::NotLeader, Code::Busy, Code::Unknown, Code::TimedOut, Code::Incompatible] {
            assert_eq!(errno_for(code.into()), Errno::EIO, "{code:?}");
        }
        assert_eq!(errno_for(Reason::AdminConflict.into()), Errno::EIO);
        assert_eq!(errno_for(Code::LockConflict.into()), Errno::EAGAIN);
        assert_eq!(errno_for(Code::StaleGeneration.into()), Errno::ESTALE);
        assert_eq!(errno_for(Reason::SafeMode.into()), Errno::EROFS);
    }
}
