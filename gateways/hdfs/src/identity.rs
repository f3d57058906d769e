//! Authenticates clients, and maps their names to users of the cluster.

pub(crate) mod accounts;
mod bearer;
pub(crate) mod block_token;
pub(crate) mod data_key;
pub(crate) mod delegation_token;
pub(crate) mod digest;
pub(crate) mod digest_channel;
pub(crate) mod kerberos;
pub(crate) mod key;
pub(crate) mod validity;

use std::net::{IpAddr, SocketAddr};

use client::Relay;
use rate_limit::RateLimiter;

use crate::principals::PrincipalMap;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::settings::{HdfsSettings, ProxyRule};
use accounts::{AccountLookup, Accounts};
use kerberos::Kerberos;
use key::KeyRing;
use validity::Validity;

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
    /// A token of an identity provider.
    Bearer,
    /// A delegation token.
    Token,
}

/// An authenticated client.
#[derive(Debug, Clone)]
pub(crate) struct Login {
    pub(crate) name: String,
    /// The user who acts for `name`, if another one does.
    pub(crate) proxy: Option<String>,
    pub(crate) method: AuthMethod,
    pub(crate) validity: Validity,
}

impl Login {
    /// Returns the login of a client that acts for itself, with a credential that the cluster cannot revoke.
    pub(crate) const fn new(name: String, method: AuthMethod) -> Self {
        Self { name, proxy: None, method, validity: Validity::Unconditional }
    }
}

/// Authenticates clients by their names, tickets or tokens.
#[derive(Debug)]
pub(crate) struct Authenticator {
    pub(crate) settings: HdfsSettings,
    pub(crate) relay: Relay,
    pub(crate) accounts: Accounts,
    pub(crate) keys: KeyRing,
    pub(crate) principals: PrincipalMap,
    pub(crate) kerberos: Option<Kerberos>,
    /// Limits the bearer tokens of each address.
    pub(crate) sign_ins: RateLimiter<IpAddr>,
}

impl Authenticator {
    /// Returns the rules for the names that clients claim.
    pub(crate) fn names(&self) -> NamePolicy<'_, Accounts> {
        NamePolicy {
            settings: &self.settings,
            principals: &self.principals,
            accounts: &self.accounts,
            gateway_uid: rustix::process::geteuid().as_raw(),
        }
    }

    /// Returns the login of a principal that Kerberos has authenticated.
    pub(crate) fn log_in_principal(&self, principal: &str) -> Result<Login> {
        Ok(Login::new(self.principals.user_of(principal)?, AuthMethod::Kerberos))
    }

    /// Returns whether a client may use a connection without protection. Traffic within one host needs none.
    pub(crate) fn allows_plaintext(&self, endpoints: &Endpoints) -> bool {
        !self.settings.requires_protection() || endpoints.is_local()
    }
}

/// Decides which names a client may use.
pub(crate) struct NamePolicy<'a, A> {
    settings: &'a HdfsSettings,
    principals: &'a PrincipalMap,
    accounts: &'a A,
    gateway_uid: u32,
}

impl<A: AccountLookup> NamePolicy<'_, A> {
    /// Accepts a name without proof, if the socket's owner or the client's network allows it.
    pub(crate) async fn simple(&self, endpoints: &Endpoints, name: &str) -> Result<Login> {
        let name = &*self.principals.short_name(name)?;
        let login = Login::new(name.to_owned(), AuthMethod::Simple);
        let ip = endpoints.client_ip();
        for rule in self.settings.simple.iter().filter(|rule| rule.from.contains(ip)) {
            if self.matches(&rule.users, name).await? {
                return Ok(login);
            }
        }
        let Some(uid) = endpoints.owner else {
            let remedy = match (&self.settings.kerberos, self.settings.requires_protection()) {
                (None, _) if self.settings.sign_on => "use a delegation token",
                (_, true) => "use Kerberos",
                (Some(_), false) => "use Kerberos, or add a rule to [[hdfs.simple]]",
                (None, false) => "add a rule to [[hdfs.simple]]",
            };
            let message = format!("SIMPLE authentication is not enabled for {name} from {ip}; {remedy}");
            return Err(ExceptionClass::AccessControl.with(message));
        };
        let owner = self.accounts.local_name(uid).await;
        // Root and the gateway's own user can read its key.
        if uid == 0 || uid == self.gateway_uid || owner == name || self.accounts.caller_uid(name).await? == uid {
            return Ok(login);
        }
        self.act_for(endpoints, Login { name: owner, ..login }, name).await
    }

    /// Lets an authenticated client act for another user, if `proxy_users` allows it.
    pub(crate) async fn act_for(&self, endpoints: &Endpoints, login: Login, name: &str) -> Result<Login> {
        let name = &*self.principals.short_name(name)?;
        if name == login.name {
            return Ok(login);
        }
        // Rules name their proxy users, and a provider may let people choose their names.
        let may_be_proxy = matches!(login.method, AuthMethod::Simple | AuthMethod::Kerberos);
        // A client that already acts for a proxy user must not gain that user's rules.
        for actor in std::iter::once(&login.name).chain(login.proxy.iter().filter(|proxy| *proxy != name)) {
            let rule = self.settings.proxy_users.get(actor).filter(|_| may_be_proxy);
            let ip = endpoints.client_ip();
            if rule.and_then(|rule| rule.from.as_ref()).is_some_and(|from| !from.contains(ip)) {
                let message =
                    format!("Unauthorized connection for super-user: {actor} from IP {ip}; see proxy_users in [hdfs]");
                return Err(ExceptionClass::Authorization.with(message));
            }
            if !self.covers(rule, name).await? {
                let message = format!("User: {actor} is not allowed to impersonate {name}; see proxy_users in [hdfs]");
                return Err(ExceptionClass::Authorization.with(message));
            }
        }
        Ok(Login { name: name.to_owned(), proxy: Some(login.name), ..login })
    }

    async fn covers(&self, rule: Option<&ProxyRule>, name: &str) -> Result<bool> {
        let Some(ProxyRule { users, groups, .. }) = rule else { return Ok(false) };
        if self.matches(users, name).await? {
            return Ok(true);
        }
        if groups.is_empty() || self.accounts.is_superuser(name).await? {
            return Ok(false);
        }
        let memberships = self.accounts.groups(name).await?;
        Ok(groups.iter().any(|group| group == "*" || memberships.contains(group)))
    }

    async fn matches(&self, patterns: &[String], name: &str) -> Result<bool> {
        let has = |expected: &str| patterns.iter().any(|pattern| pattern == expected);
        Ok(has(name) || (has("*") && !self.accounts.is_superuser(name).await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::exception::ExceptionClass::{AccessControl, Authorization};

    const GATEWAY: u32 = 500;
    const ANN: u32 = 1001;
    const YARN: u32 = 1003;
    const USERS: [(&str, u32); 6] =
        [("hdfs", 0), ("ashlar", GATEWAY), ("ann", ANN), ("alias", ANN), ("bob", 1002), ("yarn", YARN)];

    struct FixedAccounts;

    impl AccountLookup for FixedAccounts {
        async fn caller_uid(&self, name: &str) -> Result<u32> {
            USERS.iter().find(|user| user.0 == name).map(|user| user.1).ok_or_else(|| AccessControl.with("unknown"))
        }

        async fn is_superuser(&self, name: &str) -> Result<bool> {
            Ok(self.caller_uid(name).await? == 0)
        }

        async fn groups(&self, name: &str) -> Result<Vec<String>> {
            Ok(vec![if name == "bob" { "guests" } else { "staff" }.to_owned()])
        }

        async fn local_name(&self, uid: u32) -> String {
            USERS.iter().find(|user| user.1 == uid).expect("a known uid").0.to_owned()
        }
    }

    fn settings() -> HdfsSettings {
        let settings = serde_json::json!({
            "simple": [{"from": ["192.0.2.0/25"], "users": ["*"]}, {"from": ["192.0.2.9"], "users": ["hdfs"]}],
            "proxy_users": {"yarn": ["*"], "bob": ["hdfs"], "hive": {"groups": ["staff"], "from": ["192.0.2.1"]}},
        });
        serde_json::from_value(settings).expect("valid")
    }

    fn describe(login: Result<Login>) -> Result<String, ExceptionClass> {
        let Login { name, proxy, .. } = login.map_err(|error| error.class)?;
        Ok(proxy.map(|proxy| format!("{name} via {proxy}")).unwrap_or(name))
    }

    #[tokio::test]
    async fn simple_login_needs_a_rule_or_the_socket_owner() {
        let settings = &settings();
        let principals = &settings.principal_map().expect("valid");
        let policy = NamePolicy { settings, principals, accounts: &FixedAccounts, gateway_uid: GATEWAY };
        for (ip, owner, name, expected) in [
            ("192.0.2.127", None, "ann", Ok("ann")),
            ("192.0.2.128", None, "ann", Err(AccessControl)),
            ("::ffff:192.0.2.1", None, "ann/host@REALM", Ok("ann")),
            ("192.0.2.1", None, "unknown", Err(AccessControl)),
            ("192.0.2.1", None, "hdfs", Err(AccessControl)),
            ("192.0.2.9", None, "hdfs", Ok("hdfs")),
            ("127.0.0.1", None, "ann", Err(AccessControl)),
            ("127.0.0.1", Some(ANN), "ann", Ok("ann")),
            ("127.0.0.1", Some(ANN), "alias", Ok("alias")),
            ("127.0.0.1", Some(ANN), "bob", Err(Authorization)),
            ("127.0.0.1", Some(0), "bob", Ok("bob")),
            ("127.0.0.1", Some(GATEWAY), "hdfs", Ok("hdfs")),
            ("127.0.0.1", Some(YARN), "ann", Ok("ann via yarn")),
            ("127.0.0.1", Some(YARN), "hdfs", Err(Authorization)),
        ] {
            let client = SocketAddr::new(ip.parse().expect("an address"), 1);
            let login = policy.simple(&Endpoints { client, gateway: policy.settings.listen, owner }, name).await;
            assert_eq!(describe(login), expected.map(str::to_owned), "{name} from {ip}, uid {owner:?}");
        }
    }

    #[tokio::test]
    async fn proxy_needs_a_rule_and_cannot_use_a_token() {
        let settings = &settings();
        let principals = &settings.principal_map().expect("valid");
        let policy = NamePolicy { settings, principals, accounts: &FixedAccounts, gateway_uid: GATEWAY };
        let from = |last| Endpoints { client: ([192, 0, 2, last], 1).into(), gateway: settings.listen, owner: None };
        for (real, method, effective, expected) in [
            ("hive", AuthMethod::Kerberos, "ann", Ok("ann via hive")),
            ("hive", AuthMethod::Kerberos, "bob", Err(Authorization)),
            ("hive", AuthMethod::Kerberos, "hdfs", Err(Authorization)),
            ("yarn", AuthMethod::Kerberos, "ann", Ok("ann via yarn")),
            ("yarn", AuthMethod::Kerberos, "hdfs@REALM", Err(Authorization)),
            ("yarn", AuthMethod::Token, "ann", Err(Authorization)),
            ("yarn", AuthMethod::Bearer, "ann", Err(Authorization)),
            ("yarn", AuthMethod::Token, "yarn@REALM", Ok("yarn")),
            ("bob", AuthMethod::Simple, "hdfs", Ok("hdfs via bob")),
            ("bob", AuthMethod::Simple, "ann", Err(Authorization)),
            ("hdfs", AuthMethod::Kerberos, "ann", Err(Authorization)),
        ] {
            let login = policy.act_for(&from(1), Login::new(real.to_owned(), method), effective).await;
            assert!(login.iter().all(|login| login.method == method));
            assert_eq!(describe(login), expected.map(str::to_owned), "{real} as {effective}");
        }
        let chained = Login { proxy: Some("yarn".to_owned()), ..Login::new("bob".to_owned(), AuthMethod::Simple) };
        assert_eq!(describe(policy.act_for(&from(1), chained, "hdfs").await), Err(Authorization));
        let hive = Login::new("hive".to_owned(), AuthMethod::Kerberos);
        assert_eq!(describe(policy.act_for(&from(2), hive, "ann").await), Err(Authorization));
    }
}
