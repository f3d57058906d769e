//! Maps names to uids and gids and back, as the crate `accounts` does, with a cache.

use std::time::Duration;

use accounts::{Precedence, ResolveError, ResolvedUser};
use client::{Client, Timestamp, User};
use lookup_cache::LookupCache;

use super::validity::{SignOnState, Validity};
use crate::protocol::exception::{Exception, ExceptionClass, Result};

const CACHE_TIME: Duration = Duration::from_secs(30);
/// The cache time of a caller that the cluster defines, and so the delay of a revocation.
const CLUSTER_USER_CACHE_TIME: Duration = Duration::from_secs(1);
const MAX_NAME: usize = 255;
/// The group of most files in HDFS.
const SUPERGROUP: &str = "supergroup";

#[derive(Debug, Clone)]
pub(crate) struct Account {
    pub(crate) user: User,
    pub(crate) is_superuser: bool,
    /// Present for a user of the cluster.
    sign_on: Option<SignOnState>,
}

#[derive(Debug)]
pub(crate) struct Accounts {
    client: Client,
    superusers: Vec<String>,
    accounts: LookupCache<String, Account>,
    user_names: LookupCache<u32, String>,
    group_names: LookupCache<u32, String>,
}

impl Accounts {
    pub(crate) fn new(client: Client, superusers: Vec<String>) -> Self {
        let lifetime = |account: &Account| if account.sign_on.is_some() { CLUSTER_USER_CACHE_TIME } else { CACHE_TIME };
        Self {
            client,
            superusers,
            accounts: LookupCache::new(lifetime),
            user_names: LookupCache::new(|_| CACHE_TIME),
            group_names: LookupCache::new(|_| CACHE_TIME),
        }
    }

    /// Returns the account of a caller.
    pub(crate) async fn find(&self, name: &str) -> Result<Account> {
        self.accounts.get(name.to_owned(), || self.look_up(name)).await
    }

    /// Returns the account of a caller, unless its credential has been revoked.
    pub(crate) async fn find_valid(&self, name: &str, validity: Validity) -> Result<Account> {
        let mut account = self.find(name).await?;
        // The credential may be newer than the cached account.
        if !validity.holds_for(account.sign_on) {
            account = self.find_current(name).await?;
        }
        if !validity.holds_for(account.sign_on) {
            let message = format!("the token has ended, because the user {name} was signed out; get a new one");
            return Err(ExceptionClass::InvalidToken.with(message));
        }
        Ok(account)
    }

    /// Returns the epoch of a user of the cluster, bypassing the cache.
    pub(crate) async fn current_epoch(&self, name: &str) -> Result<Option<Timestamp>> {
        Ok(self.find_current(name).await?.sign_on.map(|state| state.epoch))
    }

    async fn find_current(&self, name: &str) -> Result<Account> {
        self.accounts.refresh(name.to_owned(), || self.look_up(name)).await
    }

    async fn look_up(&self, name: &str) -> Result<Account> {
        let is_alias = self.superusers.iter().any(|superuser| superuser == name);
        let (user, sign_on) =
            if is_alias { (self.client.acting_user().clone(), None) } else { self.caller(name).await? };
        let in_supergroup =
            self.client.supergroup().await?.is_some_and(|gid| user.gid == gid || user.groups.contains(&gid));
        Ok(Account { is_superuser: is_alias || user.uid == 0 || in_supergroup, user, sign_on })
    }

    async fn caller(&self, name: &str) -> Result<(User, Option<SignOnState>)> {
        check_user_name(name)?;
        let account = match self.client.account(name).await? {
            Some(account) => account,
            None => match self.resolve(name).await? {
                ResolvedUser::Host(user) => return Ok((user, None)),
                // The lookup has imported the user from the directory.
                ResolvedUser::Cluster(_) => self.client.account(name).await?.ok_or_else(|| unknown_user(name))?,
            },
        };
        if account.disabled {
            return Err(ExceptionClass::AccessControl.with(format!("the user {name} is disabled")));
        }
        if account.is_s3_only() {
            return Err(ExceptionClass::AccessControl.with(format!("the user {name} may only use S3")));
        }
        let sign_on = SignOnState::from(&account);
        Ok((account.user, Some(sign_on)))
    }

    async fn resolve(&self, name: &str) -> Result<ResolvedUser> {
        check_user_name(name)?;
        let found = accounts::resolve(&self.client, name, Precedence::Cluster).await;
        found.map_err(to_exception)?.ok_or_else(|| unknown_user(name))
    }

    /// Returns the uid of a name or a decimal number, for an owner or an ACL. The user may be disabled.
    pub(crate) async fn uid(&self, name: &str) -> Result<u32> {
        if let Ok(uid) = name.parse() {
            return Ok(uid);
        }
        match self.find(name).await {
            Ok(account) => Ok(account.user.uid),
            Err(_) => Ok(self.resolve(name).await?.into_user().uid),
        }
    }

    /// Returns the gid of a name or a decimal number.
    pub(crate) async fn gid(&self, name: &str) -> Result<u32> {
        if let Ok(gid) = name.parse() {
            return Ok(gid);
        }
        let gid = match name {
            SUPERGROUP => Some(self.supergroup_gid().await?),
            _ if name.len() > MAX_NAME => None,
            _ => accounts::resolve_group(&self.client, name, Precedence::Cluster).await.map_err(to_exception)?,
        };
        let unknown = || format!("the group {name:?} is unknown to the cluster and on the gateway's host");
        gid.ok_or_else(|| ExceptionClass::AccessControl.with(unknown()))
    }

    /// Returns the gid that the name `supergroup` stands for. Listings need it, so the directory is not queried.
    async fn supergroup_gid(&self) -> Result<u32> {
        if let Some(group) = self.client.group(SUPERGROUP).await? {
            return Ok(group.gid);
        }
        match blocking(|| name_service::gid_of(SUPERGROUP).ok()?).await {
            Some(gid) => Ok(gid),
            None => Ok(self.client.supergroup().await?.unwrap_or(0)),
        }
    }

    /// Returns the name of a uid, or its decimal number. The first of `superusers` names the gateway's own user.
    pub(crate) async fn user_name(&self, uid: u32) -> Result<String> {
        if let Some(alias) = self.superusers.first().filter(|_| uid == self.client.acting_user().uid) {
            return Ok(alias.clone());
        }
        let name = || async move {
            match accounts::user_name(&self.client, uid, Precedence::Cluster).await {
                Err(error) if is_denied(&error) => Ok(local_name(uid).await),
                name => Ok(name.map_err(to_exception)?.unwrap_or_else(|| uid.to_string())),
            }
        };
        self.user_names.get(uid, name).await
    }

    /// Returns the name of a gid, or its decimal number. With `superusers`, `supergroup` replaces `root` and a number.
    pub(crate) async fn group_name(&self, gid: u32) -> Result<String> {
        let name = || async move {
            let group = match accounts::group_name(&self.client, gid, Precedence::Cluster).await {
                Err(error) if is_denied(&error) => blocking(move || name_service::group_name(gid).ok()?).await,
                name => name.map_err(to_exception)?,
            };
            if !self.superusers.is_empty() && (gid == 0 || group.is_none()) && self.supergroup_gid().await? == gid {
                return Ok(SUPERGROUP.to_owned());
            }
            Ok(group.unwrap_or_else(|| gid.to_string()))
        };
        self.group_names.get(gid, name).await
    }
}

fn check_user_name(name: &str) -> Result<()> {
    if (1..=MAX_NAME).contains(&name.len()) { Ok(()) } else { Err(unknown_user(name)) }
}

fn unknown_user(name: &str) -> Exception {
    let message =
        format!("the user {name:?} is unknown; add it with `ashlar admin user add`, or on the gateway's host");
    ExceptionClass::AccessControl.with(message)
}

/// Returns whether the gateway's user may not look up the accounts of the cluster.
fn is_denied(error: &ResolveError) -> bool {
    matches!(error, ResolveError::Cluster(error) if error.kind() == client::ErrorKind::Denied)
}

fn to_exception(error: ResolveError) -> Exception {
    match error {
        ResolveError::Cluster(error) => error.into(),
        ResolveError::Host { .. } => ExceptionClass::Io.with(error),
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
