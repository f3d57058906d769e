//! Users of the cluster, and the operations on them.

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::model::error::Error;
use crate::model::principal::Principal;
use crate::model::s3_rights::S3Rights;
use crate::model::sign_on::{AccountSource, DirectoryEntry, GroupStatement, LoginRow, Subject};

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct UserRow {
    #[n(0)]
    pub principal: Principal,
    /// Whether an operator has disabled the user; see [`Self::is_disabled`].
    #[n(1)]
    pub disabled: bool,
    /// The creation time, which the state machine sets.
    #[n(2)]
    pub created: Timestamp,
    /// The system that defines the user, or `None` if an operator does. This and the following fields need level 4.
    #[n(3)]
    pub source: Option<AccountSource>,
    /// The last time at which the user was signed out or disabled.
    #[n(4)]
    pub not_before: Option<Timestamp>,
    /// The subjects that sign in as this user; never an empty list.
    #[n(5)]
    pub subjects: Option<Vec<Subject>>,
    /// The time since which the directory does not list the user.
    #[n(6)]
    pub departed: Option<Timestamp>,
    /// The origin of the groups of a user with a `source`. It is unknown until they are next set. This and the following
    /// fields need level 5.
    #[n(7)]
    pub statement: Option<GroupStatement>,
    #[n(8)]
    pub entry: Option<DirectoryEntry>,
    /// The names that the user has had, and that no other user may take; never an empty list.
    #[n(9)]
    pub former_names: Option<Vec<String>>,
    #[n(10)]
    pub times: Option<UserTimes>,
    #[n(11)]
    pub rights: Option<S3Rights>,
}

/// The times by which an import decides whether its copy of a user is the newer one. Zero stands for a time before level 5.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct UserTimes {
    /// The creation in the first cluster that had the user. With the uid, it identifies the user in all clusters.
    #[n(0)]
    pub origin: Timestamp,
    /// The last change of the names, the source, the subjects or the presence in the directory.
    #[n(1)]
    pub profile: Timestamp,
    /// The last time at which an operator has disabled or enabled the user.
    #[n(2)]
    pub disabled: Timestamp,
    #[n(3)]
    pub groups: Timestamp,
    /// The last sign-out in any cluster. The epoch of this one begins when it learns of that.
    #[n(4)]
    pub signed_out: Option<Timestamp>,
}

impl UserRow {
    /// Creates the row of an enabled user that an operator defines.
    pub const fn new(principal: Principal, created: Timestamp) -> Self {
        Self {
            principal,
            disabled: false,
            created,
            source: None,
            not_before: None,
            subjects: None,
            departed: None,
            statement: None,
            entry: None,
            former_names: None,
            times: None,
            rights: None,
        }
    }

    pub const fn follows_directory(&self) -> bool {
        matches!(self.source, Some(AccountSource::Directory))
    }

    pub fn former_names(&self) -> &[String] {
        self.former_names.as_deref().unwrap_or_default()
    }

    /// Returns whether a login is of this user, which has this name, and not of a removed namesake. It may have a former name.
    pub(crate) fn owns_login(&self, name: &str, login: &LoginRow) -> bool {
        (login.user == name || self.former_names().contains(&login.user)) && login.epoch >= self.created
    }

    pub(crate) fn set_former_names(&mut self, names: Vec<String>) {
        self.former_names = Some(names).filter(|names| !names.is_empty());
    }

    pub(crate) fn times(&self) -> UserTimes {
        let unknown = Timestamp::EPOCH;
        let origin = self.created;
        self.times.unwrap_or(UserTimes {
            origin,
            profile: unknown,
            disabled: unknown,
            groups: unknown,
            signed_out: None,
        })
    }

    /// Returns the time of the last sign-out in any cluster.
    pub(crate) fn signed_out(&self) -> Option<Timestamp> {
        self.times().signed_out.or(self.not_before)
    }

    /// Returns whether all credentials of the user are rejected.
    pub const fn is_disabled(&self) -> bool {
        self.disabled || self.departed.is_some()
    }

    /// Returns whether only S3 gateways may act for the user.
    pub fn is_s3_only(&self) -> bool {
        self.rights.as_ref().is_some_and(|rights| rights.s3_only)
    }

    /// Returns whether the user may send requests to the namenodes, with its own key or through a mount or gateway.
    pub fn has_file_access(&self) -> bool {
        !self.is_disabled() && !self.is_s3_only()
    }

    /// Returns a value that changes at each sign-out. Logins and temporary credentials are valid for one epoch.
    pub fn epoch(&self) -> Timestamp {
        self.not_before.unwrap_or(self.created)
    }

    pub fn subjects(&self) -> &[Subject] {
        self.subjects.as_deref().unwrap_or_default()
    }

    pub fn set_subjects(&mut self, subjects: Vec<Subject>) {
        self.subjects = Some(subjects).filter(|subjects| !subjects.is_empty());
    }

    /// Begins a new epoch, even if the clock has not advanced.
    pub(crate) fn sign_out(&mut self, now: Timestamp) {
        self.not_before = Some(now.max(Timestamp::from_nanos(self.epoch().nanos().saturating_add(1))));
    }

    /// Replaces the rights. A user that becomes limited to S3 is signed out, which ends its logins and delegation tokens.
    pub(crate) fn set_rights(&mut self, rights: Option<S3Rights>, now: Timestamp) {
        let was_s3_only = self.is_s3_only();
        self.rights = rights;
        if self.is_s3_only() && !was_s3_only {
            self.sign_out(now);
        }
    }

    /// Fails unless a subject that was authenticated at this time may sign in as the user.
    pub fn check_sign_in(&self, name: &str, authenticated: Timestamp) -> Result<(), Error> {
        if self.is_disabled() {
            return Err(Error::UserDisabled { name: name.to_owned() });
        }
        match self.signed_out() {
            Some(not_before) if authenticated < not_before => Err(Error::SignedOut { name: name.to_owned() }),
            Some(_) | None => Ok(()),
        }
    }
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
    /// Ends all logins and temporary credentials. This and the following operations need level 4.
    #[n(3)]
    SignOut,
    /// Lets a subject sign in as the user.
    #[n(4)]
    Trust {
        #[n(0)]
        subject: Subject,
    },
    /// Removes a subject, and signs the user out.
    #[n(5)]
    Distrust {
        #[n(0)]
        subject: Subject,
    },
    /// Gives the user another name, and reserves the old one. This and the following operations need level 5.
    #[n(6)]
    Rename {
        #[n(0)]
        to: String,
    },
    /// Ends the reservation of a former name, which is the name in the command.
    #[n(7)]
    Release,
    /// Makes the user follow an entry of the directory, with the uid that it has. Issued by the leader for an operator.
    #[n(8)]
    Adopt {
        #[n(0)]
        entry: DirectoryEntry,
    },
    /// Changes the rights that are set. This and the next operation are issued by the leader for an operator.
    #[n(9)]
    SetRights {
        #[n(0)]
        policies: Option<Vec<String>>,
        #[n(1)]
        s3_only: Option<bool>,
    },
    /// Adds a user whose uid and gid are an unused id of at least `first_id`.
    #[n(10)]
    Allocate {
        #[n(0)]
        first_id: u32,
    },
}
