//! The refusals that concern object versions, object lock and lifecycle rules.

use types::{Code, Reason, Timestamp};

refusals! {
    /// The refusal of an operation on versions, or of one that versions prevent.
    enum VersionError;
    rows {
        Immutable = 0 { 0 place: String } => Reason::ImmutableVersion, of place,
            ("is a version of an object and cannot be changed"), remedy ("replace or delete it through S3");
        HasVersions = 1 { 0 place: String } => Reason::ImmutableVersion, of place,
            ("contains versions of objects and cannot be moved or removed"), remedy ("delete them through S3");
        HasVersionedBucket = 2 { 0 place: String, 1 bucket: String } => Reason::ImmutableVersion, of place,
            ("cannot be removed, because the bucket {bucket} has versioning"), remedy ("delete the bucket through S3");
        InNestedBucket = 3 { 0 place: String } => Reason::ImmutableVersion, of place,
            ("lies in another bucket that has versioning"), remedy ("use that bucket");
        NotFound = 4 { 0 place: String } => Code::NotFound, at place, ("no such version");
        IsMarker = 5 { 0 place: String } => Code::NoAttribute, ("the version of {place} is a delete marker");
        LegalHold = 6 { 0 place: String } => Reason::ObjectLocked, ("the version of {place} is under legal hold");
        Retained = 7 { 0 place: String, 1 until: Timestamp } => Reason::ObjectLocked,
            ("the version of {place} is protected by object lock until {}", super::rfc3339(*until));
        NoObjectLock = 8 { 0 bucket: String } => Code::InvalidArgument,
            ("the bucket {bucket} does not have object lock"), remedy ("enable it first");
        RetentionInPast = 9 { 0 place: String } => Code::InvalidArgument,
            ("the retention of {place} must end in the future");
        InvalidPeriod = 10 => Code::InvalidArgument, ("a default retention must be between 1 day and 100 years");
        CannotSuspend = 11 { 0 bucket: String } => Code::PreconditionFailed,
            ("the bucket {bucket} has object lock, so its versioning cannot be suspended");
        VersioningNeeded = 12 { 0 bucket: String } => Code::PreconditionFailed,
            ("object lock needs versioning"), remedy ("enable it on the bucket {bucket} first");
        CannotRename = 13 { 0 bucket: String } => Code::NotSupported,
            ("objects cannot be renamed in the bucket {bucket}, which has versioning"),
            remedy ("copy and delete them instead");
        InvalidLifecycle = 14 { 0 reason: String } => Code::InvalidArgument, ("{reason}");
        CannotImport = 15 { 0 place: String, 1 reason: String } => Code::InvalidArgument,
            ("cannot import a version of {place}: {reason}");
    }
}
