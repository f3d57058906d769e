//! The groups that the users of this machine have in the cluster, for the option `groups=cluster`.

use std::time::Duration;

use client::{Account, Client, DirectoryLookup, User};
use fuser::Errno;
use lookup_cache::LookupCache;
use tracing::debug;

use crate::model::caller::NOBODY;
use crate::model::errno::FuseError;

/// The time for which the groups of a user are reused.
const LIFETIME: Duration = Duration::from_secs(5);

/// A cache of the cluster's users by uid. `None` stands for a disabled user.
#[derive(Debug)]
pub(super) struct ClusterGroups(LookupCache<u32, Option<User>>);

impl Default for ClusterGroups {
    fn default() -> Self {
        Self(LookupCache::new(|_| LIFETIME))
    }
}

impl ClusterGroups {
    /// Returns a uid with the groups of its cluster user, or without groups if it has none. Fails for a disabled user.
    pub(super) async fn user(&self, client: &Client, uid: u32) -> Result<User, FuseError> {
        Ok(self.0.get(uid, || read(client, uid)).await?.ok_or(Errno::EACCES)?)
    }
}

async fn read(client: &Client, uid: u32) -> Result<Option<User>, client::Error> {
    let account = match client.accounts_with_ids(&[uid], &[]).await?.users.pop() {
        Some(account) => Some(account),
        None => import(client, uid).await,
    };
    Ok(match account {
        Some(account) => (!account.disabled).then_some(account.user),
        None => Some(User { uid, gid: NOBODY, groups: Vec::new() }),
    })
}

/// Makes the cluster import the user of a uid from its directory, by the name that the uid has on this machine.
async fn import(client: &Client, uid: u32) -> Option<Account> {
    let name = tokio::task::spawn_blocking(move || name_service::user_by_uid(uid)).await.ok()?.ok()??.name;
    match client.find_user_in_directory(&name).await {
        Ok(DirectoryLookup::Found(account)) => Some(account).filter(|account| account.user.uid == uid),
        Ok(DirectoryLookup::Absent | DirectoryLookup::NoDirectory) => None,
        Err(error) => {
            debug!(%error, "a user acts without groups");
            None
        }
    }
}
