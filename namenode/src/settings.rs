//! Settings of one namenode: one section of its configuration file, every field with a default.

pub(crate) mod audit;
mod check;
mod section;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use master_keys::EncryptionSettings;
use namespace::placement::Policy;
use oidc::ProviderSettings;
use serde::{Deserialize, Serialize};
use tls::{Credentials, KeyPair, NodeAddress, PublicKey};
use types::{ByteSize, ClusterId};
use user_directory::DirectorySettings;

use audit::{Audit, AuditTarget};
use section::section;

/// Everything that a namenode needs to start.
#[derive(Debug, Clone)]
pub struct NamenodeConfig {
    pub cluster: ClusterId,
    /// The RPC addresses of the members, in the same order on all of them. A member's id is its position, counted from
    /// 1.
    pub namenodes: Vec<NodeAddress>,
    /// The cluster's key pair, which all namenodes share. Without it, connections are not encrypted.
    pub credentials: Option<Credentials>,
    /// The previous key pair during a rotation, for peers that do not know the new one yet.
    pub old_key: Option<KeyPair>,
    pub settings: NamenodeSettings,
}

/// The default durability level of writes. A client may choose another when it opens a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DefaultDurability {
    Memory,
    Close,
    Always,
}

impl DefaultDurability {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Close => "close",
            Self::Always => "always",
        }
    }
}

/// How clients on this machine are authenticated if they connect without TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LocalAccess {
    /// A client may act as any user.
    Trusted,
    /// A client acts as the user that the kernel reports for its socket.
    Checked,
    /// Such clients are refused; they need a key, as on other machines.
    Keys,
}

/// The value of the setting `membership_lifetime`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MembershipLifetime(#[serde(with = "types::duration")] pub Duration);

/// The rack rule for replicas; see [`namespace::placement::Policy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Placement {
    TwoRacks,
    Spread,
}

impl Placement {
    pub(crate) const fn policy(self) -> Policy {
        match self {
            Self::TwoRacks => Policy::TwoRacks,
            Self::Spread => Policy::Spread,
        }
    }
}

section! {
    /// The section `[namenode]` of a configuration file.
    pub struct NamenodeSettings {
        /// The identity, addresses and local resources of this member.
        member: MemberSettings {
            /// This member's position in the list of namenodes, from 1.
            node: u64 = 1,
            /// The address to listen on. A founder defaults to its entry in the list; a member that was added later
            /// must set it.
            listen: Option<NodeAddress> = None,
            /// The address at which others reach this member, if it differs from `listen` and from its entry in the
            /// list.
            advertise: Option<NodeAddress> = None,
            /// The directory for the log and the state.
            dir: PathBuf = PathBuf::from("namenode"),
            /// The size of the state store's block cache.
            cache: ByteSize = ByteSize::mib(256),
        }

        /// The authentication of clients and datanodes.
        access: AccessSettings {
            local_access: LocalAccess = LocalAccess::Trusted,
            /// The names or uids of users who may act for others and call every service, like root and the user of this
            /// process.
            trusted_users: Vec<String> = Vec::new(),
            /// The public keys of the cluster's initial datanodes, by name.
            node_keys: Option<BTreeMap<String, PublicKey>> = None,
        }

        /// Single sign-on, and the source of users and groups.
        sign_on: SignOnSettings {
            /// The lifetime of a login that is not renewed.
            login_lifetime: Duration = Duration::from_secs(12 * 3600),
            /// The time after which the groups of a user end, unless its provider or the directory lists them again.
            membership_lifetime: Option<MembershipLifetime> = None,
            /// The lowest uid and gid for the users and groups that sign-ins create.
            first_id: u32 = 1_000_000,
            /// The OpenID Connect providers whose tokens are accepted.
            oidc: Option<Vec<ProviderSettings>> = None,
            /// The directory from which users and groups are imported.
            directory: Option<DirectorySettings> = None,
        }

        /// Encryption at rest.
        keys: KeySettings {
            /// The master keys, which wrap the encryption keys in the state.
            encryption: Option<EncryptionSettings> = None,
        }

        /// The default layout of files, and the lifetime of block tokens.
        files: FileSettings {
            /// The default number of replicas per block.
            replication: u8 = 3,
            /// The number of finished replicas needed to commit a block, capped at the file's replication.
            min_replicas: u8 = 2,
            /// The default maximum length of a block.
            block_size: ByteSize = ByteSize::mib(128),
            /// The maximum length of a file that is stored inline in the metadata.
            inline_max: ByteSize = ByteSize::kib(16),
            durability: DefaultDurability = DefaultDurability::Close,
            /// How long a block token is valid. A client then requests a new block map.
            token_lifetime: Duration = Duration::from_secs(3600),
            /// The interval at which the key that signs block tokens is rotated.
            token_key_interval: Duration = Duration::from_secs(24 * 3600),
        }

        /// The timeouts of sessions, leases and recoveries.
        sessions: SessionSettings {
            /// The inactivity after which a client loses its session and its leases.
            session_timeout: Duration = Duration::from_secs(60),
            /// The inactivity of a writer after which another one may take over its file.
            lease_soft_limit: Duration = Duration::from_secs(60),
            /// The inactivity of a writer after which the leader recovers its leases, unless its session has already
            /// expired.
            lease_hard_limit: Duration = Duration::from_secs(600),
            /// How long a recovery waits for unresponsive datanodes before it continues with the others.
            recovery_patience: Duration = Duration::from_secs(10),
        }

        /// The failure detection of datanodes, and the placement of blocks.
        datanodes: DatanodeSettings {
            /// The heartbeat timeout after which a datanode is avoided for new blocks and is read from last.
            suspect_after: Duration = Duration::from_secs(5),
            /// The heartbeat timeout after which a datanode is shown as dead and its replicas are not counted.
            dead_after: Duration = Duration::from_secs(30),
            /// How long a datanode is avoided for new blocks after its second outage within an hour. Doubles with each
            /// further outage.
            hold_down: Duration = Duration::from_secs(30),
            /// How the replicas of a block are spread over racks.
            placement: Placement = Placement::TwoRacks,
            /// A file with a host name or IP address and its rack on each line. It overrides the racks that datanodes
            /// report.
            rack_map: Option<PathBuf> = None,
            /// A program that prints the rack of each host name in its arguments. The map overrides it.
            rack_script: Option<PathBuf> = None,
            /// The interval at which the map is reloaded and the script is rerun.
            rack_interval: Duration = Duration::from_secs(60),
        }

        /// The detection and repair of missing replicas.
        repair: RepairSettings {
            /// The heartbeat timeout after which the replicas of a datanode are recreated elsewhere.
            repair_after: Duration = Duration::from_secs(60),
            /// The interval between scans of all blocks for missing replicas.
            scan_interval: Duration = Duration::from_secs(10),
            /// The interval between comparisons of the disks' inventories with the state.
            digest_interval: Duration = Duration::from_secs(600),
            /// The maximum number of concurrent repair copies to one datanode.
            copies_per_node: u32 = 64,
            /// The maximum total bytes of concurrent copies to one datanode, and separately from one datanode.
            copy_bytes_per_node: ByteSize = ByteSize::mib(512),
            /// The time after which a copy without a result is abandoned and planned again.
            copy_timeout: Duration = Duration::from_secs(300),
            /// The percentage of simultaneously silent datanodes that can limit repair to last replicas. Zero disables
            /// the limit.
            mass_failure_share: u8 = MASS_FAILURE_SHARE,
        }

        /// The retention of removed, expired and abandoned data.
        removal: RemovalSettings {
            /// How long the replicas of a deleted file stay on the disks.
            delete_grace: Duration = Duration::from_secs(600),
            /// How long removed files can be restored from the trash. Zero disables the trash.
            trash_expiry: Duration = Duration::from_secs(24 * 3600),
            /// The interval between scans for files that are older than their directory's TTL.
            ttl_interval: Duration = Duration::from_secs(60),
            /// How long a new leader waits before it deletes any replica.
            delete_holdoff: Duration = Duration::from_secs(60),
            /// The age at which an incomplete multipart upload is aborted and its parts are deleted.
            upload_expiry: Duration = Duration::from_secs(7 * 24 * 3600),
            /// The limit on the events of all change feeds together. Beyond it, the largest feeds lose their oldest events.
            feed_space: ByteSize = ByteSize::gib(8),
        }

        /// How files in many short extents are rewritten.
        compaction: CompactionSettings {
            /// The interval between scans for files with many short extents.
            compaction_interval: Duration = Duration::from_secs(60),
            /// The limit on the bytes per second that each datanode gathers for compaction. Zero means no limit.
            compaction_rate: ByteSize = ByteSize::mib(32),
        }

        /// Erasure coding.
        coding: CodingSettings {
            /// The interval between scans for blocks that are due to be coded.
            coding_interval: Duration = Duration::from_secs(60),
            /// The limit on the bytes per second that each datanode reads to code stripes and to change media. Zero
            /// means no limit.
            coding_rate: ByteSize = ByteSize::mib(64),
            /// A stripe that can lose two more hosts is rebuilt only when a datanode has been silent for this long.
            rebuild_delay: Duration = Duration::from_secs(900),
            /// The percentage of deleted data at which a stripe is retired.
            stripe_dead_share: u8 = 25,
            /// The time after which a stripe with any deleted data is retired.
            stripe_dead_age: Duration = Duration::from_secs(30 * 24 * 3600),
        }
        /// Raft, its log, and how the state is flushed.
        log: LogSettings {
            /// The length of a Raft tick. Heartbeats are sent every 2 ticks, and elections start after 16 to 32.
            tick: Duration = Duration::from_millis(50),
            /// The maximum time between flushes of the state.
            flush_interval: Duration = Duration::from_secs(30),
            /// The amount of applied log that triggers an earlier flush.
            flush_log: ByteSize = ByteSize::mib(64),
            /// The amount of log kept for an absent member. A member that has missed more receives a Raft snapshot.
            log_keep: ByteSize = ByteSize::mib(256),
            /// The limit on the bytes per second at which each other member pulls a Raft snapshot.
            snapshot_rate: ByteSize = ByteSize::mib(64),
            /// The duration of a disk write after which this member gives up leadership.
            stall_hand_over: Duration = Duration::from_secs(2),
            /// The duration of a log write after which the process aborts.
            stall_abort: Duration = Duration::from_secs(10),
        }

        /// The audit log.
        audit: AuditSettings {
            /// The operations that are logged.
            audit: Audit = Audit::default(),
            /// The path of the log. Defaults to `audit.log` in `dir`.
            audit_log: Option<PathBuf> = None,
            /// The size at which the log file is rotated.
            audit_size: ByteSize = ByteSize::mib(64),
            /// The number of rotated files to keep.
            audit_keep: u32 = 8,
            /// The latency from which a request is reported in the log of the process. Zero reports none.
            slow_request: Duration = Duration::from_secs(1),
        }
    }
}

const MASS_FAILURE_SHARE: u8 = 10;

/// The keys with a default that members of older versions lack.
const NEWER_KEYS: [&str; 5] = ["mass_failure_share", "login_lifetime", "first_id", "feed_space", "slow_request"];

/// The keys that may differ between members, because they describe a member's location or hardware.
const LOCAL_KEYS: [&str; 11] = [
    "node",
    "listen",
    "advertise",
    "dir",
    "cache",
    "snapshot_rate",
    "audit_log",
    "audit_size",
    "audit_keep",
    "rack_script",
    // Only used when the cluster is first started.
    "node_keys",
];

impl NamenodeSettings {
    /// Returns these settings with `change` applied.
    #[must_use]
    pub fn but(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// Returns the settings that should be equal on all members, because only the leader's apply, as TOML values by
    /// key.
    pub fn shared(&self) -> BTreeMap<String, String> {
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let rack_map = self.datanodes.rack_map.as_ref().map(absolute);
        let settings = self.clone().but(|settings| settings.datanodes.rack_map = rack_map);
        let mut table = toml::Table::try_from(&settings).expect("settings serialize to TOML");
        let defaults = toml::Table::try_from(Self::default()).expect("settings serialize to TOML");
        // The default of a key that a member lacks must not be reported as a difference.
        table.retain(|name, value| !NEWER_KEYS.contains(&name) || defaults.get(name) != Some(value));
        table.iter_mut().for_each(|(_, value)| make_paths_absolute(value));
        let shared_settings = table.into_iter().filter(|(name, _)| !LOCAL_KEYS.contains(&name.as_str()));
        shared_settings.map(|(name, value)| (name, value.to_string())).collect()
    }
}

/// Makes the paths in the tables of a value absolute, so that they do not depend on the working directory of a member.
fn make_paths_absolute(value: &mut toml::Value) {
    match value {
        toml::Value::Array(items) => items.iter_mut().for_each(make_paths_absolute),
        toml::Value::Table(table) => {
            table.iter_mut().for_each(|(_, value)| make_paths_absolute(value));
            for (_, path) in table.iter_mut().filter(|(name, _)| name.ends_with("_file")) {
                if let Some(Ok(absolute)) = path.as_str().map(std::path::absolute) {
                    *path = absolute.to_string_lossy().into_owned().into();
                }
            }
        }
        _ => {}
    }
}

impl SignOnSettings {
    /// Resolves relative paths against `base`, the directory of the file.
    pub fn resolve_paths(&mut self, base: &Path) {
        self.oidc.iter_mut().flatten().for_each(|provider| provider.resolve_paths(base));
        self.directory.iter_mut().for_each(|directory| directory.resolve_paths(base));
    }

    pub(crate) fn membership_lifetime(&self) -> Option<Duration> {
        self.membership_lifetime.map(|lifetime| lifetime.0)
    }

    pub(crate) fn providers(&self) -> &[ProviderSettings] {
        self.oidc.as_deref().unwrap_or_default()
    }

    fn check(&self) -> Result<(), String> {
        if !(Duration::from_secs(1)..=namespace::MAX_LOGIN_LIFETIME).contains(&self.login_lifetime) {
            return Err("login_lifetime must be from 1 second to 30 days".to_owned());
        }
        // The groups must outlast the renewal of a login, and a few refreshes.
        let refreshes =
            self.directory.as_ref().map_or(Duration::ZERO, |directory| directory.refresh_interval.saturating_mul(2));
        if self.membership_lifetime().is_some_and(|lifetime| lifetime < self.login_lifetime.max(refreshes)) {
            return Err(
                "membership_lifetime must be at least login_lifetime, and twice the directory's refresh_interval"
                    .to_owned(),
            );
        }
        if !(1000..1 << 31).contains(&self.first_id) {
            return Err("first_id must be from 1000 to 2147483647".to_owned());
        }
        ProviderSettings::check_all(self.providers())?;
        self.directory.as_ref().map_or(Ok(()), DirectorySettings::check)
    }
}

impl NamenodeConfig {
    /// Returns the address on which this member listens.
    pub(crate) fn address(&self) -> &NodeAddress {
        self.settings.member.listen.as_ref().unwrap_or_else(|| &self.namenodes[self.settings.member.node as usize - 1])
    }

    /// Returns the address at which others reach this member.
    pub(crate) fn advertised(&self) -> &NodeAddress {
        let address = self.address();
        let index = self.settings.member.node as usize - 1;
        let listed_address = || self.namenodes.get(index).filter(|_| address.is_unspecified());
        self.settings.member.advertise.as_ref().or_else(listed_address).unwrap_or(address)
    }
}

impl NamenodeSettings {
    /// Returns the path and the rotation limits of the audit log.
    pub(crate) fn audit_target(&self) -> AuditTarget {
        let path = self.audit.audit_log.clone().unwrap_or_else(|| self.member.dir.join("audit.log"));
        AuditTarget { path, size: self.audit.audit_size, keep: self.audit.audit_keep }
    }

    /// Returns the length up to which clients store files in the metadata.
    pub(crate) fn effective_inline_max(&self) -> ByteSize {
        self.files.inline_max.min(namespace::MAX_INLINE)
    }

    /// Returns the number of replicas needed to commit a block with this replication.
    pub(crate) fn min_replicas_of(&self, replication: u8) -> u8 {
        self.files.min_replicas.min(replication)
    }
}

#[cfg(test)]
mod tests;
