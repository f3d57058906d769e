//! The failures of tasks and decoded reads.

use std::ops::Range;

use types::{BlockId, Code, GenStamp};

use crate::stripe::verify::ParityMismatch;
use crate::stripe::{LayoutError, LocateError};

/// The reason why a range of a column could not be read from any source.
#[derive(Debug, Clone, thiserror::Error)]
#[error("cannot read {block}: {reason}")]
pub(super) struct ColumnError {
    pub(super) block: BlockId,
    /// The part of the column that is unreadable: one chunk, or the whole block.
    pub(super) range: Range<u64>,
    pub(super) code: Code,
    pub(super) reason: String,
}

/// The reason why `EncodeStripe` or `CheckStripe` failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum StripeTaskError {
    #[error(transparent)]
    Invalid(#[from] LayoutError),
    #[error(transparent)]
    Source(#[from] ColumnError),
    #[error("cannot store {block}: {reason}")]
    Target { block: BlockId, code: Code, reason: String },
    #[error("wrong parity: {0}")]
    Mismatch(#[from] ParityMismatch),
}

impl StripeTaskError {
    pub(super) const fn code(&self) -> Code {
        match self {
            Self::Invalid(_) => Code::InvalidArgument,
            Self::Source(ColumnError { code, .. }) | Self::Target { code, .. } => *code,
            Self::Mismatch(_) => Code::Corrupt,
        }
    }
}

/// The reason why a decoded read failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("the decoder is not on this datanode")]
    OtherNode,
    #[error(transparent)]
    Locate(#[from] LocateError),
    #[error("the block has generation {0} in the stripe")]
    Generation(GenStamp),
    #[error("the block has a replica, and this datanode is at its limit max_decodes")]
    Busy,
    #[error("too few columns are readable at offset {offset} of the block: {reason}")]
    TooFewColumns { offset: u64, reason: String },
    #[error("no combination of columns matches the writer's checksum at offset {offset} of the block")]
    Unverified { offset: u64 },
}

impl DecodeError {
    /// Returns the code for the reader. It is never `Corrupt` or `NoSuchBlock`, which readers report as a damaged replica.
    pub(crate) const fn code(&self) -> Code {
        match self {
            Self::Busy => Code::Busy,
            Self::Generation(_) => Code::StaleGeneration,
            Self::OtherNode | Self::Locate(_) | Self::TooFewColumns { .. } | Self::Unverified { .. } => Code::Io,
        }
    }
}
