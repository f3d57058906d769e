//! Resolves public keys to identities.

use types::{NodeId, Timestamp};

use crate::model::identity::{InvitationRow, KeyHolder, NodeKeyRow, PublicKey, UidRange};
use crate::model::sign_on::LoginRow;
use crate::model::{Principal, Rows, UserRow, View, ViewError, key};
use crate::rules::{account_ids, identities, user_names};

/// The identity that a public key authenticates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResolvedIdentity {
    Node {
        name: String,
        /// The id of its datanode, once that has registered.
        datanode: Option<NodeId>,
    },
    User {
        access_key: String,
        principal: Principal,
        /// The other uids on whose behalf the key may act.
        acts_for: Vec<UidRange>,
    },
    /// A user that has signed in with the key.
    Login {
        login: LoginRow,
        principal: Principal,
    },
    /// An invitation, which can only register the key of the named node.
    Invitation {
        name: String,
    },
    /// A login, a key or an invitation that has expired, or an invitation that was replaced.
    Expired,
    /// The key was removed, or its user is disabled, signed out or limited to S3.
    Revoked,
    Unknown,
}

/// Looks up a public key, in two to four reads.
pub fn identity(view: &dyn View, public_key: &PublicKey, now: Timestamp) -> Result<ResolvedIdentity, ViewError> {
    Ok(match view.row(&key::identity(public_key))? {
        None => resolve_login(view, public_key, now)?,
        Some(KeyHolder::Node { name }) => match view.row::<NodeKeyRow>(&key::node_key(&name))? {
            Some(row) if row.key == *public_key => ResolvedIdentity::Node { name, datanode: row.datanode },
            Some(_) | None => ResolvedIdentity::Revoked,
        },
        Some(KeyHolder::Invitation { name }) => match view.row::<InvitationRow>(&key::invitation(&name))? {
            Some(row) if row.key == *public_key && !identities::is_expired(&row, now) => {
                ResolvedIdentity::Invitation { name }
            }
            Some(_) | None => ResolvedIdentity::Expired,
        },
        Some(KeyHolder::AccessKey { .. }) => resolve_user(view, public_key, now)?,
    })
}

/// Applies invariant 1 of module `logins`.
fn resolve_login(view: &dyn View, public_key: &PublicKey, now: Timestamp) -> Result<ResolvedIdentity, ViewError> {
    let Some(login) = view.row::<LoginRow>(&key::login(public_key))? else { return Ok(ResolvedIdentity::Unknown) };
    let user = user_names::holder(view, &login.user)?;
    Ok(match user.filter(|(_, user)| user.has_file_access() && user.epoch() == login.epoch) {
        None => ResolvedIdentity::Revoked,
        Some(_) if login.expires <= now => ResolvedIdentity::Expired,
        Some((name, user)) => {
            ResolvedIdentity::Login { login: LoginRow { user: name, ..login }, principal: user.principal }
        }
    })
}

fn resolve_user(view: &dyn View, public_key: &PublicKey, now: Timestamp) -> Result<ResolvedIdentity, ViewError> {
    let Some((access_key, row)) = identities::access_key_with(view, public_key)? else {
        return Ok(ResolvedIdentity::Revoked);
    };
    if row.is_expired(now) {
        return Ok(ResolvedIdentity::Expired);
    }
    let principal = match row.user {
        None if account_ids::user_with_uid(view, row.principal.uid)?.is_some_and(|(_, user)| user.is_s3_only()) => {
            return Ok(ResolvedIdentity::Revoked);
        }
        None => row.principal,
        Some(name) => match view.require::<UserRow>(&key::user(&name))? {
            row if !row.has_file_access() => return Ok(ResolvedIdentity::Revoked),
            row => row.principal,
        },
    };
    let acts_for = row.key_pair.map(|pair| pair.acts_for).unwrap_or_default();
    Ok(ResolvedIdentity::User { access_key, principal, acts_for })
}

/// A node with a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedNode {
    pub name: String,
    pub key: PublicKey,
    /// The id of its datanode, once that has registered.
    pub datanode: Option<NodeId>,
}

/// Returns all nodes that have a key, sorted by name.
pub fn keyed_nodes(view: &dyn View) -> Result<Vec<KeyedNode>, ViewError> {
    let nodes = identities::nodes(view)?.into_iter();
    Ok(nodes.map(|(name, NodeKeyRow { key, datanode })| KeyedNode { name, key, datanode }).collect())
}
