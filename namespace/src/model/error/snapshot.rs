//! The refusals that concern snapshots.

use minicbor::{Decode, Encode};
use types::Code;

/// The refusal of an operation on snapshots, or of one that snapshots prevent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum SnapshotError {
    #[error("{place} does not allow snapshots; the superuser can allow them with `ashlar fs snapshot allow`")]
    #[n(0)]
    NotAllowed {
        #[n(0)]
        place: String,
    },
    #[error(
        "{name:?} is not a valid snapshot name; use 1 to 255 bytes without slashes or control characters, other than . and .."
    )]
    #[n(1)]
    InvalidName {
        #[n(0)]
        name: String,
    },
    #[error("{place} already has a snapshot named {name:?}")]
    #[n(2)]
    Exists {
        #[n(0)]
        place: String,
        #[n(1)]
        name: String,
    },
    #[error("{place} has no snapshot named {name:?}")]
    #[n(3)]
    NotFound {
        #[n(0)]
        place: String,
        #[n(1)]
        name: String,
    },
    #[error("the snapshot has been deleted")]
    #[n(4)]
    Deleted,
    #[error(
        "{place} has reached its limit of {limit} snapshots; delete one, or raise the limit with `ashlar fs snapshot allow`"
    )]
    #[n(5)]
    LimitReached {
        #[n(0)]
        place: String,
        #[n(1)]
        limit: u32,
    },
    #[error(
        "the snapshot limit of {place} must be between {least}, which its snapshots and schedules need, and {most}"
    )]
    #[n(6)]
    InvalidLimit {
        #[n(0)]
        place: String,
        #[n(1)]
        least: u32,
        #[n(2)]
        most: u32,
    },
    #[error("invalid snapshot schedule for {place}: {reason}")]
    #[n(7)]
    InvalidSchedule {
        #[n(0)]
        place: String,
        #[n(1)]
        reason: String,
    },
    #[error("the name .snapshot is reserved in {place} for its snapshots; use another name")]
    #[n(8)]
    ReservedName {
        #[n(0)]
        place: String,
    },
    #[error("{place} has an entry named .snapshot; rename it before you allow snapshots")]
    #[n(9)]
    NameInUse {
        #[n(0)]
        place: String,
    },
    #[error("{place} cannot be removed, because {directory} has snapshots; delete them with `ashlar fs snapshot rm`")]
    #[n(10)]
    HasSnapshots {
        #[n(0)]
        place: String,
        #[n(1)]
        directory: String,
    },
}

impl SnapshotError {
    pub(super) const fn code(&self) -> Code {
        match self {
            Self::NotAllowed { .. } | Self::ReservedName { .. } => Code::NotPermitted,
            Self::InvalidName { .. } | Self::InvalidLimit { .. } | Self::InvalidSchedule { .. } => {
                Code::InvalidArgument
            }
            Self::Exists { .. } | Self::NameInUse { .. } => Code::Exists,
            Self::NotFound { .. } | Self::Deleted => Code::NotFound,
            Self::LimitReached { .. } => Code::QuotaExceeded,
            Self::HasSnapshots { .. } => Code::NotEmpty,
        }
    }
}
