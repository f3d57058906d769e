//! Users of the cluster, and the operations on them.

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::model::principal::Principal;

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct UserRow {
    #[n(0)]
    pub principal: Principal,
    /// Whether the user's access keys are rejected.
    #[n(1)]
    pub disabled: bool,
    /// The creation time, which the state machine sets.
    #[n(2)]
    pub created: Timestamp,
}

/// An operation on a user. Requires the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum UserEdit {
    #[n(0)]
    Add {
        #[n(0)]
        principal: Principal,
    },
    /// Changes the fields that are set.
    #[n(1)]
    Change {
        #[n(0)]
        uid: Option<u32>,
        #[n(1)]
        gid: Option<u32>,
        #[n(2)]
        groups: Option<Vec<u32>>,
        #[n(3)]
        disabled: Option<bool>,
    },
    #[n(2)]
    Remove {
        /// Whether to remove the user's access keys too. Otherwise the user must have none.
        #[n(0)]
        with_keys: bool,
    },
}
