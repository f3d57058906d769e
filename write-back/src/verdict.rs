//! Decides whether accepted data is kept after a failed attempt to store it. See `docs/decisions/0101-accepted-writes-are-kept.md`.

use types::{Code, ErrorClass, Reason};

/// The consequence of an error for the data that was to be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryVerdict {
    /// The cluster recovers by itself. The data is kept, and callers wait.
    Transient,
    /// The cause lasts until an operator or another client acts. The data is kept, and callers get the error.
    Blocked,
    /// The writer is fenced, its rights are withdrawn, or the file is sealed, gone or without its key. The data is discarded.
    Final,
}

impl RetryVerdict {
    /// Returns the verdict on an error. The match has no default, so that a new code needs a decision.
    pub(crate) fn classify(class: ErrorClass) -> Self {
        match class.reason() {
            Some(Reason::SafeMode | Reason::KeyDisabled | Reason::KeyUnavailable) => return Self::Blocked,
            // The file has a new encryption key, which the next upload uses.
            Some(Reason::KeyMismatch) => return Self::Transient,
            _ => {}
        }
        match class.code() {
            Code::SessionExpired
            | Code::LeaseLost
            | Code::Denied
            | Code::NotPermitted
            | Code::NotFound
            | Code::IsDirectory => Self::Final,

            Code::NotLeader
            | Code::Busy
            | Code::Unknown
            | Code::TimedOut
            | Code::Io
            | Code::Interrupted
            | Code::Corrupt
            | Code::NoSuchBlock
            | Code::StaleGeneration
            | Code::TokenExpired
            | Code::StoredOtherwise
            | Code::SourceChanged => Self::Transient,
            // Commits are split to fit, so the session holds too many uncommitted blocks at the moment.
            Code::TooLarge => Self::Transient,

            Code::NoDatanodes | Code::NoSpace | Code::QuotaExceeded | Code::LeaseHeld => Self::Blocked,
            // These are unexpected for a commit. An upgrade or a configuration change may resolve them.
            Code::InvalidArgument
            | Code::Incompatible
            | Code::NotSupported
            | Code::BadSequence
            | Code::NameTooLong
            | Code::NotDirectory
            | Code::Exists
            | Code::NotEmpty
            | Code::Cycle
            | Code::NoAttribute
            | Code::LockConflict
            | Code::Deadlock
            | Code::NoLocks
            | Code::TooManyOpen
            | Code::PreconditionFailed
            | Code::NoSuchBucket
            | Code::SymbolicLink
            | Code::TooManyLinks
            | Code::NoSuchUpload
            | Code::NoSuchPart => Self::Blocked,
        }
    }
}

/// Returns whether a request that failed with this error may succeed later.
pub fn is_temporary(error: &client::Error) -> bool {
    RetryVerdict::classify(error.class()) != RetryVerdict::Final
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `Reason` cannot be matched exhaustively outside its crate, and a new one inherits the verdict of its code.
    #[test]
    fn only_reviewed_reasons_discard_data() {
        let reviewed = [
            Reason::ReadOnlySnapshot,
            Reason::NotOwner,
            Reason::NotSuperuser,
            Reason::StickyDirectory,
            Reason::SnapshotsNotAllowed,
            Reason::ImmutableVersion,
            Reason::ObjectLocked,
            Reason::KeyDestroyed,
            Reason::KeyDenied,
            Reason::CustomerKeyRequired,
            Reason::KeyRequired,
        ];
        for reason in Reason::ALL {
            assert_eq!(
                RetryVerdict::classify((*reason).into()) == RetryVerdict::Final,
                reviewed.contains(reason),
                "{reason:?}"
            );
        }
    }
}
