//! Access keys of S3 clients.

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::model::identity::UserKeyPair;
use crate::model::principal::Principal;

/// An access key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AccessKeyRow {
    /// The principal of the requests that are signed with the key.
    #[n(0)]
    pub principal: Principal,
    /// The secret, encrypted under a key that the namenodes do not have.
    #[n(1)]
    #[cbor(with = "minicbor::bytes")]
    pub sealed: Vec<u8>,
    /// The creation time, which the state machine sets.
    #[n(2)]
    pub created: Timestamp,
    /// The user that the key follows. If set, the user's current principal applies instead of `principal`.
    #[n(3)]
    pub user: Option<String>,
    /// The key pair that was created with the key. From level 2 on.
    #[n(4)]
    pub key_pair: Option<UserKeyPair>,
    /// The time from which the key and its key pair are refused. From level 5 on.
    #[n(5)]
    pub expires: Option<Timestamp>,
    /// The policy that limits the key to some S3 requests. Such a key has no key pair. This and the next field need level 5.
    #[n(6)]
    pub policy: Option<String>,
    /// `Some(true)` if an operator has disabled the key.
    #[n(7)]
    pub suspended: Option<bool>,
}

impl AccessKeyRow {
    /// Creates the row of a key for a fixed principal, without any option.
    pub const fn new(principal: Principal, sealed: Vec<u8>, created: Timestamp) -> Self {
        Self { principal, sealed, created, user: None, key_pair: None, expires: None, policy: None, suspended: None }
    }

    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}
