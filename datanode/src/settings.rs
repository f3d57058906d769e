//! Settings of one datanode: one section of its configuration file, every field with a default.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tls::{Credentials, NodeAddress};
use types::{ByteSize, ClusterId};

use crate::identity;
use crate::volume_setting::VolumeSetting;

/// Everything that a datanode needs to start.
#[derive(Debug, Clone)]
pub struct DatanodeConfig {
    pub cluster: ClusterId,
    /// The RPC addresses of all namenodes.
    pub namenodes: Vec<NodeAddress>,
    /// The keys for connections to namenodes. With `None`, connections are not encrypted.
    pub credentials: Option<Credentials>,
    pub settings: DatanodeSettings,
}

/// The `[datanode]` section of a configuration file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DatanodeSettings {
    /// The address of the transfer server. Port 0 selects a free port. A host name is resolved at startup.
    pub listen: NodeAddress,
    /// The address that others connect to, if it differs from `listen`, as with a forwarded port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advertise: Option<NodeAddress>,
    /// The name of this node's machine; if empty, its host name. No two replicas of a block are placed on one host.
    pub host: String,
    /// The location of the machine, such as `/room1/rack7`.
    pub rack: String,
    /// The directories that replicas are kept in, one for each disk.
    pub volumes: Vec<VolumeSetting>,
    /// The Unix socket that passes replica files to local readers. If empty, `local.sock` in the first volume that can
    /// be opened.
    pub local_socket: PathBuf,
    /// The interval between heartbeats.
    #[serde(with = "types::duration")]
    pub heartbeat: Duration,
    /// The space to leave free on each volume.
    pub reserve: ByteSize,
    /// Whether new small replicas share files.
    pub containers: bool,
    /// Whether large writes bypass the page cache.
    pub direct_writes: bool,
    /// Whether the first replica of a new block uses the page cache despite `direct_writes`, while memory is plentiful.
    pub cache_new_blocks: bool,
    /// The maximum number of connections that write. An eighth more are accepted, for readers and repair. Beyond that an idle
    /// one is closed, or else new ones wait.
    pub max_connections: usize,
    /// The time after which a connection without a request is closed.
    #[serde(with = "types::duration")]
    pub idle_timeout: Duration,
    /// The number of IO threads for each volume.
    pub threads_per_volume: usize,
    /// The maximum number of concurrent copies for repair.
    pub max_copies: usize,
    /// The maximum number of 256 KiB pieces that are decoded from stripes concurrently.
    pub max_decodes: usize,
    /// The maximum rate of copies for repair, in bytes per second.
    pub copy_rate: ByteSize,
    /// The disk wait of client requests above which copies are slowed down.
    #[serde(with = "types::duration")]
    pub copy_patience: Duration,
    /// The interval in which the names, headers and sizes of all replicas are checked.
    #[serde(with = "types::duration")]
    pub inventory_interval: Duration,
    /// The interval in which every byte of every replica is verified at least once.
    #[serde(with = "types::duration")]
    pub scrub_interval: Duration,
}

impl Default for DatanodeSettings {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 9866)).into(),
            advertise: None,
            host: String::new(),
            rack: "/default".to_owned(),
            volumes: Vec::new(),
            local_socket: PathBuf::new(),
            heartbeat: Duration::from_secs(1),
            reserve: ByteSize::gib(1),
            containers: true,
            direct_writes: true,
            cache_new_blocks: true,
            max_connections: 1024,
            idle_timeout: Duration::from_secs(600),
            threads_per_volume: 4,
            max_copies: 4,
            max_decodes: 32,
            copy_rate: ByteSize::gib(1),
            copy_patience: Duration::from_millis(50),
            inventory_interval: Duration::from_secs(6 * 3600),
            scrub_interval: Duration::from_secs(14 * 24 * 3600),
        }
    }
}

impl DatanodeConfig {
    /// Returns an error message for each configured directory that is not a volume of this cluster.
    pub fn check_files(&self) -> Vec<String> {
        let results = self.settings.volumes.iter().map(|volume| identity::check(&volume.path, self.cluster));
        results.filter_map(Result::err).map(|error| error.to_string()).collect()
    }

    /// Validates the configuration without accessing the disks. The error describes the first problem.
    pub fn check(&self) -> Result<(), String> {
        let DatanodeSettings {
            listen,
            advertise,
            rack,
            volumes,
            heartbeat,
            max_connections,
            threads_per_volume,
            max_copies,
            max_decodes,
            inventory_interval,
            scrub_interval,
            ..
        } = &self.settings;
        let mut addresses = self.namenodes.iter().chain([listen]).chain(advertise);
        if let Some(address) = addresses.find(|address| self.credentials.is_none() && !address.is_loopback()) {
            return Err(format!(
                "{address} is not a loopback address, and a cluster without keys is limited to one machine; \
                 add keys with ashlar init DIR --add-keys"
            ));
        }
        if let Some(address) = Some(advertise.as_ref().unwrap_or(listen)).filter(|address| address.is_unspecified()) {
            return Err(format!(
                "{address} is not an address that others can connect to; \
                 set advertise in [datanode] to the address of this machine"
            ));
        }
        if self.namenodes.is_empty() {
            return Err("no namenode is configured".to_owned());
        }
        if volumes.is_empty() {
            return Err("no volume is configured; set volumes = [\"/disk1\"]".to_owned());
        }
        if !rack.starts_with('/') {
            return Err(format!("the rack {rack:?} does not begin with a slash"));
        }
        let intervals =
            [("heartbeat", heartbeat), ("inventory_interval", inventory_interval), ("scrub_interval", scrub_interval)];
        for (name, value) in intervals {
            if value.is_zero() {
                return Err(format!("{name} must not be zero"));
            }
        }
        for (name, value) in [
            ("max_connections", max_connections),
            ("threads_per_volume", threads_per_volume),
            ("max_copies", max_copies),
            ("max_decodes", max_decodes),
        ] {
            if *value == 0 {
                return Err(format!("{name} must not be zero"));
            }
        }
        Ok(())
    }
}

impl DatanodeSettings {
    /// Returns the configured host name, or else the system's host name.
    pub(crate) fn host_name(&self) -> String {
        if !self.host.is_empty() {
            return self.host.clone();
        }
        let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        match name.trim() {
            "" => "localhost".to_owned(),
            name => name.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str) -> DatanodeConfig {
        let namenodes = vec![SocketAddr::from((Ipv4Addr::LOCALHOST, 1)).into()];
        let settings = toml::from_str(text).expect("the settings parse");
        DatanodeConfig { cluster: ClusterId::from_bytes([1; 16]), namenodes, credentials: None, settings }
    }

    #[test]
    fn non_loopback_address_requires_keys() {
        assert_eq!(config("volumes = [\"/d\"]").check(), Ok(()));
        let error =
            config("volumes = [\"/d\"]\nlisten = \"0.0.0.0:9866\"").check().expect_err("the address is not loopback");
        assert!(error.contains("without keys is limited to one machine"), "{error}");
        assert!(config("volumes = [\"/d\"]\nadvertise = \"10.0.0.1:9\"").check().is_err());

        let cluster_key = tls::KeyPair::generate().public();
        let key_pair = tls::KeyPair::generate();
        let credentials = Some(Credentials { cluster_key, key_pair });
        let with_keys = |text| DatanodeConfig { credentials: credentials.clone(), ..config(text) }.check();
        assert_eq!(with_keys("volumes = [\"/d\"]\nlisten = \"10.0.0.1:9866\""), Ok(()));
        let error = with_keys("volumes = [\"/d\"]\nlisten = \"0.0.0.0:9866\"").expect_err("the address is unspecified");
        assert!(error.contains("advertise"), "{error}");
        let advertised = "volumes = [\"/d\"]\nlisten = \"0.0.0.0:9866\"\nadvertise = \"10.0.0.1:9866\"";
        assert_eq!(with_keys(advertised), Ok(()));
        assert!(config("").check().is_err());
        assert!(toml::from_str::<DatanodeSettings>("volume = 1").is_err());
    }
}
