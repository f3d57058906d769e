//! The refusals that concern object versions, object lock and lifecycle rules.

use minicbor::{Decode, Encode};
use types::{Code, Timestamp};

/// The refusal of an operation on versions, or of one that versions prevent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum VersionError {
    #[error("{place} is a version of an object and cannot be changed; replace or delete it through S3")]
    #[n(0)]
    Immutable {
        #[n(0)]
        place: String,
    },
    #[error("{place} contains versions of objects and cannot be moved or removed; delete them through S3")]
    #[n(1)]
    HasVersions {
        #[n(0)]
        place: String,
    },
    #[error("{place} cannot be removed, because the bucket {bucket} has versioning; delete the bucket through S3")]
    #[n(2)]
    HasVersionedBucket {
        #[n(0)]
        place: String,
        #[n(1)]
        bucket: String,
    },
    #[error("{place} lies in another bucket that has versioning; use that bucket")]
    #[n(3)]
    InNestedBucket {
        #[n(0)]
        place: String,
    },
    #[error("{place}: no such version")]
    #[n(4)]
    NotFound {
        #[n(0)]
        place: String,
    },
    #[error("the version of {place} is a delete marker")]
    #[n(5)]
    IsMarker {
        #[n(0)]
        place: String,
    },
    #[error("the version of {place} is under legal hold")]
    #[n(6)]
    LegalHold {
        #[n(0)]
        place: String,
    },
    #[error("the version of {place} is protected by object lock until {}", super::rfc3339(*.until))]
    #[n(7)]
    Retained {
        #[n(0)]
        place: String,
        #[n(1)]
        until: Timestamp,
    },
    #[error("the bucket {bucket} does not have object lock; enable it first")]
    #[n(8)]
    NoObjectLock {
        #[n(0)]
        bucket: String,
    },
    #[error("the retention of {place} must end in the future")]
    #[n(9)]
    RetentionInPast {
        #[n(0)]
        place: String,
    },
    #[error("a default retention must be between 1 day and 100 years")]
    #[n(10)]
    InvalidPeriod,
    #[error("the bucket {bucket} has object lock, so its versioning cannot be suspended")]
    #[n(11)]
    CannotSuspend {
        #[n(0)]
        bucket: String,
    },
    #[error("object lock needs versioning; enable it on the bucket {bucket} first")]
    #[n(12)]
    VersioningNeeded {
        #[n(0)]
        bucket: String,
    },
    #[error("objects cannot be renamed in the bucket {bucket}, which has versioning; copy and delete them instead")]
    #[n(13)]
    CannotRename {
        #[n(0)]
        bucket: String,
    },
    #[error("{reason}")]
    #[n(14)]
    InvalidLifecycle {
        #[n(0)]
        reason: String,
    },
}

impl VersionError {
    pub(super) const fn code(&self) -> Code {
        match self {
            Self::Immutable { .. }
            | Self::HasVersions { .. }
            | Self::HasVersionedBucket { .. }
            | Self::InNestedBucket { .. }
            | Self::LegalHold { .. }
            | Self::Retained { .. } => Code::NotPermitted,
            Self::NotFound { .. } => Code::NotFound,
            Self::IsMarker { .. } => Code::NoAttribute,
            Self::NoObjectLock { .. }
            | Self::RetentionInPast { .. }
            | Self::InvalidPeriod
            | Self::InvalidLifecycle { .. } => Code::InvalidArgument,
            Self::CannotSuspend { .. } | Self::VersioningNeeded { .. } => Code::PreconditionFailed,
            Self::CannotRename { .. } => Code::NotSupported,
        }
    }
}
