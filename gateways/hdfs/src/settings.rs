//! The configuration of a gateway.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use http_listener::{HttpLimits, Networks};
use serde::{Deserialize, Serialize};

/// The settings of a gateway. Every field has a default; unknown keys are refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HdfsSettings {
    /// Any other address than loopback needs `kerberos` or `simple`.
    pub listen: SocketAddr,
    /// Whether the namenode of the same file runs this gateway in its own process.
    pub in_namenode: bool,
    /// The file with the key that signs tokens. All gateways of a cluster need the same key.
    pub key_file: PathBuf,
    /// The other gateways, as `host:port`. The list may include this one.
    pub peers: Vec<String>,
    /// The maximum number of gateways that are listed for a new block.
    pub write_locations: usize,
    /// Names that stand for the gateway's own user.
    pub superusers: Vec<String>,
    /// The users for whom each proxy user may act.
    pub proxy_users: BTreeMap<String, Vec<String>>,
    /// The networks from which names are accepted without proof.
    pub simple: Vec<SimpleRule>,
    pub kerberos: Option<KerberosSettings>,
    /// A connection without a call in progress is closed after this time without traffic.
    #[serde(with = "types::duration")]
    pub idle_timeout: Duration,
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
        HttpLimits { connections, connections_per_address, header_timeout, idle_timeout }
    }

    /// Refuses settings with which the gateway could not serve its clients.
    pub fn check(&self) -> Result<(), String> {
        if !self.listen.ip().is_loopback() && self.kerberos.is_none() && self.simple.is_empty() {
            return Err(format!(
                "{} is reachable from other hosts, but their users cannot be identified: configure [hdfs.kerberos], list trusted \
                 networks in [[hdfs.simple]], or listen on 127.0.0.1",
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
        self.kerberos.as_ref().map_or(Ok(()), |kerberos| kerberos.parts().map(drop))
    }
}

impl Default for HdfsSettings {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 9820)),
            in_namenode: false,
            key_file: PathBuf::from("hdfs.key"),
            peers: Vec::new(),
            write_locations: 3,
            superusers: Vec::new(),
            proxy_users: BTreeMap::new(),
            simple: Vec::new(),
            kerberos: None,
            idle_timeout: Duration::from_secs(120),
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
    }

    #[test]
    fn invalid_setting_is_named() {
        for (key, value) in [
            ("connections", json!(0)),
            ("connections_per_address", json!(0)),
            ("write_locations", json!(0)),
            ("peers", json!(["host"])),
            ("peers", json!(["host:65536"])),
            ("kerberos", json!({"keytab": "k", "principal": "nn@R"})),
            ("kerberos", json!({"keytab": "k", "principal": "nn/host"})),
        ] {
            assert!(check(json!({key: value})).is_err_and(|message| message.starts_with(key)), "{key} = {value}");
        }
    }
}
