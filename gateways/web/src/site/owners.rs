//! The names of the owners and groups on a page.

use std::collections::{BTreeSet, HashMap};

use client::Client;

/// The names that the cluster has for some uids and gids.
#[derive(Debug, Default)]
pub(super) struct OwnerNames {
    users: HashMap<u32, String>,
    groups: HashMap<u32, String>,
}

impl OwnerNames {
    /// Looks up pairs of a uid and a gid.
    pub(super) async fn read(client: &Client, owners: Vec<(u32, u32)>) -> Result<Self, client::Error> {
        let (uids, gids): (BTreeSet<_>, BTreeSet<_>) = owners.into_iter().unzip();
        let found = client.accounts_with_ids(&Vec::from_iter(uids), &Vec::from_iter(gids)).await?;
        Ok(Self {
            users: found.users.into_iter().map(|account| (account.user.uid, account.name)).collect(),
            groups: found.groups.into_iter().map(|group| (group.gid, group.name)).collect(),
        })
    }

    /// Returns the name of a user, or else its uid.
    pub(super) fn user(&self, uid: u32) -> String {
        self.users.get(&uid).cloned().unwrap_or_else(|| format!("uid {uid}"))
    }

    /// Formats an owner and a group, with the names that are known.
    pub(super) fn format(&self, uid: u32, gid: u32) -> String {
        match (self.users.get(&uid), self.groups.get(&gid)) {
            (None, None) => format!("{uid}:{gid}"),
            (Some(user), None) => format!("{user} ({uid}:{gid})"),
            (None, Some(group)) => format!("{uid}:{group} ({uid}:{gid})"),
            (Some(user), Some(group)) => format!("{user}:{group} ({uid}:{gid})"),
        }
    }
}
