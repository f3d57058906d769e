//! Why an operation fails, as the kernel is told.

use fuser::Errno;
use types::{Code, ErrorKind};
use write_back::Cause;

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
            write_back::Error::Engine(cause) => Self::Errno(errno_for(cause)),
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
            Self::Cluster(error) if error.is_read_only() => Errno::EROFS,
            Self::Cluster(error) => errno_for(error.into()),
        }
    }
}

fn errno_for(cause: Cause) -> Errno {
    match cause {
        Cause::SafeMode => Errno::EROFS,
        // The other codes with this name ask a client to retry, and are not meant for programs.
        Cause::Refused(Code::LockConflict) => Errno::EAGAIN,
        Cause::Refused(code) => named(code.errno_name()),
        Cause::TooLarge => Errno::EFBIG,
        Cause::Stalled | Cause::OutcomeUnknown => Errno::EIO,
    }
}

/// The number behind the name that `types::Code` has for a POSIX caller.
fn named(name: &str) -> Errno {
    let number = match name {
        "EACCES" => libc::EACCES,
        "EBUSY" => libc::EBUSY,
        "EDEADLK" => libc::EDEADLK,
        "EDQUOT" => libc::EDQUOT,
        "EEXIST" => libc::EEXIST,
        "EFBIG" => libc::EFBIG,
        "EINTR" => libc::EINTR,
        "EINVAL" => libc::EINVAL,
        "EISDIR" => libc::EISDIR,
        "ELOOP" => libc::ELOOP,
        "EMLINK" => libc::EMLINK,
        "ENAMETOOLONG" => libc::ENAMETOOLONG,
        "ENODATA" => libc::ENODATA,
        "ENFILE" => libc::ENFILE,
        "ENOENT" => libc::ENOENT,
        "ENOLCK" => libc::ENOLCK,
        "ENOSPC" => libc::ENOSPC,
        "ENOTDIR" => libc::ENOTDIR,
        "ENOTEMPTY" => libc::ENOTEMPTY,
        "EOPNOTSUPP" => libc::EOPNOTSUPP,
        "EPERM" => libc::EPERM,
        "ERANGE" => libc::ERANGE,
        "ESTALE" => libc::ESTALE,
        // What a program on a local file system never sees (a protocol, a deadline, a lost lease) is an I/O error there.
        _ => libc::EIO,
    };
    Errno::from_i32(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names that mean something only between the parts of the store.
    const INTERNAL: [&str; 4] = ["EIO", "EAGAIN", "EPROTO", "ETIMEDOUT"];

    #[test]
    fn every_errno_that_a_program_can_act_on_reaches_it() {
        for code in Code::ALL {
            let name = code.errno_name();
            assert_eq!(named(name) == Errno::EIO, INTERNAL.contains(&name), "{code:?} is {name}");
        }
    }
}
