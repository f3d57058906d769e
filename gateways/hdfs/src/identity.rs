//! Authenticates clients, and maps their names to users of the cluster.

pub(crate) mod accounts;
pub(crate) mod block_token;
pub(crate) mod delegation_token;
pub(crate) mod digest;
pub(crate) mod kerberos;
pub(crate) mod key;

use std::net::{IpAddr, SocketAddr};

use client::Relay;

use crate::protocol::exception::{ExceptionClass, Result};
use crate::settings::Settings;
use accounts::Accounts;
use kerberos::Kerberos;
use key::SigningKey;

/// The two ends of a connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Endpoints {
    pub(crate) client: SocketAddr,
    pub(crate) gateway: SocketAddr,
    /// The uid of the client's socket, if that is on this machine.
    pub(crate) owner: Option<u32>,
}

impl Endpoints {
    pub(crate) fn client_ip(&self) -> IpAddr {
        self.client.ip().to_canonical()
    }

    pub(crate) fn is_local(&self) -> bool {
        self.client_ip().is_loopback() || self.client.ip() == self.gateway.ip()
    }
}

/// The way in which a client has proven its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuthMethod {
    Simple,
    Kerberos,
    Token,
}

/// An authenticated client.
#[derive(Debug, Clone)]
pub(crate) struct Login {
    pub(crate) name: String,
    /// The user who acts for `name`, if another one does.
    pub(crate) proxy: Option<String>,
    pub(crate) method: AuthMethod,
}

/// Decides which names a client may use.
#[derive(Debug)]
pub(crate) struct Authenticator {
    pub(crate) settings: Settings,
    pub(crate) relay: Relay,
    pub(crate) accounts: Accounts,
    pub(crate) key: SigningKey,
    pub(crate) kerberos: Option<Kerberos>,
}

impl Authenticator {
    /// Accepts a name without proof, if the socket's owner or the client's network allows it.
    pub(crate) async fn simple(&self, endpoints: &Endpoints, name: &str) -> Result<Login> {
        let name = short_name(name);
        let login = Login { name: name.to_owned(), proxy: None, method: AuthMethod::Simple };
        let ip = endpoints.client_ip();
        for rule in self.settings.simple.iter().filter(|rule| rule.from.contains(ip)) {
            if self.matches(&rule.users, name).await? {
                return Ok(login);
            }
        }
        let Some(uid) = endpoints.owner else {
            let remedy = if self.kerberos.is_some() { "use Kerberos, or add" } else { "add" };
            let message = format!(
                "SIMPLE authentication is not enabled for {name} from {ip}; {remedy} a rule to [[hdfs.simple]]"
            );
            return Err(ExceptionClass::AccessControl.with(message));
        };
        let owner = accounts::local_name(uid).await;
        // Root and the gateway's own user can read its key.
        if uid == 0
            || uid == rustix::process::geteuid().as_raw()
            || owner == name
            || self.accounts.find(name).await?.user.uid == uid
        {
            return Ok(login);
        }
        self.act_for(Login { name: owner, ..login }, name).await
    }

    /// Lets an authenticated client act for another user, if `proxy_users` allows it.
    pub(crate) async fn act_for(&self, login: Login, name: &str) -> Result<Login> {
        let name = short_name(name);
        if name == login.name {
            return Ok(login);
        }
        let allowed = self.settings.proxy_users.get(&login.name).filter(|_| login.method != AuthMethod::Token);
        if self.matches(allowed.map_or(&[], Vec::as_slice), name).await? {
            return Ok(Login { name: name.to_owned(), proxy: Some(login.name), method: login.method });
        }
        let message = format!("User: {} is not allowed to impersonate {name}; see proxy_users in [hdfs]", login.name);
        Err(ExceptionClass::Authorization.with(message))
    }

    async fn matches(&self, patterns: &[String], name: &str) -> Result<bool> {
        let has = |wanted: &str| patterns.iter().any(|pattern| pattern == wanted);
        Ok(has(name) || (has("*") && !self.accounts.find(name).await?.is_superuser))
    }
}

/// Returns the first component of a Kerberos principal, and any other name unchanged.
pub(crate) fn short_name(name: &str) -> &str {
    name.split(['/', '@']).next().unwrap_or(name)
}
