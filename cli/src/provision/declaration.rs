//! The validated content of a file for `admin apply`. A field that is `None` stays as it is in the cluster.

use std::collections::BTreeMap;
use std::fmt;

use client::Timestamp;
use client::objects::DefaultRetention;
use client::objects::lifecycle::LifecycleRule;
use serde::Deserialize;

/// The name that stands for uid 0 as the owner of a key or a bucket, unless the cluster has such a user.
pub(crate) const ROOT: &str = "root";

/// A setting that can stay as it is, be removed with `Some(None)`, or be set.
pub(crate) type Removable<T> = Option<Option<T>>;

#[derive(Debug, Default)]
pub(crate) struct Declaration {
    /// The documents, by name.
    pub(crate) policies: BTreeMap<String, String>,
    pub(crate) groups: BTreeMap<String, GroupSpec>,
    pub(crate) users: BTreeMap<String, UserSpec>,
    pub(crate) buckets: BTreeMap<String, BucketSpec>,
    pub(crate) keys: BTreeMap<String, KeySpec>,
}

impl Declaration {
    pub(crate) fn has_secrets(&self) -> bool {
        self.keys.values().any(|key| key.secret.is_some())
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct GroupSpec {
    pub(crate) gid: Option<u32>,
    pub(crate) policies: Option<Vec<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UserSpec {
    pub(crate) uid: Option<u32>,
    /// The supplementary groups, as names or gids.
    pub(crate) groups: Option<Vec<String>>,
    pub(crate) policies: Option<Vec<String>>,
    pub(crate) s3_only: Option<bool>,
    pub(crate) disabled: Option<bool>,
}

#[derive(Debug, Default)]
pub(crate) struct KeySpec {
    pub(crate) user: String,
    pub(crate) secret: Option<Secret>,
    pub(crate) policy: Removable<String>,
    pub(crate) expires: Removable<Timestamp>,
    pub(crate) disabled: Option<bool>,
}

/// The secret of an access key, which `Debug` hides.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum VersioningSpec {
    Enabled,
    Suspended,
}

#[derive(Debug, Default)]
pub(crate) struct BucketSpec {
    /// A new bucket without one belongs to [`ROOT`].
    pub(crate) owner: Option<String>,
    pub(crate) versioning: Option<VersioningSpec>,
    pub(crate) object_lock: Option<bool>,
    pub(crate) retention: Removable<DefaultRetention>,
    /// The limit in bytes, including replicas.
    pub(crate) quota: Removable<u64>,
    pub(crate) class: Removable<String>,
    pub(crate) encryption_key: Removable<String>,
    /// The stored form of the tags.
    pub(crate) tags: Option<Vec<u8>>,
    pub(crate) policy: Removable<String>,
    pub(crate) lifecycle: Option<Vec<LifecycleRule>>,
    /// The stored form of the rules.
    pub(crate) cors: Removable<Vec<u8>>,
}
