//! The configuration of a gateway.

mod proxy_rules;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http_listener::{DescriptorUse, HttpLimits, Networks, TlsSettings};
use serde::{Deserialize, Serialize};

use crate::principals::PrincipalMap;
pub use proxy_rules::ProxyRule;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The longest time for which the cluster keeps the cancellation of a token.
const MAX_TOKEN_LIFETIME: Duration = Duration::from_secs(30 * DAY.as_secs());

/// The settings of a gateway. Every field has a default; unknown keys are refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HdfsSettings {
    /// Any other address than loopback needs `kerberos`, `sign_on` or `simple`.
    pub listen: SocketAddr,
    /// Whether the namenode of the same file runs this gateway in its own process.
    pub in_namenode: bool,
    /// The file with the key that signs tokens. All gateways of a cluster need the same key.
    pub key_file: PathBuf,
    /// Further keys whose tokens are valid, while the key is being replaced.
    pub accepted_key_files: Vec<PathBuf>,
    /// The other gateways, as `host:port`. The list may include this one.
    pub peers: Vec<String>,
    /// The maximum number of gateways that are listed for a new block.
    pub write_locations: usize,
    /// Names that stand for the gateway's own user.
    pub superusers: Vec<String>,
    /// The users for whom each proxy user may act.
    #[serde(with = "proxy_rules")]
    pub proxy_users: BTreeMap<String, ProxyRule>,
    /// The networks from which names are accepted without proof.
    pub simple: Vec<SimpleRule>,
    pub kerberos: Option<KerberosSettings>,
    /// Whether `swebhdfs://` accepts the tokens of the cluster's identity providers, and issues delegation tokens for them.
    pub sign_on: bool,
    /// Hadoop's rules that map principals to user names. Without any, the first component of a principal is the name.
    pub auth_to_local: Vec<String>,
    /// The levels of protection that clients may choose.
    pub protection: Vec<Protection>,
    /// The certificate for `swebhdfs://`.
    pub tls: Option<TlsSettings>,
    /// The time after which a delegation token expires even if it is renewed.
    #[serde(with = "types::duration")]
    pub token_max_lifetime: Duration,
    /// The time after which a delegation token expires unless it is renewed. With zero, it needs no renewal.
    #[serde(with = "types::duration")]
    pub token_renew_interval: Duration,
    /// Whether the groups of new entries, the modes of missing parents, and the rights to overwrite and to move follow HDFS.
    pub hadoop_permissions: bool,
    /// The time for which the trash of Hadoop's clients keeps a file. With zero, the gateway leaves the trash to them.
    #[serde(with = "types::duration")]
    pub trash_interval: Duration,
    /// Whether WebHDFS replies to `OPEN` and `GETFILECHECKSUM` with a redirect, as HDFS does.
    pub redirect_reads: bool,
    /// Whether listings escape the names that Hadoop's Java client cannot express, such as those with a colon.
    pub escape_names: bool,
    /// A connection without a call in progress is closed after this time without traffic.
    #[serde(with = "types::duration")]
    pub idle_timeout: Duration,
    /// The stream of a block is closed after this time without a heartbeat, or after `idle_timeout` if that is longer.
    #[serde(with = "types::duration")]
    pub stream_timeout: Duration,
    /// The time for the first request of a connection, including its authentication.
    #[serde(with = "types::duration")]
    pub header_timeout: Duration,
    /// The maximum number of connections. Further ones wait.
    pub connections: usize,
    /// The maximum number of connections from one address. Further ones are closed.
    pub connections_per_address: usize,
    /// The networks that may read metrics, beside this machine.
    pub metrics_from: Networks,
}

/// A level of protection of a connection, as in `hadoop.rpc.protection`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protection {
    /// Only the handshake is protected.
    Authentication,
    /// Messages are signed.
    Integrity,
    /// Messages are encrypted.
    Privacy,
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Authentication => "authentication",
            Self::Integrity => "integrity",
            Self::Privacy => "privacy",
        })
    }
}

/// Allows the clients in some networks to claim some names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SimpleRule {
    pub from: Networks,
    /// `*` matches every user who is not a superuser.
    pub users: Vec<String>,
}

/// The Kerberos identity of a gateway.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KerberosSettings {
    /// Has the keys of `principal`, and of `HTTP/host` for WebHDFS.
    pub keytab: PathBuf,
    /// `service/host@REALM`.
    pub principal: String,
    /// Other realms whose principals are accepted.
    #[serde(default)]
    pub realms: Vec<String>,
}

impl KerberosSettings {
    /// Returns the service, host and realm of the principal.
    pub(crate) fn parts(&self) -> Result<(&str, &str, &str), String> {
        let parts = self.principal.split_once('/').and_then(|(service, rest)| Some((service, rest.split_once('@')?)));
        let malformed = || format!("kerberos.principal {:?} must have the form service/host@REALM", self.principal);
        parts.map(|(service, (host, realm))| (service, host, realm)).ok_or_else(malformed)
    }
}

impl HdfsSettings {
    pub(crate) fn limits(&self) -> HttpLimits {
        let &Self { connections, connections_per_address, header_timeout, idle_timeout, .. } = self;
        HttpLimits {
            connections,
            connections_per_address,
            header_timeout,
            idle_timeout,
            descriptors: DescriptorUse::Client,
        }
    }

    /// Resolves relative paths against `base`.
    pub fn resolve(&mut self, base: &Path) {
        let keytab = self.kerberos.as_mut().map(|kerberos| &mut kerberos.keytab);
        for path in self.accepted_key_files.iter_mut().chain([&mut self.key_file]).chain(keytab) {
            *path = types::text::resolve_file(base, path);
        }
        self.tls.iter_mut().for_each(|tls| tls.resolve(base));
    }

    /// Returns whether clients can prove their names, and so get delegation tokens.
    pub(crate) const fn issues_tokens(&self) -> bool {
        self.kerberos.is_some() || self.sign_on
    }

    /// Returns whether clients on other hosts must sign or encrypt their traffic.
    pub(crate) fn requires_protection(&self) -> bool {
        !self.protection.contains(&Protection::Authentication)
    }

    /// Returns whether clients may sign or encrypt their traffic.
    pub(crate) fn offers_protection(&self) -> bool {
        self.protection.iter().any(|level| *level != Protection::Authentication)
    }

    /// Returns whether all clients are instructed to encrypt their data.
    pub(crate) fn encrypts_data(&self) -> bool {
        self.protection.iter().all(|level| *level == Protection::Privacy)
    }

    /// Returns the time by which a renewal extends a token, if tokens need renewals.
    pub(crate) fn renew_interval(&self) -> Option<Duration> {
        Some(self.token_renew_interval).filter(|interval| !interval.is_zero() && *interval < self.token_max_lifetime)
    }

    pub(crate) fn principal_map(&self) -> Result<PrincipalMap, String> {
        match &self.kerberos {
            Some(kerberos) => PrincipalMap::new(&self.auth_to_local, Some(kerberos.parts()?.2), &kerberos.realms),
            None => PrincipalMap::new(&self.auth_to_local, None, &[]),
        }
    }

    fn check_protection(&self) -> Result<(), String> {
        let problem = if self.protection.is_empty() {
            "protection needs at least one of authentication, integrity and privacy"
        } else if self.offers_protection() && !self.issues_tokens() {
            "protection with integrity or privacy needs [hdfs.kerberos] or sign_on"
        } else if self.requires_protection() && !self.simple.is_empty() {
            "protection must include authentication while [[hdfs.simple]] has rules, whose clients are not protected"
        } else {
            return Ok(());
        };
        Err(problem.to_owned())
    }

    /// Refuses settings with which the gateway could not serve its clients.
    pub fn check(&self) -> Result<(), String> {
        if !self.listen.ip().is_loopback() && !self.issues_tokens() && self.simple.is_empty() {
            return Err(format!(
                "{} is reachable from other hosts, but their users cannot be identified: configure [hdfs.kerberos] or sign_on, \
                 list trusted networks in [[hdfs.simple]], or listen on 127.0.0.1",
                self.listen
            ));
        }
        let counts = [
            ("connections", self.connections),
            ("connections_per_address", self.connections_per_address),
            ("write_locations", self.write_locations),
        ];
        if let Some((name, _)) = counts.into_iter().find(|(_, count)| *count == 0) {
            return Err(format!("{name} cannot be 0"));
        }
        let has_port = |peer: &&String| peer.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        if let Some(peer) = self.peers.iter().find(|peer| !has_port(peer)) {
            return Err(format!("peers: {peer:?} is not an address; write HOST:PORT"));
        }
        if self.token_max_lifetime.is_zero() || self.token_max_lifetime > MAX_TOKEN_LIFETIME {
            return Err("token_max_lifetime must be above 0 and at most 30 days".to_owned());
        }
        if self.sign_on && self.tls.is_none() {
            return Err("sign_on needs tls, because bearer tokens are accepted only over swebhdfs://".to_owned());
        }
        self.check_protection()?;
        self.principal_map().map(drop)
    }
}

impl Default for HdfsSettings {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 9820)),
            in_namenode: false,
            key_file: PathBuf::from("hdfs.key"),
            accepted_key_files: Vec::new(),
            peers: Vec::new(),
            write_locations: 3,
            superusers: Vec::new(),
            proxy_users: BTreeMap::new(),
            simple: Vec::new(),
            kerberos: None,
            sign_on: false,
            auth_to_local: Vec::new(),
            protection: vec![Protection::Authentication],
            tls: None,
            token_max_lifetime: 7 * DAY,
            token_renew_interval: Duration::ZERO,
            hadoop_permissions: false,
            trash_interval: Duration::ZERO,
            redirect_reads: false,
            escape_names: true,
            idle_timeout: Duration::from_secs(120),
            stream_timeout: Duration::from_secs(600),
            header_timeout: Duration::from_secs(10),
            connections: 4096,
            connections_per_address: 1024,
            metrics_from: Networks::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn check(settings: Value) -> Result<(), String> {
        serde_json::from_value::<HdfsSettings>(settings).expect("well-formed").check()
    }

    #[test]
    fn public_address_needs_authentication() {
        let listen = "0.0.0.0:9820";
        assert_eq!(check(json!({})), Ok(()));
        assert!(check(json!({"listen": listen})).is_err());
        assert_eq!(check(json!({"listen": listen, "simple": [{"from": ["192.0.2.1"], "users": ["*"]}]})), Ok(()));
        assert_eq!(check(json!({"listen": listen, "kerberos": {"keytab": "k", "principal": "nn/host@R"}})), Ok(()));
        let tls = json!({"certificate": "c", "key": "k"});
        assert!(check(json!({"listen": listen, "tls": tls})).is_err());
        assert_eq!(check(json!({"listen": listen, "tls": tls, "sign_on": true, "protection": ["privacy"]})), Ok(()));
    }

    #[test]
    fn required_protection_excludes_simple_rules() {
        let kerberos = json!({"keytab": "k", "principal": "nn/host@R"});
        let simple = json!([{"from": ["192.0.2.1"], "users": ["*"]}]);
        let with = |protection| check(json!({"kerberos": kerberos, "simple": simple, "protection": protection}));
        assert_eq!(with(json!(["privacy", "authentication"])), Ok(()));
        assert!(with(json!(["privacy", "integrity"])).is_err());
    }

    #[test]
    fn proxy_rule_is_a_list_or_a_table() {
        let parse = |rule| serde_json::from_value::<HdfsSettings>(json!({"proxy_users": {"yarn": rule}}));
        for rule in [json!(["a", "b"]), json!("a, b"), json!({"users": ["a", "b"]})] {
            assert_eq!(json!(parse(rule).expect("well-formed"))["proxy_users"]["yarn"], json!(["a", "b"]));
        }
        let table = json!({"users": [], "groups": ["g"], "from": ["192.0.2.0/24"]});
        assert_eq!(json!(parse(table.clone()).expect("well-formed"))["proxy_users"]["yarn"], table);
        assert!(parse(json!({"hosts": ["a"]})).is_err_and(|error| error.to_string().contains("hosts")));
    }

    #[test]
    fn invalid_setting_is_named() {
        for (key, value) in [
            ("connections", json!(0)),
            ("connections_per_address", json!(0)),
            ("write_locations", json!(0)),
            ("protection", json!([])),
            ("protection", json!(["authentication", "privacy"])),
            ("sign_on", json!(true)),
            ("token_max_lifetime", json!("0s")),
            ("token_max_lifetime", json!("31d")),
            ("auth_to_local", json!(["RULE:[1:$1](?=a)"])),
            ("peers", json!(["host"])),
            ("peers", json!(["host:65536"])),
            ("kerberos", json!({"keytab": "k", "principal": "nn@R"})),
            ("kerberos", json!({"keytab": "k", "principal": "nn/host"})),
        ] {
            assert!(check(json!({key: value})).is_err_and(|message| message.starts_with(key)), "{key} = {value}");
        }
    }
}
