//! Users of the cluster, and the operations on them.

use minicbor::{Decode, Encode};
use types::Timestamp;

use crate::model::error::Error;
use crate::model::principal::Principal;
use crate::model::sign_on::{AccountSource, GroupStatement, Subject};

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
    /// The origin of the groups of a user with a `source`. It needs level 5, and is unknown until they are next set.
    #[n(7)]
    pub statement: Option<GroupStatement>,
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
        }
    }

    /// Returns whether all credentials of the user are rejected.
    pub const fn is_disabled(&self) -> bool {
        self.disabled || self.departed.is_some()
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

    /// Fails unless a subject that was authenticated at this time may sign in as the user.
    pub fn check_sign_in(&self, name: &str, authenticated: Timestamp) -> Result<(), Error> {
        if self.is_disabled() {
            return Err(Error::UserDisabled { name: name.to_owned() });
        }
        match self.not_before {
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
}
