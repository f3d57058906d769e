//! Named policies for S3 requests, and their attachment to users and groups.

use proto::v1;
use types::Timestamp;

/// A policy in the language of AWS that users and groups refer to by its name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NamedPolicy {
    /// The name of the policy.
    pub name: String,
    /// The JSON document. Only S3 gateways parse it, and deny everything under one that they cannot read.
    pub document: String,
    /// The time of the last change, or zero if it is unknown. In a merge of two clusters, the later one wins.
    pub changed: Timestamp,
}

impl NamedPolicy {
    /// Creates a policy whose time is unknown.
    pub const fn new(name: String, document: String) -> Self {
        Self { name, document, changed: Timestamp::EPOCH }
    }

    pub(crate) fn from_wire(v1::NamedPolicy { name, document, changed }: v1::NamedPolicy) -> Self {
        Self { name, document, changed: Timestamp::from_nanos(changed) }
    }

    pub(crate) fn to_wire(&self) -> v1::NamedPolicy {
        v1::NamedPolicy { name: self.name.clone(), document: self.document.clone(), changed: self.changed.nanos() }
    }
}

/// What an operator has decided about the S3 requests of a user, or of the members of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct S3Rights {
    /// The names of the attached policies, sorted.
    pub policies: Vec<String>,
    /// Whether the user has only what policies allow, and no other interface. Never set for a group.
    pub s3_only: bool,
    /// As in [`NamedPolicy`].
    pub changed: Timestamp,
}

impl S3Rights {
    /// Creates rights whose time is unknown.
    pub const fn new(policies: Vec<String>, s3_only: bool) -> Self {
        Self { policies, s3_only, changed: Timestamp::EPOCH }
    }

    pub(crate) fn from_wire(v1::S3Rights { policies, s3_only, changed }: v1::S3Rights) -> Self {
        Self { policies, s3_only, changed: Timestamp::from_nanos(changed) }
    }

    pub(crate) fn to_wire(&self) -> v1::S3Rights {
        v1::S3Rights { policies: self.policies.clone(), s3_only: self.s3_only, changed: self.changed.nanos() }
    }
}

/// The policies that apply to the S3 requests of a user: its own, and those of its groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EffectiveRights {
    /// The policies. One that does not exist has an empty document.
    pub policies: Vec<NamedPolicy>,
    /// Whether the user has only what policies allow.
    pub s3_only: bool,
}

impl EffectiveRights {
    /// An older namenode sends none, and has none.
    pub(crate) fn from_wire(wire: Option<v1::EffectiveRights>) -> Self {
        let v1::EffectiveRights { policies, s3_only } = wire.unwrap_or_default();
        Self { policies: policies.into_iter().map(NamedPolicy::from_wire).collect(), s3_only }
    }
}
