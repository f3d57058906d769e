//! The configuration of a client: addresses, timeouts and memory limits.

use std::time::Duration;

use proto::v1;
use serde::{Deserialize, Serialize};
use types::ByteSize;

use crate::model::machine;

/// The configuration of a [`Client`](crate::Client): addresses, timeouts and memory limits.
///
/// Every field has a default. Deserialization rejects unknown keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The RPC addresses of the namenodes, as `host:port`.
    ///
    /// One reachable address is enough. The default is empty, and at least one is required to connect.
    pub namenodes: Vec<String>,
    /// The name of this machine, as its datanodes report it.
    ///
    /// The first replica of each block is written to a datanode with the same host name, and reads prefer that replica.
    /// Defaults to the kernel's host name.
    pub host: String,
    /// The user on whose behalf operations run, and who owns new files. Defaults to [`User::of_process`].
    pub user: User,
    /// The namenodes that serve queries. Defaults to [`ReadFrom::Leader`].
    pub read_from: ReadFrom,
    /// The timeout of a metadata operation, including failover. Defaults to 60 seconds.
    #[serde(with = "types::duration")]
    pub op_timeout: Duration,
    /// The timeout of one connection attempt. Defaults to 2 seconds.
    #[serde(with = "types::duration")]
    pub connect_timeout: Duration,
    /// The time a reader waits for an unresponsive datanode before it switches replicas. Defaults to 5 seconds.
    #[serde(with = "types::duration")]
    pub read_timeout: Duration,
    /// The time after which a slow datanode is removed from a pipeline. Defaults to 10 seconds.
    ///
    /// A datanode is slow while its disk takes ten times as long as the other disks in the pipeline.
    #[serde(with = "types::duration")]
    pub slow_hop_after: Duration,
    /// The maximum number of packets that a writer has in flight. Defaults to 16.
    ///
    /// A packet holds up to 1 MiB and stays in memory until it is acknowledged.
    pub window: usize,
    /// The amount that a sequential reader prefetches, as several concurrent ranges. Defaults to 4 MiB.
    pub read_ahead: ByteSize,
    /// The memory limit for the unacknowledged data of all writers of a client. Defaults to 64 MiB.
    ///
    /// With many concurrent writers, each gets less than `window`.
    pub write_memory: ByteSize,
    /// The memory limit for the prefetched data of all sequential readers of a client. Defaults to 64 MiB.
    ///
    /// With many concurrent readers, each gets less than `read_ahead`.
    pub read_memory: ByteSize,
    /// Whether replicas on this machine are read directly from their files. Defaults to `true`.
    ///
    /// The datanode passes the file descriptors to the client.
    pub local_reads: bool,
    /// The maximum number of idle data connections kept per datanode. Defaults to 32.
    pub idle_connections: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            namenodes: Vec::new(),
            host: hostname(),
            user: User::of_process(),
            read_from: ReadFrom::default(),
            op_timeout: Duration::from_secs(60),
            connect_timeout: Duration::from_secs(2),
            read_timeout: Duration::from_secs(5),
            slow_hop_after: Duration::from_secs(10),
            window: 16,
            read_ahead: ByteSize::mib(4),
            write_memory: ByteSize::mib(64),
            read_memory: ByteSize::mib(64),
            local_reads: true,
            idle_connections: 32,
        }
    }
}

/// The choice of namenodes that serve queries.
///
/// Both choices give the same consistency: a reply reflects every change that was acknowledged before the query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReadFrom {
    /// Queries go to the leader, which has the lowest latency.
    #[default]
    Leader,
    /// Queries go to any reachable namenode.
    ///
    /// This spreads clients over all namenodes, but each reply waits for a confirmation from the leader.
    Any,
}

/// A user and its groups. Uid 0 is the superuser.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct User {
    /// The user id.
    pub uid: u32,
    /// The id of the primary group.
    pub gid: u32,
    /// The ids of the supplementary groups.
    #[serde(default)]
    pub groups: Vec<u32>,
}

impl User {
    /// Returns the effective user and the groups of this process.
    pub fn of_process() -> Self {
        // This fails only if the list grows while it is read. An empty list is safe, because it grants fewer rights.
        let groups = rustix::process::getgroups().unwrap_or_default();
        Self {
            uid: rustix::process::geteuid().as_raw(),
            gid: rustix::process::getegid().as_raw(),
            groups: groups.into_iter().map(rustix::process::Gid::as_raw).collect(),
        }
    }
}

impl Config {
    /// Returns the reader's location for a namenode. The boot id is omitted if local reads are disabled.
    pub(crate) fn reader(&self) -> v1::Reader {
        let boot = machine::boot_id().filter(|_| self.local_reads);
        v1::Reader { host: self.host.clone(), boot: boot.map_or_else(Vec::new, |boot| boot.to_vec()) }
    }
}

/// Returns the kernel's host name, or `localhost` if it is unavailable.
fn hostname() -> String {
    match std::fs::read_to_string("/proc/sys/kernel/hostname") {
        Ok(name) if !name.trim().is_empty() => name.trim().to_owned(),
        _ => "localhost".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_defaults_and_unknown_keys_are_rejected() {
        let text = "namenodes = [\"127.0.0.1:7000\"]\nop_timeout = \"5s\"\nread_from = \"any\"";
        let config: Config = toml::from_str(text).expect("a valid configuration");
        assert_eq!((config.op_timeout, config.read_from), (Duration::from_secs(5), ReadFrom::Any));
        assert_eq!(Config::default().read_from, ReadFrom::Leader);
        assert_eq!(config.window, Config::default().window);
        assert_eq!(
            toml::from_str::<Config>(&toml::to_string(&config).expect("the configuration serializes")),
            Ok(config)
        );
        assert!(toml::from_str::<Config>("name_nodes = []").is_err());
    }
}
