//! Users of the cluster: names for principals, which access keys follow.

use std::collections::HashMap;

use proto::v1;
use proto::v1::op::Kind as Op;
use types::{Code, Timestamp};

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::config::User;
use crate::model::error::{Error, Fault};
use crate::model::{error, wire};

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
    /// - [`Code::NotEmpty`] if the user has access keys and `with_keys` is not set.
    pub async fn remove_user(&self, name: &str, with_keys: bool) -> Result<(), Error> {
        self.send_user_change(
            "remove user",
            name,
            v1::change_user::Order::Remove(v1::change_user::Remove { with_keys }),
        )
        .await
    }

    async fn send_user_change(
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
        match self.find_users(v1::find_users::Kind::Name(name.to_owned())).await {
            Ok(found) => Ok(found.into_iter().next()),
            Err(fault) if fault.code() == Code::NotFound => Ok(None),
            Err(fault) => Err(Error::new("look up user", name, fault)),
        }
    }

    /// Returns all users, ordered by name.
    pub async fn users(&self) -> Result<Vec<NamedUser>, Error> {
        let mut users: Vec<NamedUser> = Vec::new();
        loop {
            let after = users.last().map(|last| last.name.clone()).unwrap_or_default();
            let page = self.find_users(v1::find_users::Kind::After(after)).await;
            let page = page.map_err(|fault| Error::new("list", "the users", fault))?;
            if page.is_empty() {
                return Ok(users);
            }
            users.extend(page);
        }
    }

    /// Returns the names of all users, by uid.
    pub async fn user_names(&self) -> Result<HashMap<u32, String>, Error> {
        Ok(self.users().await?.into_iter().map(|named| (named.user.uid, named.name)).collect())
    }

    async fn find_users(&self, kind: v1::find_users::Kind) -> Result<Vec<NamedUser>, Fault> {
        match self.0.metadata.call(Op::FindUsers(v1::FindUsers { kind: Some(kind) }), Scope::Read).await?.0 {
            v1::reply::Result::Users(found) => found.users.into_iter().map(decode_user).collect(),
            other => Err(Metadata::unexpected(&other)),
        }
    }
}

fn decode_user(wire: v1::User) -> Result<NamedUser, Fault> {
    let v1::Principal { uid, gid, groups, .. } =
        wire.principal.ok_or_else(|| error::protocol_fault("a user has no principal"))?;
    let created = Timestamp::from_nanos(wire.created);
    Ok(NamedUser { name: wire.name, user: User { uid, gid, groups }, disabled: wire.disabled, created })
}
