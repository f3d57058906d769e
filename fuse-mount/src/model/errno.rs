//! Why an operation fails, as the kernel is told.

use fuser::Errno;
use types::{Code, ErrorClass, ErrorKind};

/// A failed operation.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The cluster's answer.
    Cluster(client::Error),
    /// Found here.
    Errno(Errno),
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        Self::Cluster(error)
    }
}

impl From<write_back::Error> for Failure {
    fn from(error: write_back::Error) -> Self {
        match error {
            write_back::Error::Cluster(error) => Self::Cluster(error),
            write_back::Error::Engine(cause) => Self::Errno(errno_for(cause.class())),
        }
    }
}

impl From<Errno> for Failure {
    fn from(errno: Errno) -> Self {
        Self::Errno(errno)
    }
}

impl Failure {
    /// The same failure of an operation on an inode that the kernel knows. `ESTALE` has the kernel look the name up again: another machine may
    /// have replaced the file.
    pub(crate) fn of_inode(self) -> Self {
        match self {
            Self::Cluster(error) if error.code() == Code::NotFound => Self::Errno(Errno::ESTALE),
            other => other,
        }
    }

    /// Nobody answered in time.
    pub(crate) fn is_late(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.code() == Code::TimedOut)
    }

    /// The caller has no right to it.
    pub(crate) fn is_denied(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.code() == Code::Denied)
    }

    /// The same request may succeed later: a namenode cannot be reached, for example.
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
        (Code::LockConflict, errno) => Errno::from_i32(errno),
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
