//! The refusals that concern stripes and margins. Only the leader receives them, when the state has changed since it made a plan.

use minicbor::{Decode, Encode};
use types::{BlockId, Code, ErrorClass, Rejection, StripeId};

/// The reason why a command on a stripe is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum StripeError {
    #[error("{0} does not exist")]
    #[n(0)]
    NotFound(#[n(0)] StripeId),
    #[error("the columns of {0} are malformed, or two of them share a datanode")]
    #[n(1)]
    Malformed(#[n(0)] StripeId),
    #[error("the homes of {0} have changed")]
    #[n(2)]
    HomesChanged(#[n(0)] StripeId),
    #[error("{0} belongs to a stripe")]
    #[n(3)]
    InStripe(#[n(0)] BlockId),
    #[error("{0} has no good replica at the home of its column")]
    #[n(4)]
    NotAtHome(#[n(0)] BlockId),
    #[error("{0} would tolerate fewer losses than its replication requires")]
    #[n(5)]
    Unprotected(#[n(0)] BlockId),
    #[error("the step would lower the margin of {0}")]
    #[n(6)]
    LowersMargin(#[n(0)] BlockId),
    #[error("{0} has no description of its stripe beside it")]
    #[n(7)]
    Undescribed(#[n(0)] BlockId),
    #[error("{0} protects no block of this state, or a newer stripe has replaced it")]
    #[n(8)]
    Obsolete(#[n(0)] StripeId),
}

impl StripeError {
    pub(super) fn rejection(&self) -> Rejection {
        Rejection::new(self.class(), self)
    }

    pub(super) fn class(&self) -> ErrorClass {
        ErrorClass::from(match self {
            Self::NotFound(_) | Self::Obsolete(_) => Code::NoSuchBlock,
            Self::Malformed(_) => Code::InvalidArgument,
            Self::HomesChanged(_)
            | Self::InStripe(_)
            | Self::NotAtHome(_)
            | Self::Unprotected(_)
            | Self::LowersMargin(_)
            | Self::Undescribed(_) => Code::Busy,
        })
    }
}
