//! The steps of a plan. Each is one request, and refers to accounts by name, because their ids may not be allocated yet.

use std::fmt;

use client::Quota;
use client::objects::lifecycle::LifecycleRule;
use client::objects::{NewAccessKey, Versioning};
use serde::ser::SerializeStruct as _;
use serde::{Serialize, Serializer};

use super::declaration::Secret;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Change {
    /// The name of the policy, account, bucket or key.
    pub(super) name: String,
    pub(super) step: ChangeStep,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ChangeStep {
    PutPolicy {
        document: String,
        is_new: bool,
    },
    AddGroup {
        gid: Option<u32>,
    },
    SetGroupPolicies(Vec<String>),
    AddUser {
        uid: Option<u32>,
    },
    SetUserRights {
        policies: Option<Vec<String>>,
        s3_only: Option<bool>,
    },
    SetUserGroups(Vec<String>),
    SetUserDisabled(bool),
    CreateBucket {
        owner: String,
    },
    SetBucket(BucketChange),
    /// `secret` replaces that of `key`. `fields` names what differs from the stored key.
    PutKey {
        key: Box<NewAccessKey>,
        secret: Option<Secret>,
        fields: Vec<&'static str>,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum BucketChange {
    EncryptionKey(Option<String>),
    Class(Option<String>),
    Versioning(Versioning),
    Quota(Quota),
    Tags(Vec<u8>),
    Policy(Option<String>),
    Lifecycle(Vec<LifecycleRule>),
    Cors(Option<Vec<u8>>),
}

impl Change {
    /// Returns the kind of the subject, and the fields that change, which are none for a creation.
    fn subject(&self) -> (&'static str, Vec<&'static str>) {
        match &self.step {
            ChangeStep::PutPolicy { is_new: true, .. } => ("policy", Vec::new()),
            ChangeStep::PutPolicy { is_new: false, .. } => ("policy", vec!["document"]),
            ChangeStep::AddGroup { .. } => ("group", Vec::new()),
            ChangeStep::SetGroupPolicies(_) => ("group", vec!["policies"]),
            ChangeStep::AddUser { .. } => ("user", Vec::new()),
            ChangeStep::SetUserRights { policies, s3_only } => {
                ("user", policies.iter().map(|_| "policies").chain(s3_only.map(|_| "s3_only")).collect())
            }
            ChangeStep::SetUserGroups(_) => ("user", vec!["groups"]),
            ChangeStep::SetUserDisabled(_) => ("user", vec!["disabled"]),
            ChangeStep::CreateBucket { .. } => ("bucket", Vec::new()),
            ChangeStep::SetBucket(change) => ("bucket", vec![change.field()]),
            ChangeStep::PutKey { fields, .. } => ("key", fields.clone()),
        }
    }
}

impl BucketChange {
    const fn field(&self) -> &'static str {
        match self {
            Self::EncryptionKey(_) => "encryption_key",
            Self::Class(_) => "class",
            Self::Versioning(Versioning::Locking { .. }) => "object_lock",
            Self::Versioning(Versioning::Enabled | Versioning::Suspended) => "versioning",
            Self::Quota(_) => "quota",
            Self::Tags(_) => "tags",
            Self::Policy(_) => "policy",
            Self::Lifecycle(_) => "lifecycle",
            Self::Cors(_) => "cors",
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subject() {
            (kind, fields) if fields.is_empty() => write!(f, "create {kind} {}", self.name),
            (kind, fields) => write!(f, "update {kind} {}: {}", self.name, fields.join(", ")),
        }
    }
}

/// The `--json` output of a change. Its keys are a stable interface.
impl Serialize for Change {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (kind, fields) = self.subject();
        let mut object = serializer.serialize_struct("Change", 4)?;
        object.serialize_field("action", if fields.is_empty() { "create" } else { "update" })?;
        object.serialize_field("kind", kind)?;
        object.serialize_field("name", &self.name)?;
        object.serialize_field("fields", &fields)?;
        object.end()
    }
}
