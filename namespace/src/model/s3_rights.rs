//! Named policies, and their attachment to users and groups. From level 5 on.
//!
//! Only S3 gateways parse and enforce the documents.

use minicbor::{Decode, Encode};
use types::Timestamp;

/// A policy that users and groups refer to by its name.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NamedPolicyRow {
    #[n(0)]
    pub document: String,
    /// The time of the last change in any cluster, or zero if that is unknown.
    #[n(1)]
    pub changed: Timestamp,
}

/// What an operator has decided about the S3 requests of a user, or of the members of a group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct S3Rights {
    /// The sorted names of the attached policies.
    #[n(0)]
    pub policies: Vec<String>,
    /// Whether the user has only what policies allow, and no other interface. Never set for a group.
    #[n(1)]
    pub s3_only: bool,
    /// As in [`NamedPolicyRow`]. The record outlives its last policy, so that a merge carries the detachment.
    #[n(2)]
    pub changed: Timestamp,
}

/// The policies that apply to the S3 requests of a principal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EffectiveRights {
    /// The names and documents. The document of a missing policy is empty, so that gateways deny everything.
    pub policies: Vec<(String, String)>,
    pub s3_only: bool,
}
