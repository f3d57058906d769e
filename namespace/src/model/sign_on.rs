//! The rows and arguments of single sign-on: groups, subjects and logins. From level 4 on.

use std::fmt;

use minicbor::{Decode, Encode};
use types::{ClusterLevel, Timestamp};

use crate::model::identity::PublicKey;

/// The first cluster level at which groups have a statement, revocations outlive their user, and imports merge.
pub const LIFECYCLE_SINCE: ClusterLevel = ClusterLevel::new(5);

/// The external system that defines a user or a group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum AccountSource {
    #[n(0)]
    Directory,
    #[n(1)]
    Provider {
        #[n(0)]
        name: String,
    },
}

/// An identity at an OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Subject {
    /// The name of the provider in the configuration.
    #[n(0)]
    pub provider: String,
    /// The claim `sub` of its tokens.
    #[n(1)]
    pub id: String,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.provider, self.id)
    }
}

/// A name for a gid.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct GroupRow {
    #[n(0)]
    pub gid: u32,
    #[n(1)]
    pub source: AccountSource,
}

/// The numbers of users and groups, and the position of the allocator of ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct AccountCounters {
    #[n(0)]
    pub(crate) users: u32,
    #[n(1)]
    pub(crate) groups: u32,
    /// No id below this one is allocated, so that a new account never inherits the files of a removed one.
    #[n(2)]
    pub(crate) next_id: u32,
    /// The first id of this cluster's own block, once it has imported accounts. From level 5 on.
    #[n(3)]
    pub(crate) block: Option<u32>,
}

/// A revocation of a subject that has left its user. From level 5 on.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct RevocationRow {
    /// The earliest authentication with which the subject may sign in.
    #[n(0)]
    pub(crate) not_before: Timestamp,
    /// Whether it may not sign in at all.
    #[n(1)]
    pub(crate) is_distrusted: bool,
}

/// The right of a public key to act as a user for a limited time.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct LoginRow {
    #[n(0)]
    pub user: String,
    #[n(1)]
    pub subject: Subject,
    /// The [epoch](crate::user::UserRow::epoch) of the user at the last sign-in.
    #[n(2)]
    pub epoch: Timestamp,
    #[n(3)]
    pub started: Timestamp,
    #[n(4)]
    pub expires: Timestamp,
}

impl LoginRow {
    /// Returns whether the login is of the user with this name and creation time, and not of a removed namesake.
    pub(crate) fn belongs_to(&self, name: &str, created: Timestamp) -> bool {
        self.user == name && self.epoch >= created
    }
}

/// The login that a sign-in creates or extends.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct LoginTerms {
    #[n(0)]
    pub key: PublicKey,
    #[n(1)]
    pub lifetime_nanos: u64,
    /// Whether the token comes from a refresh, which cannot revive a login that was ended.
    #[n(2)]
    pub is_renewal: bool,
}

/// The way in which a subject without a user gets one.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Enrollment {
    /// Creates a user with an allocated id.
    #[n(0)]
    Create {
        #[n(0)]
        name: String,
    },
    /// Adds the subject to a user of the directory.
    #[n(1)]
    Link {
        #[n(0)]
        name: String,
    },
}

/// The groups that a token lists.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ClaimedGroups {
    #[n(0)]
    pub names: Vec<String>,
    /// Whether the user belongs to the supergroup.
    #[n(1)]
    pub is_admin: bool,
}

/// The origin of a user's groups. From level 5 on.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct GroupStatement {
    /// The time at which the provider has issued its newest token for the user. An older token changes no group.
    #[n(0)]
    pub issued: Timestamp,
    /// The settings under which the groups were granted. `None` if they depend on none, as when an operator has set them.
    #[n(1)]
    pub settings: Option<GroupSettings>,
}

/// The settings of a provider that grant groups.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct GroupSettings {
    /// The setting `groups_claim`.
    #[n(0)]
    pub claim: String,
    #[n(1)]
    pub admin_group: Option<String>,
}

/// A user or a group that an import has skipped.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AccountConflict {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub is_group: bool,
    #[n(2)]
    pub reason: String,
}

impl fmt::Display for AccountConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", if self.is_group { "group" } else { "user" }, self.name, self.reason)
    }
}
