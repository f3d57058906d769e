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
    /// The system that defines the group, or `None` if an operator does, which needs level 5.
    #[n(1)]
    pub source: Option<AccountSource>,
    /// The name by which tokens select the group, if that is not its own. This and the following fields need level 5.
    #[n(2)]
    pub claim: Option<String>,
    /// The id of its entry in the directory, if the cluster has allocated the gid for that entry.
    #[n(3)]
    pub pinned_entry: Option<String>,
    /// The time at which the group got its name.
    #[n(4)]
    pub named: Option<Timestamp>,
}

impl GroupRow {
    pub const fn new(gid: u32, source: Option<AccountSource>) -> Self {
        Self { gid, source, claim: None, pinned_entry: None, named: None }
    }

    pub const fn follows_directory(&self) -> bool {
        matches!(self.source, Some(AccountSource::Directory))
    }

    /// Returns the name by which tokens select the group with this name. A rename keeps it.
    pub fn selector<'a>(&'a self, name: &'a str) -> &'a str {
        self.claim.as_deref().unwrap_or(name)
    }
}

/// An operation on a group. From level 5 on.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum GroupEdit {
    #[n(0)]
    Add {
        /// `None` allocates a gid of at least `first_id`.
        #[n(0)]
        gid: Option<u32>,
        #[n(1)]
        first_id: u32,
        /// The value in tokens that selects the group, if that is not its name.
        #[n(2)]
        claim: Option<String>,
    },
    #[n(1)]
    Rename {
        #[n(0)]
        to: String,
    },
    /// Takes the group from at most `MAX_IMPORTED` users.
    #[n(2)]
    RemoveMembers {
        #[n(0)]
        users: Vec<String>,
    },
    #[n(3)]
    Remove,
    /// Replaces the attached policies. The name may be a gid, because they outlive a group that leaves the directory.
    #[n(4)]
    SetPolicies {
        #[n(0)]
        policies: Vec<String>,
    },
}

/// The entry of the directory that a user follows. From level 5 on.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DirectoryEntry {
    /// The id that the entry keeps through renames.
    #[n(0)]
    pub id: String,
    /// Whether the cluster has chosen the uid. Any number in the entry is then ignored.
    #[n(1)]
    pub is_pinned: bool,
}

/// What a refresh records about the users that it lists. From level 5 on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct DirectoryDetails {
    /// The setting under which the groups were granted.
    #[n(0)]
    pub admin_group: Option<String>,
    /// The entries of the users, by name.
    #[n(1)]
    pub user_entries: Vec<(String, DirectoryEntry)>,
    /// The entries of the groups whose gids the cluster has allocated, by name.
    #[n(2)]
    pub group_entries: Vec<(String, String)>,
    /// The old and the new names of users.
    #[n(3)]
    pub renamed_users: Vec<(String, String)>,
}

/// The numbers of users and groups, and the position of the allocator of ids.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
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
    /// The number of ids that the next allocation leaves out, after a restore. From level 5 on.
    #[n(4)]
    pub(crate) skipped: Option<u32>,
    /// The key of the last row whose ids are marked, or an empty one once all are. From level 5 on.
    #[n(5)]
    #[cbor(with = "minicbor::bytes")]
    pub(crate) marked_until: Option<Vec<u8>>,
    /// The number of named policies. From level 5 on.
    #[n(6)]
    pub(crate) policies: Option<u32>,
}

/// A revocation of a subject that has left its user. From level 5 on.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RevocationRow {
    /// The earliest authentication with which the subject may sign in.
    #[n(0)]
    pub(crate) not_before: Timestamp,
    /// Whether it may not sign in at all.
    #[n(1)]
    pub(crate) is_distrusted: bool,
    /// The time of the last revocation, or of its end. Of two clusters, the later one wins.
    #[n(2)]
    pub(crate) changed: Timestamp,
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
    /// The time at which the provider has issued its newest token for the user, or at which the directory has listed the groups. An
    /// older token changes no group.
    #[n(0)]
    pub issued: Timestamp,
    /// The settings under which the groups were granted. `None` if they depend on none, as when an operator has set them.
    #[n(1)]
    pub settings: Option<GroupSettings>,
    /// The time from which the lifetime of the groups counts, if that is not `issued`.
    #[n(2)]
    pub confirmed: Option<Timestamp>,
}

impl GroupStatement {
    pub const fn new(issued: Timestamp, settings: Option<GroupSettings>) -> Self {
        Self { issued, settings, confirmed: None }
    }

    /// Returns the last time at which the source has listed the groups.
    pub fn confirmed(&self) -> Timestamp {
        self.confirmed.unwrap_or(self.issued)
    }
}

/// The settings of a provider or of the directory that grant groups.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct GroupSettings {
    /// The setting `groups_claim`, which is empty for the directory.
    #[n(0)]
    pub claim: String,
    #[n(1)]
    pub admin_group: Option<String>,
}

impl GroupSettings {
    pub const fn of_directory(admin_group: Option<String>) -> Self {
        Self { claim: String::new(), admin_group }
    }
}

/// The current settings of the sources that grant groups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct GroupSources {
    #[n(0)]
    pub settings: Vec<(AccountSource, GroupSettings)>,
    /// The setting `membership_lifetime`.
    #[n(1)]
    pub lifetime_nanos: Option<u64>,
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
