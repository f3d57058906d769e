//! The error codes that all components of Ashlar exchange and report to users.

mod class;
mod reason;
mod rejection;

use std::fmt;

pub use class::ErrorClass;
pub use reason::Reason;
pub use rejection::{RejectedPlace, Rejection};

/// A coarse category of errors, by how the caller should react.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// The request is invalid, and retrying it will not help.
    Invalid,
    /// Something that the request refers to does not exist.
    NotFound,
    /// Something already exists or conflicts with the request.
    Exists,
    /// The caller lacks permission.
    Denied,
    /// A transient failure: the same request may succeed later or on another node.
    Retry,
    /// The caller's lease, generation, term or session has ended or been superseded.
    Fenced,
    /// There is not enough space, or there are too few nodes for the required redundancy.
    Full,
    /// Data differs from what was stored.
    Corrupt,
}

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $kind:ident, $errno:ident, $text:literal;)*) => {
        /// The code of an error. Its number is the wire format and never changes its meaning.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, minicbor::Encode, minicbor::Decode)]
        #[cbor(index_only)]
        pub enum Code {
            $($(#[$doc])* #[n($number)] $name,)*
        }

        impl Code {
            /// All codes, in numeric order.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            pub const fn number(self) -> u32 {
                match self { $(Self::$name => $number,)* }
            }

            pub const fn from_number(number: u32) -> Option<Self> {
                match number { $($number => Some(Self::$name),)* _ => None }
            }

            /// Returns the category that determines how the caller should react.
            pub const fn kind(self) -> ErrorKind {
                match self { $(Self::$name => ErrorKind::$kind,)* }
            }

            /// Returns the name of the errno of an error without a [`Reason`]. [`ErrorClass::errno`] returns the number for any error.
            pub const fn errno_name(self) -> &'static str {
                match self { $(Self::$name => stringify!($errno),)* }
            }

            const fn default_errno(self) -> i32 {
                match self { $(Self::$name => libc::$errno,)* }
            }

            /// Returns the identifier of the code, such as `NotFound`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            const fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

codes! {
    /// The request is malformed or out of range.
    InvalidArgument = 1, Invalid, EINVAL, "invalid argument";
    NameTooLong = 2, Invalid, ENAMETOOLONG, "name too long";
    NotFound = 3, NotFound, ENOENT, "no such file or directory";
    NotDirectory = 4, Invalid, ENOTDIR, "not a directory";
    IsDirectory = 5, Invalid, EISDIR, "is a directory";
    Exists = 6, Exists, EEXIST, "already exists";
    NotEmpty = 7, Exists, ENOTEMPTY, "directory not empty";
    /// A directory cannot move below itself.
    Cycle = 8, Invalid, EINVAL, "a directory cannot be moved into itself";
    /// Another session is writing the file.
    LeaseHeld = 9, Retry, EBUSY, "being written by another client";
    /// The caller does not, or no longer, hold the lease of the file.
    LeaseLost = 10, Fenced, EIO, "the lease on the file is lost";
    SessionExpired = 11, Fenced, EIO, "the session has ended";
    /// The block has moved to another generation.
    StaleGeneration = 12, Fenced, ESTALE, "stale generation of a block";
    NoSuchBlock = 13, NotFound, EIO, "no such block";
    /// Too few datanodes have free space for the request.
    NoDatanodes = 14, Full, ENOSPC, "not enough datanodes with free space";
    NoSpace = 15, Full, ENOSPC, "no space left";
    Denied = 16, Denied, EACCES, "permission denied";
    /// This member is not the leader, or cannot reach a majority.
    NotLeader = 17, Retry, EAGAIN, "not the leader";
    /// A queue or a budget is full.
    Busy = 18, Retry, EAGAIN, "too busy";
    /// The outcome is not known; the same sequence number may be sent again.
    Unknown = 19, Retry, EAGAIN, "outcome unknown";
    Corrupt = 20, Corrupt, EIO, "stored bytes are damaged";
    /// The other side speaks another protocol or version, or belongs to another cluster.
    Incompatible = 21, Invalid, EPROTO, "incompatible peer";
    NotSupported = 22, Invalid, EOPNOTSUPP, "not supported";
    /// The caller skipped or reused a sequence number.
    BadSequence = 23, Invalid, EIO, "sequence number out of order";
    /// A deadline passed.
    TimedOut = 24, Retry, ETIMEDOUT, "timed out";
    /// A local disk, socket or thread has failed.
    Io = 25, Retry, EIO, "input/output error";
    TooLarge = 26, Invalid, EFBIG, "too large";
    /// Only the owner or the superuser may do this, regardless of the mode.
    NotPermitted = 27, Denied, EPERM, "operation not permitted";
    /// The quota of a directory is exhausted; the disks may still have space.
    QuotaExceeded = 28, Full, EDQUOT, "quota exceeded";
    /// The extended attribute does not exist.
    NoAttribute = 29, NotFound, ENODATA, "no such attribute";
    /// Another owner holds a conflicting lock.
    LockConflict = 30, Retry, EAGAIN, "locked by another owner";
    /// Waiting for the lock would deadlock, because its holder waits for the caller.
    Deadlock = 31, Denied, EDEADLK, "deadlock between locks";
    NoLocks = 32, Full, ENOLCK, "too many locks";
    /// The caller cancelled the wait.
    Interrupted = 33, Retry, EINTR, "interrupted";
    TooManyOpen = 34, Full, ENFILE, "too many open files";
    /// The request has a block for an inline file, or inline bytes for a file stored in blocks.
    StoredOtherwise = 35, Exists, EAGAIN, "stored in another form";
    /// The current state does not satisfy the condition of the request.
    PreconditionFailed = 36, Exists, EEXIST, "precondition failed";
    NoSuchBucket = 37, NotFound, ENOENT, "no such bucket";
    /// The path contains a symbolic link. The client follows up to 40 of them.
    SymbolicLink = 38, Invalid, ELOOP, "too many levels of symbolic links";
    TooManyLinks = 39, Invalid, EMLINK, "too many links";
    /// The multipart upload has ended or never existed.
    NoSuchUpload = 40, NotFound, ENOENT, "no such upload";
    /// A part of a multipart upload is missing, or does not match its description.
    NoSuchPart = 41, NotFound, ENOENT, "no such part";
    /// The source of a copy has changed since the caller read it.
    SourceChanged = 42, Retry, EAGAIN, "the source has changed";
    /// The block token has expired. An authorized client can get a new one from a namenode.
    TokenExpired = 43, Retry, EAGAIN, "the block token has expired";
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_unique_and_read_back() {
        for (index, code) in Code::ALL.iter().enumerate() {
            assert_eq!(code.number() as usize, index + 1);
            assert_eq!(Code::from_number(code.number()), Some(*code));
        }
        assert_eq!(Code::from_number(0), None);
        assert_eq!(Code::from_number(9999), None);
    }
}
