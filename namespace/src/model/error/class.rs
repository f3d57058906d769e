//! The refusals that concern storage classes.

use minicbor::{Decode, Encode};
use types::Code;

/// The reason why an operation with a storage class is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum StorageClassError {
    #[error("{name:?} is not a storage class; use one of {}", known.join(", "))]
    #[n(0)]
    Unknown {
        #[n(0)]
        name: String,
        #[n(1)]
        known: Vec<String>,
    },
    #[error("invalid storage class: {reason}")]
    #[n(1)]
    Invalid {
        #[n(0)]
        reason: String,
    },
    #[error("the cluster already has {limit} storage classes; redefine one of them")]
    #[n(2)]
    TooMany {
        #[n(0)]
        limit: u32,
    },
    #[error("{place}: another operation has changed the storage class before this one finished; repeat it")]
    #[n(3)]
    Superseded {
        #[n(0)]
        place: String,
    },
}

impl StorageClassError {
    pub(super) const fn code(&self) -> Code {
        match self {
            Self::Unknown { .. } | Self::Invalid { .. } | Self::TooMany { .. } => Code::InvalidArgument,
            Self::Superseded { .. } => Code::PreconditionFailed,
        }
    }
}
