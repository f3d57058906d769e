//! The configuration of the gateway.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use http_listener::{DescriptorUse, HttpLimits, Networks, TlsSettings};
use serde::{Deserialize, Serialize};
use types::ByteSize;

use crate::protocol::compatibility::Compatibility;
use crate::protocol::sts::request::MAX_CREDENTIAL_LIFETIME;
use crate::sharing::limits::S3Limits;

/// The settings of a gateway. Every field has a default; unknown keys are refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct S3Settings {
    /// The address to listen on. An address other than loopback requires `tls` or `plain_from`.
    pub listen: SocketAddr,
    pub tls: Option<TlsSettings>,
    /// The networks that may use plain HTTP, in addition to this host. Their traffic can be read and modified in
    /// transit.
    pub plain_from: Networks,
    /// The file with the key that encrypts the secrets of access keys. `ashlar init` creates it.
    pub secrets_key: PathBuf,
    /// The directory in which new buckets are created.
    pub root: String,
    /// The domains for virtual-hosted addressing (`BUCKET.DOMAIN`). If empty, only path-style addressing works.
    pub domains: Vec<String>,
    /// The region that `GetBucketLocation` returns.
    pub region: String,
    /// The store that the gateway follows where Amazon and MinIO differ.
    pub compatibility: Compatibility,
    /// Whether the etag of an object is the MD5 of its content, as with S3. It costs 2 s of CPU for each GiB that is put.
    pub md5_etags: bool,
    /// The time after which a connection without traffic is closed.
    #[serde(with = "types::duration")]
    pub idle_timeout: Duration,
    /// The time within which the headers of a request must arrive.
    #[serde(with = "types::duration")]
    pub header_timeout: Duration,
    /// The maximum number of connections. Further connections wait.
    pub connections: usize,
    /// The maximum number of connections from one address. Further connections are closed.
    pub connections_per_address: usize,
    /// The minimum average rate of a request body, in bytes per second.
    pub min_body_rate: ByteSize,
    /// The time that a request body may take beyond what `min_body_rate` allows.
    #[serde(with = "types::duration")]
    pub body_patience: Duration,
    /// A file that gets a line for each request, in the format of Amazon's server access logs.
    pub access_log: Option<PathBuf>,
    /// The networks that may read metrics without an access key, in addition to this host.
    pub metrics_from: Networks,
    /// Whether every client may read metrics, except those about usage.
    pub public_metrics: bool,
    /// The longest lifetime of temporary credentials. A client that requests more gets this.
    #[serde(with = "types::duration")]
    pub max_credential_lifetime: Duration,
    /// The limits on the requests and the bandwidth of users and buckets.
    #[serde(skip_serializing_if = "S3Limits::is_empty")]
    pub limits: S3Limits,
}

impl S3Settings {
    pub(crate) fn http_limits(&self) -> HttpLimits {
        let &Self { connections, connections_per_address, header_timeout, idle_timeout, .. } = self;
        HttpLimits {
            connections,
            connections_per_address,
            header_timeout,
            idle_timeout,
            descriptors: DescriptorUse::Client,
        }
    }

    /// Rejects limits that are out of range, and a non-loopback address without `tls` or `plain_from`.
    pub fn check(&self) -> Result<(), crate::Error> {
        if self.tls.is_none() && self.plain_from.is_empty() && !self.listen.ip().is_loopback() {
            return Err(crate::Error::NeedsTls { address: self.listen });
        }
        for (name, is_zero) in [
            ("connections", self.connections == 0),
            ("connections_per_address", self.connections_per_address == 0),
            ("min_body_rate", self.min_body_rate == ByteSize::ZERO),
        ] {
            if is_zero {
                return Err(crate::Error::Zero(name));
            }
        }
        if !(Duration::from_secs(1)..=MAX_CREDENTIAL_LIFETIME).contains(&self.max_credential_lifetime) {
            return Err(crate::Error::CredentialLifetime);
        }
        self.limits.check().map_err(crate::Error::Limits)
    }
}

impl Default for S3Settings {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 9000)),
            tls: None,
            plain_from: Networks::default(),
            secrets_key: PathBuf::from("secrets.key"),
            root: crate::DEFAULT_ROOT.to_owned(),
            domains: Vec::new(),
            region: "us-east-1".to_owned(),
            compatibility: Compatibility::default(),
            md5_etags: true,
            idle_timeout: Duration::from_secs(120),
            header_timeout: Duration::from_secs(10),
            connections: 4096,
            connections_per_address: 1024,
            min_body_rate: ByteSize::new(1024),
            body_patience: Duration::from_secs(30),
            access_log: None,
            metrics_from: Networks::default(),
            public_metrics: false,
            max_credential_lifetime: MAX_CREDENTIAL_LIFETIME,
            limits: S3Limits::default(),
        }
    }
}
