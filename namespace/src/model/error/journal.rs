//! The refusals that concern write journals.

use minicbor::{Decode, Encode};
use types::{Code, InodeId};

/// The reason why a command on a write journal is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum JournalError {
    #[error("{inode} cannot have a write journal: {reason}; commit each write separately")]
    #[n(0)]
    NotAllowed {
        #[n(0)]
        inode: InodeId,
        #[n(1)]
        reason: String,
    },
    #[error("the write journal of {inode} was closed or recovered; store the writes that were not synced")]
    #[n(1)]
    Lost {
        #[n(0)]
        inode: InodeId,
    },
    #[error("{place} has no write journal in recovery, so there is no loss to accept")]
    #[n(2)]
    NotRecovering {
        #[n(0)]
        place: String,
    },
    #[error("the records or the checkpoint do not fit the write journal of {inode}")]
    #[n(3)]
    BadRecords {
        #[n(0)]
        inode: InodeId,
    },
}

impl JournalError {
    pub(super) const fn code(&self) -> Code {
        match self {
            Self::NotAllowed { .. } => Code::NotSupported,
            Self::Lost { .. } => Code::LeaseLost,
            Self::NotRecovering { .. } | Self::BadRecords { .. } => Code::InvalidArgument,
        }
    }
}
