//! Users of the cluster: names for principals, which access keys follow.

use std::collections::HashMap;

use proto::v1;
use proto::v1::op::Kind as Op;
use types::Timestamp;

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::account::Account;
use crate::model::config::User;
use crate::model::error::{Error, Fault};
use crate::model::wire;

/// A user of the cluster: a named principal that access keys can follow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedUser {
    /// The name of the user.
    pub name: String,
    /// The uid and groups of the user.
    pub user: User,
    /// Whether the user is disabled, which makes its keys unusable.
    pub disabled: bool,
    /// The time at which the user was added.
    pub created: Timestamp,
}

impl From<Account> for NamedUser {
    fn from(account: Account) -> Self {
        Self { name: account.name, user: account.user, disabled: account.disabled, created: account.created }
    }
}

/// A set of changes to a user. Fields that are `None` stay unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct UserChange {
    /// The new uid.
    pub uid: Option<u32>,
    /// The new primary group.
    pub gid: Option<u32>,
    /// The new supplementary groups, which replace the current ones.
    pub groups: Option<Vec<u32>>,
    /// Whether to disable or enable the user.
    pub disabled: Option<bool>,
}

impl Client {
    /// Adds a user, whose uid must be unique. Requires the superuser.
    pub async fn add_user(&self, name: &str, user: &User) -> Result<(), Error> {
        self.send_user_change("add user", name, v1::change_user::Order::Add(wire::principal(user))).await
    }

    /// Changes a user. The change applies to its access keys immediately. Requires the superuser.
    pub async fn change_user(&self, name: &str, change: UserChange) -> Result<(), Error> {
        let UserChange { uid, gid, groups, disabled } = change;
        let groups = groups.map(|groups| v1::change_user::Groups { groups });
        let change = v1::change_user::Change { uid, gid, groups, disabled };
        self.send_user_change("change user", name, v1::change_user::Order::Change(change)).await
    }

    /// Removes a user, and with `with_keys` also its access keys. Requires the superuser.
    ///
    /// # Errors
    ///
    /// - [`Code::NotEmpty`](types::Code::NotEmpty) if the user has access keys and `with_keys` is not set.
    pub async fn remove_user(&self, name: &str, with_keys: bool) -> Result<(), Error> {
        self.send_user_change(
            "remove user",
            name,
            v1::change_user::Order::Remove(v1::change_user::Remove { with_keys }),
        )
        .await
    }

    pub(super) async fn send_user_change(
        &self,
        operation: &'static str,
        name: &str,
        order: v1::change_user::Order,
    ) -> Result<(), Error> {
        let op = Op::ChangeUser(v1::ChangeUser { name: name.to_owned(), order: Some(order) });
        let result = self.0.metadata.call(op, Scope::Update).await;
        result.map(drop).map_err(|fault| Error::new(operation, name, fault))
    }

    /// Returns the user with this name, or `None` if there is none.
    pub async fn user(&self, name: &str) -> Result<Option<NamedUser>, Error> {
        Ok(self.account(name).await?.map(NamedUser::from))
    }

    /// Returns all users, ordered by name.
    pub async fn users(&self) -> Result<Vec<NamedUser>, Error> {
        Ok(self.accounts().await?.into_iter().map(NamedUser::from).collect())
    }

    /// Returns the names of all users, by uid.
    pub async fn user_names(&self) -> Result<HashMap<u32, String>, Error> {
        Ok(self.users().await?.into_iter().map(|named| (named.user.uid, named.name)).collect())
    }

    pub(super) async fn find_users(&self, kind: v1::find_users::Kind, with_history: bool) -> Result<v1::Users, Fault> {
        self.send_user_query(v1::FindUsers { kind: Some(kind), with_history, ..v1::FindUsers::default() }).await
    }

    pub(super) async fn send_user_query(&self, query: v1::FindUsers) -> Result<v1::Users, Fault> {
        let op = Op::FindUsers(v1::FindUsers { knows_rights: true, ..query });
        match self.0.metadata.call(op, Scope::Read).await?.0 {
            v1::reply::Result::Users(found) => Ok(found),
            other => Err(Metadata::unexpected(&other)),
        }
    }
}
