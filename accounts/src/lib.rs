//! Resolves the name of a user through the users of the cluster and the name service of this machine.

use std::io;

use client::{Client, NamedUser, User};

/// The source that is queried first, and therefore wins if both define a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precedence {
    /// The cluster wins. This suits identities that outlive the command, and gateways: all hosts agree on them.
    Cluster,
    /// Local accounts take precedence. This suits commands that mirror Unix commands, such as `fs chown`.
    Host,
}

/// A user whose name was resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResolvedUser {
    Cluster(NamedUser),
    /// A user of this machine. The list of groups includes the primary one.
    Host(User),
}

impl ResolvedUser {
    pub fn into_user(self) -> User {
        match self {
            Self::Cluster(named) => named.user,
            Self::Host(user) => user,
        }
    }
}

/// The failure of a name lookup, which leaves it unknown whether the user exists.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    #[error(transparent)]
    Cluster(#[from] client::Error),
    #[error("cannot look up the user {name:?} in the name service of this machine: {reason}")]
    Host { name: String, reason: io::Error },
}

/// Looks up a user by name. Returns `None` if neither the cluster nor this machine defines it. A number is treated as a
/// name.
pub async fn resolve(
    client: &Client,
    name: &str,
    precedence: Precedence,
) -> Result<Option<ResolvedUser>, ResolveError> {
    if precedence == Precedence::Host
        && let Some(user) = host_user(name).await?
    {
        return Ok(Some(user));
    }
    match client.user(name).await? {
        Some(named) => Ok(Some(ResolvedUser::Cluster(named))),
        None if precedence == Precedence::Cluster => host_user(name).await,
        None => Ok(None),
    }
}

async fn host_user(name: &str) -> Result<Option<ResolvedUser>, ResolveError> {
    let owned_name = name.to_owned();
    let lookup = move || {
        let Some(user) = name_service::user_by_name(&owned_name)? else { return Ok(None) };
        Ok(Some(ResolvedUser::Host(User { uid: user.uid, gid: user.gid, groups: user.groups()? })))
    };
    let result = tokio::task::spawn_blocking(lookup).await.unwrap_or_else(|error| Err(io::Error::other(error)));
    result.map_err(|reason| ResolveError::Host { name: name.to_owned(), reason })
}
