//! The names of users and groups, in arguments and in output.

use std::collections::{BTreeMap, HashMap};
use std::sync::OnceLock;

use accounts::{Precedence, ResolveError};
use client::Client;
use nonpoison::Mutex;

use crate::base::exit::CliError;

/// A cache of local names by ID, which saves a name service lookup for each line of a listing.
type NameCache = Mutex<BTreeMap<u32, Option<String>>>;

static CLUSTER_USERS: OnceLock<HashMap<u32, String>> = OnceLock::new();
static HOST_USERS: NameCache = Mutex::new(BTreeMap::new());
static HOST_GROUPS: NameCache = Mutex::new(BTreeMap::new());

/// Makes the names of the cluster's users known to [`user`].
pub(crate) async fn load_cluster_users(client: &Client) -> Result<(), client::Error> {
    let names = client.user_names().await?;
    CLUSTER_USERS.get_or_init(|| names);
    Ok(())
}

/// Returns the name of a user on this machine, else the name in the cluster, else the number.
pub(crate) fn user(uid: u32) -> String {
    if uid == client::BURIED {
        return "(permanently deleted)".to_owned();
    }
    user_name(uid).or_else(|| CLUSTER_USERS.get()?.get(&uid).cloned()).unwrap_or_else(|| uid.to_string())
}

/// Returns the name of a user on this machine.
pub(crate) fn user_name(uid: u32) -> Option<String> {
    HOST_USERS.lock().entry(uid).or_insert_with(|| Some(name_service::user_by_uid(uid).ok()??.name)).clone()
}

/// Returns the name of a group on this machine, else the number.
pub(crate) fn group(gid: u32) -> String {
    let name = HOST_GROUPS.lock().entry(gid).or_insert_with(|| name_service::group_name(gid).ok()?).clone();
    name.unwrap_or_else(|| gid.to_string())
}

/// Resolves a user argument to a uid. Tries a local name, then a number, then a cluster user.
pub(crate) async fn uid(client: &Client, text: &str) -> Result<u32, CliError> {
    if let Ok(number) = text.parse() {
        return Ok(name_service::user_by_name(text).ok().flatten().map_or(number, |user| user.uid));
    }
    match accounts::resolve(client, text, Precedence::Host).await? {
        Some(found) => Ok(found.into_user().uid),
        None => Err(unknown_user(text)),
    }
}

/// Resolves a group argument to a gid. Tries a local name, then a number.
pub(crate) fn gid(text: &str) -> Result<u32, String> {
    match (name_service::gid_of(text), text.parse()) {
        (Ok(Some(gid)), _) | (_, Ok(gid)) => Ok(gid),
        (Ok(None), Err(_)) => Err(format!("unknown group {text:?}; use a local name or a numeric gid")),
        (Err(error), Err(_)) => Err(format!("cannot look up the group {text:?}: {error}")),
    }
}

pub(crate) fn unknown_user(name: &str) -> CliError {
    CliError::Usage(format!("unknown user {name:?}; use a name of this machine or the cluster, or a numeric uid"))
}

impl From<ResolveError> for CliError {
    fn from(error: ResolveError) -> Self {
        match error {
            ResolveError::Cluster(error) => error.into(),
            ResolveError::Host { .. } => Self::Failed(error.to_string()),
        }
    }
}
