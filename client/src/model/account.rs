//! Users and groups of the cluster, with the systems that define them.

use std::fmt;

use proto::v1;
use types::Timestamp;

use crate::model::config::User;
use crate::model::error::{self, Fault};
use crate::model::s3_rights::S3Rights;
use crate::model::wire;

/// A user of the cluster, with its source and the subjects that sign in as it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Account {
    /// The name of the user.
    pub name: String,
    /// The uid and groups of the user.
    pub user: User,
    /// Whether the user is refused, because an operator has disabled it or because it has `departed`.
    pub disabled: bool,
    /// Whether the directory has stopped listing the user.
    pub departed: bool,
    /// The time at which the user was added.
    pub created: Timestamp,
    /// The last time at which the user was signed out or disabled.
    pub not_before: Option<Timestamp>,
    /// The system that defines the user.
    pub source: AccountSource,
    /// The identities that sign in as this user.
    pub subjects: Vec<Subject>,
    /// The names that the user has had, and that no other user may take.
    pub former_names: Vec<String>,
    /// What another cluster needs to merge the user with its own copy. Only [`Client::export_accounts`](crate::Client::export_accounts)
    /// fills it in.
    pub history: Vec<u8>,
    /// The user's own policies, if an operator has ever set any.
    pub rights: Option<S3Rights>,
}

impl Account {
    /// Creates an enabled account without subjects, for [`Admin::import_accounts`](crate::Admin::import_accounts).
    pub fn new(name: String, user: User, source: AccountSource) -> Self {
        let created = Timestamp::from_nanos(0);
        Self {
            name,
            user,
            disabled: false,
            departed: false,
            created,
            not_before: None,
            source,
            subjects: Vec::new(),
            former_names: Vec::new(),
            history: Vec::new(),
            rights: None,
        }
    }

    /// Returns the names of the user's own policies.
    pub fn policies(&self) -> &[String] {
        self.rights.as_ref().map_or(&[], |rights| &rights.policies)
    }

    /// Returns whether the user has only what policies allow, and no interface but S3.
    pub fn is_s3_only(&self) -> bool {
        self.rights.as_ref().is_some_and(|rights| rights.s3_only)
    }

    /// Returns a value that changes whenever the user is signed out, disabled, or removed and added again.
    ///
    /// A credential that records it at its creation is valid only while the value stays the same. The comparison
    /// depends on no clock.
    pub fn epoch(&self) -> Timestamp {
        self.not_before.unwrap_or(self.created)
    }

    pub(crate) fn from_wire(wire: v1::User) -> Result<Self, Fault> {
        let v1::Principal { uid, gid, groups, .. } =
            wire.principal.ok_or_else(|| error::protocol_fault("a user has no principal"))?;
        Ok(Self {
            name: wire.name,
            user: User { uid, gid, groups },
            disabled: wire.disabled,
            departed: wire.departed,
            created: Timestamp::from_nanos(wire.created),
            not_before: (wire.not_before != 0).then(|| Timestamp::from_nanos(wire.not_before)),
            source: AccountSource::from_wire(wire.source),
            subjects: wire.subjects.into_iter().map(Subject::from_wire).collect(),
            former_names: wire.former_names,
            history: wire.history,
            rights: wire.rights.map(S3Rights::from_wire),
        })
    }

    pub(crate) fn to_wire(&self) -> v1::User {
        v1::User {
            name: self.name.clone(),
            principal: Some(wire::principal(&self.user)),
            disabled: self.disabled,
            departed: self.departed,
            created: self.created.nanos(),
            not_before: self.not_before.map_or(0, Timestamp::nanos),
            source: self.source.to_wire(),
            subjects: self.subjects.iter().map(Subject::to_wire).collect(),
            former_names: Vec::new(),
            history: self.history.clone(),
            rights: self.rights.as_ref().map(S3Rights::to_wire),
        }
    }
}

/// A group of the cluster: a name for a gid.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Group {
    /// The name of the group.
    pub name: String,
    /// The id of the group.
    pub gid: u32,
    /// The system that defines the group.
    pub source: AccountSource,
    /// The name by which tokens select the group, if that is not its own.
    pub claim: Option<String>,
    /// The counterpart of [`Account::history`].
    pub history: Vec<u8>,
    /// The policies of the members, if an operator has ever set any.
    pub rights: Option<S3Rights>,
}

impl Group {
    /// Creates a group, for [`Admin::import_accounts`](crate::Admin::import_accounts).
    pub const fn new(name: String, gid: u32, source: AccountSource) -> Self {
        Self { name, gid, source, claim: None, history: Vec::new(), rights: None }
    }

    /// Returns the names of the attached policies.
    pub fn policies(&self) -> &[String] {
        self.rights.as_ref().map_or(&[], |rights| &rights.policies)
    }

    pub(crate) fn from_wire(wire: v1::Group) -> Self {
        let claim = Some(wire.claim).filter(|claim| !claim.is_empty());
        Self {
            name: wire.name,
            gid: wire.gid,
            source: AccountSource::from_wire(wire.source),
            claim,
            history: wire.history,
            rights: wire.rights.map(S3Rights::from_wire),
        }
    }

    pub(crate) fn to_wire(&self) -> v1::Group {
        v1::Group {
            name: self.name.clone(),
            gid: self.gid,
            source: self.source.to_wire(),
            claim: String::new(),
            history: self.history.clone(),
            rights: self.rights.as_ref().map(S3Rights::to_wire),
        }
    }
}

/// The system that defines a user or a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccountSource {
    /// An operator added it.
    Operator,
    /// It follows the directory of the namenodes: LDAP or their name service.
    Directory,
    /// A sign-in at the provider with this name created it.
    Provider(String),
}

impl AccountSource {
    fn from_wire(wire: Option<v1::AccountSource>) -> Self {
        match wire {
            None => Self::Operator,
            Some(source) if source.provider.is_empty() => Self::Directory,
            Some(source) => Self::Provider(source.provider),
        }
    }

    fn to_wire(&self) -> Option<v1::AccountSource> {
        match self {
            Self::Operator => None,
            Self::Directory => Some(v1::AccountSource::default()),
            Self::Provider(provider) => Some(v1::AccountSource { provider: provider.clone() }),
        }
    }
}

impl fmt::Display for AccountSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator => f.write_str("operator"),
            Self::Directory => f.write_str("directory"),
            Self::Provider(provider) => write!(f, "provider {provider}"),
        }
    }
}

/// An identity at an OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// The name of the provider in the configuration of the namenodes.
    pub provider: String,
    /// The claim `sub` of its tokens.
    pub id: String,
}

impl Subject {
    pub(crate) fn from_wire(wire: v1::Subject) -> Self {
        Self { provider: wire.provider, id: wire.id }
    }

    pub(crate) fn to_wire(&self) -> v1::Subject {
        v1::Subject { provider: self.provider.clone(), id: self.id.clone() }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.provider, self.id)
    }
}

/// The principal for which an access key and its key pair act.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyOwner {
    /// A named user of the cluster. The key follows changes to that user.
    Named(String),
    /// A fixed uid and fixed groups.
    Fixed(User),
}

impl fmt::Display for KeyOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(name) => f.write_str(name),
            Self::Fixed(user) => write!(f, "uid {}", user.uid),
        }
    }
}
