//! Maps names to uids and gids and back: through the users of the cluster, and otherwise through this machine's name service.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::{Duration, Instant};

use accounts::{Precedence, ResolveError, ResolvedUser};
use client::{Client, User};
use nonpoison::Mutex;
use tracing::debug;

use crate::protocol::exception::{ExceptionClass, Result};

const CACHE_TIME: Duration = Duration::from_secs(30);
const CACHE_ENTRIES: usize = 10_000;
const MAX_NAME: usize = 255;
/// The group of most files in HDFS.
const SUPERGROUP: &str = "supergroup";

#[derive(Debug, Clone)]
pub(crate) struct Account {
    pub(crate) user: User,
    pub(crate) is_superuser: bool,
}

#[derive(Debug)]
pub(crate) struct Accounts {
    client: Client,
    superusers: Vec<String>,
    accounts: LookupCache<String, Account>,
    cluster_names: LookupCache<(), Arc<HashMap<u32, String>>>,
    user_names: LookupCache<u32, String>,
    group_names: LookupCache<u32, String>,
}

impl Accounts {
    pub(crate) fn new(client: Client, superusers: Vec<String>) -> Self {
        Self {
            client,
            superusers,
            accounts: LookupCache::new(),
            cluster_names: LookupCache::new(),
            user_names: LookupCache::new(),
            group_names: LookupCache::new(),
        }
    }

    /// Returns the account of a caller.
    pub(crate) async fn find(&self, name: &str) -> Result<Account> {
        let account = async {
            let is_alias = self.superusers.iter().any(|superuser| superuser == name);
            let user = if is_alias { self.client.acting_user().clone() } else { self.user(name, false).await? };
            let in_supergroup =
                self.client.supergroup().await?.is_some_and(|gid| user.gid == gid || user.groups.contains(&gid));
            Ok(Account { is_superuser: is_alias || user.uid == 0 || in_supergroup, user })
        };
        self.accounts.get(name.to_owned(), account).await
    }

    async fn user(&self, name: &str, may_be_disabled: bool) -> Result<User> {
        let unknown = || {
            let message =
                format!("the user {name:?} is unknown; add it with `ashlar admin user add`, or on the gateway's host");
            ExceptionClass::AccessControl.with(message)
        };
        if name.is_empty() || name.len() > MAX_NAME {
            return Err(unknown());
        }
        match accounts::resolve(&self.client, name, Precedence::Cluster).await {
            Ok(Some(ResolvedUser::Cluster(named))) if named.disabled && !may_be_disabled => {
                Err(ExceptionClass::AccessControl.with(format!("the user {name} is disabled")))
            }
            Ok(found) => found.map(ResolvedUser::into_user).ok_or_else(unknown),
            Err(ResolveError::Cluster(error)) => Err(error.into()),
            Err(error @ ResolveError::Host { .. }) => Err(ExceptionClass::Io.with(error.to_string())),
        }
    }

    /// Returns the uid of a name or a decimal number, for an owner or an ACL.
    pub(crate) async fn uid(&self, name: &str) -> Result<u32> {
        if let Ok(uid) = name.parse() {
            return Ok(uid);
        }
        match self.find(name).await {
            Ok(account) => Ok(account.user.uid),
            Err(_) => Ok(self.user(name, true).await?.uid),
        }
    }

    pub(crate) async fn gid(&self, name: &str) -> Result<u32> {
        let owned = name.to_owned();
        let local = async || blocking(move || name_service::gid_of(&owned).ok()?).await;
        match name.parse().ok() {
            Some(gid) => Ok(gid),
            None => {
                match local().await {
                    Some(gid) => Ok(gid),
                    None if name == SUPERGROUP => Ok(self.client.supergroup().await?.unwrap_or(0)),
                    None => Err(ExceptionClass::AccessControl
                        .with(format!("the group {name:?} is unknown on the gateway's host"))),
                }
            }
        }
    }

    /// Returns the name of a uid, or its decimal number. The first of `superusers` names the gateway's own user.
    pub(crate) async fn user_name(&self, uid: u32) -> Result<String> {
        if let Some(alias) = self.superusers.first().filter(|_| uid == self.client.acting_user().uid) {
            return Ok(alias.clone());
        }
        let all = async {
            match self.client.user_names().await {
                Err(error) if error.kind() == client::ErrorKind::Denied => {
                    debug!(%error, "cannot list the users of the cluster");
                    Ok(Arc::default())
                }
                names => Ok(Arc::new(names?)),
            }
        };
        match self.cluster_names.get((), all).await?.get(&uid) {
            Some(name) => Ok(name.clone()),
            None => self.user_names.get(uid, async { Ok(local_name(uid).await) }).await,
        }
    }

    /// Returns the name of a gid, or its decimal number. With `superusers`, `supergroup` replaces `root` and a number.
    pub(crate) async fn group_name(&self, gid: u32) -> Result<String> {
        let name = async {
            let group = blocking(move || name_service::group_name(gid).ok()?).await;
            if !self.superusers.is_empty() && (gid == 0 || group.is_none()) && self.gid(SUPERGROUP).await? == gid {
                return Ok(SUPERGROUP.to_owned());
            }
            Ok(group.unwrap_or_else(|| gid.to_string()))
        };
        self.group_names.get(gid, name).await
    }
}

/// The lookups that decide which names a client may use. Those by name fail for an unknown or disabled user.
pub(crate) trait AccountLookup {
    fn caller_uid(&self, name: &str) -> impl Future<Output = Result<u32>> + Send;
    fn is_superuser(&self, name: &str) -> impl Future<Output = Result<bool>> + Send;
    /// Returns the names of a user's groups, beginning with the primary one.
    fn groups(&self, name: &str) -> impl Future<Output = Result<Vec<String>>> + Send;
    fn local_name(&self, uid: u32) -> impl Future<Output = String> + Send;
}

impl AccountLookup for Accounts {
    async fn caller_uid(&self, name: &str) -> Result<u32> {
        Ok(self.find(name).await?.user.uid)
    }

    async fn is_superuser(&self, name: &str) -> Result<bool> {
        Ok(self.find(name).await?.is_superuser)
    }

    async fn groups(&self, name: &str) -> Result<Vec<String>> {
        let User { gid, groups, .. } = self.find(name).await?.user;
        let mut names = vec![self.group_name(gid).await?];
        for other in groups.into_iter().filter(|other| *other != gid) {
            names.push(self.group_name(other).await?);
        }
        Ok(names)
    }

    async fn local_name(&self, uid: u32) -> String {
        local_name(uid).await
    }
}

/// Returns the name that a uid has on this machine, or its decimal number.
pub(crate) async fn local_name(uid: u32) -> String {
    let user = blocking(move || name_service::user_by_uid(uid).ok()?).await;
    user.map_or_else(|| uid.to_string(), |user| user.name)
}

/// Runs a lookup of the name service, which may wait for a directory server.
async fn blocking<T: Send + 'static>(lookup: impl FnOnce() -> Option<T> + Send + 'static) -> Option<T> {
    tokio::task::spawn_blocking(lookup).await.ok()?
}

/// Keeps successful lookups for a short time.
#[derive(Debug)]
struct LookupCache<K, V>(Mutex<HashMap<K, (Instant, V)>>);

impl<K: Hash + Eq, V: Clone> LookupCache<K, V> {
    fn new() -> Self {
        Self(Mutex::default())
    }

    async fn get(&self, key: K, lookup: impl Future<Output = Result<V>>) -> Result<V> {
        let entries = || self.0.lock();
        if let Some((_, value)) = entries().get(&key).filter(|(since, _)| since.elapsed() < CACHE_TIME) {
            return Ok(value.clone());
        }
        let value = Box::pin(lookup).await?;
        let mut entries = entries();
        if entries.len() >= CACHE_ENTRIES {
            entries.clear();
        }
        entries.insert(key, (Instant::now(), value.clone()));
        Ok(value)
    }
}
