//! The section `[http]` of a node's configuration file.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use http_listener::{DescriptorUse, HttpLimits, Networks, TlsSettings};
use serde::{Deserialize, Serialize};

/// The settings of the HTTP server. Every field has a default, and unknown keys are rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HttpSettings {
    /// The address to bind; `None` disables the server. An address other than loopback requires TLS.
    pub listen: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsSettings>,
    /// The networks that may read metrics without an access key, in addition to this machine.
    pub metrics_from: Networks,
    /// The file with the key that seals the secrets of access keys. On a namenode it enables the web page, where users
    /// sign in with those keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets_key: Option<PathBuf>,
    /// The idle time after which a session of the web page expires.
    #[serde(with = "types::duration")]
    pub session_timeout: Duration,
    /// The maximum number of open connections. Further ones wait.
    pub connections: usize,
    /// The maximum number of open connections from one address. Further ones are closed.
    pub connections_per_address: usize,
    /// The time that a client has to send the headers of a request.
    #[serde(with = "types::duration")]
    pub header_timeout: Duration,
    /// The time without traffic after which a connection is closed.
    #[serde(with = "types::duration")]
    pub idle_timeout: Duration,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            listen: None,
            tls: None,
            metrics_from: Networks::default(),
            secrets_key: None,
            session_timeout: Duration::from_secs(3600),
            connections: 256,
            connections_per_address: 64,
            header_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(60),
        }
    }
}

impl HttpSettings {
    /// Validates the settings. The error names the invalid key.
    pub fn check(&self) -> Result<(), String> {
        if let Some(address) = self.listen.filter(|address| self.tls.is_none() && !address.ip().is_loopback()) {
            return Err(format!(
                "http.listen: {address} is reachable from other hosts: configure a certificate with `tls`, or listen \
                 on 127.0.0.1"
            ));
        }
        for (name, is_zero) in [
            ("connections", self.connections == 0),
            ("connections_per_address", self.connections_per_address == 0),
            ("header_timeout", self.header_timeout.is_zero()),
            ("idle_timeout", self.idle_timeout.is_zero()),
            ("session_timeout", self.session_timeout.is_zero()),
        ] {
            if is_zero {
                return Err(format!("http.{name} must not be zero"));
            }
        }
        Ok(())
    }

    pub(crate) fn limits(&self) -> HttpLimits {
        let &Self { connections, connections_per_address, header_timeout, idle_timeout, .. } = self;
        HttpLimits {
            connections,
            connections_per_address,
            header_timeout,
            idle_timeout,
            descriptors: DescriptorUse::Cluster,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_rejected() {
        let settings = |text: &str| toml::from_str::<HttpSettings>(text);
        assert_eq!(settings("").expect("valid"), HttpSettings::default());
        assert_eq!(settings("listen = \"127.0.0.1:8030\"").expect("valid").check(), Ok(()));
        let error = settings("listen = \"0.0.0.0:8030\"")
            .expect("valid TOML")
            .check()
            .expect_err("TLS is required (invariant 1)");
        assert!(error.contains("configure a certificate with `tls`"), "{error}");
        let tls_settings =
            "listen = \"0.0.0.0:8030\"\ntls = { certificate = \"c\", key = \"k\" }\nmetrics_from = [\"10.0.0.0/8\"]";
        assert_eq!(settings(tls_settings).expect("valid").check(), Ok(()));
        assert!(
            settings("metrics_from = [\"example.com\"]")
                .expect_err("a host name is not a network")
                .to_string()
                .contains("10.0.0.0/8")
        );
        assert!(settings("connections = 0").expect("valid TOML").check().is_err());
        assert!(settings("port = 1").is_err());
    }
}
