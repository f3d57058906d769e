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
pub struct Config {
    pub cluster: ClusterId,
    /// The RPC addresses of all namenodes.
    pub namenodes: Vec<NodeAddress>,
    /// With which it connects to namenodes; without, connections are not encrypted.
    pub credentials: Option<Credentials>,
    pub settings: Settings,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {
    /// Where blocks are served. Port 0 means any free one. A host name is resolved at the start.
    pub listen: NodeAddress,
    /// Where others reach it, if that is another address, as behind a port that is forwarded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advertise: Option<NodeAddress>,
    /// The machine that this node runs on: no two replicas of a block go to one host. Empty: the machine's own name.
    pub host: String,
    /// Where the machine stands, such as `/room1/rack7`.
    pub rack: String,
    /// The directories that replicas are kept in, one for each disk.
    pub volumes: Vec<VolumeSetting>,
    /// The Unix socket where readers on this machine get the open files of replicas. Empty: `local.sock` in the first
    /// volume that can be opened.
    pub local_socket: PathBuf,
    /// Time between two reports to the namenodes.
    #[serde(with = "types::duration")]
    pub heartbeat: Duration,
    /// Of each volume, this much is left free.
    pub reserve: ByteSize,
    /// Whether new small replicas share files.
    pub containers: bool,
    /// Whether large writes bypass the page cache.
    pub direct_writes: bool,
    /// No more connections are served at a time. At the limit an idle one is closed, or else new ones wait.
    pub max_connections: usize,
    /// A connection without a request for so long is closed.
    #[serde(with = "types::duration")]
    pub idle_timeout: Duration,
    /// Threads that work on each volume.
    pub threads_per_volume: usize,
    /// Copies for repair that are made at a time.
    pub max_copies: usize,
    /// The most pieces of 256 KiB that are decoded from stripes at a time.
    pub max_decodes: usize,
    /// The most that is copied for repair in a second,
    pub copy_rate: ByteSize,
    /// and less while what clients do waits longer than this for a disk.
    #[serde(with = "types::duration")]
    pub copy_patience: Duration,
    /// The names, headers and sizes of all replicas are looked at once in so long.
    #[serde(with = "types::duration")]
    pub inventory_interval: Duration,
    /// Every byte of every replica is read and checked at least once in so long.
    #[serde(with = "types::duration")]
    pub scrub_interval: Duration,
}

impl Default for Settings {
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

impl Config {
    /// What is wrong with the directories that it names, as the datanode would find out at its start.
    pub fn check_files(&self) -> Vec<String> {
        let checked = self.settings.volumes.iter().map(|volume| identity::check(&volume.path, self.cluster));
        checked.filter_map(Result::err).map(|error| error.to_string()).collect()
    }

    /// What is wrong with it, if anything.
    pub fn check(&self) -> Result<(), String> {
        let Settings {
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
        let times =
            [("heartbeat", heartbeat), ("inventory_interval", inventory_interval), ("scrub_interval", scrub_interval)];
        for (name, value) in times {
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

impl Settings {
    /// The name of the machine.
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

    fn config(text: &str) -> Config {
        let namenodes = vec![SocketAddr::from((Ipv4Addr::LOCALHOST, 1)).into()];
        let settings = toml::from_str(text).expect("settings");
        Config { cluster: ClusterId::from_bytes([1; 16]), namenodes, credentials: None, settings }
    }

    #[test]
    fn another_address_than_loopback_needs_keys() {
        assert_eq!(config("volumes = [\"/d\"]").check(), Ok(()));
        let refused = config("volumes = [\"/d\"]\nlisten = \"0.0.0.0:9866\"").check().expect_err("refused");
        assert!(refused.contains("without keys is limited to one machine"), "{refused}");
        assert!(config("volumes = [\"/d\"]\nadvertise = \"10.0.0.1:9\"").check().is_err());

        let cluster_key = tls::KeyPair::generate().public();
        let key_pair = tls::KeyPair::generate();
        let credentials = Some(Credentials { cluster_key, key_pair });
        let with_keys = |text| Config { credentials: credentials.clone(), ..config(text) }.check();
        assert_eq!(with_keys("volumes = [\"/d\"]\nlisten = \"10.0.0.1:9866\""), Ok(()));
        let refused = with_keys("volumes = [\"/d\"]\nlisten = \"0.0.0.0:9866\"").expect_err("nobody reaches it");
        assert!(refused.contains("advertise"), "{refused}");
        let told = "volumes = [\"/d\"]\nlisten = \"0.0.0.0:9866\"\nadvertise = \"10.0.0.1:9866\"";
        assert_eq!(with_keys(told), Ok(()));
        assert!(config("").check().is_err());
        assert!(toml::from_str::<Settings>("volume = 1").is_err());
    }
}
