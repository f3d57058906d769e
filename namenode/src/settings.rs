//! Settings of one namenode: one section of its configuration file, every field with a default.

pub(crate) mod audit;
mod section;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use namespace::placement::Policy;
use serde::{Deserialize, Serialize};
use tls::{Credentials, KeyPair, NodeAddress, PublicKey};
use types::{ByteSize, ClusterId};

use audit::{Audit, AuditTarget};
use section::section;

/// Everything that a namenode needs to start.
#[derive(Debug, Clone)]
pub struct Config {
    pub cluster: ClusterId,
    /// The RPC addresses of all members, in the order that is the same on every member: a member's id is its position
    /// here, counted from 1.
    pub namenodes: Vec<NodeAddress>,
    /// The key pair of the cluster, which all its namenodes have. Without, connections are not encrypted.
    pub credentials: Option<Credentials>,
    /// The key pair that this one replaces, for peers that do not know the new one yet.
    pub old_key: Option<KeyPair>,
    pub settings: Settings,
}

/// When a write is acknowledged, unless the client that opens the file says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    Memory,
    Close,
    Always,
}

impl Durability {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Close => "close",
            Self::Always => "always",
        }
    }
}

/// Who a client on this machine is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LocalAccess {
    /// Whoever it claims to be.
    Trusted,
    /// The user whom the kernel names.
    Checked,
    /// Refused: a key is needed, as from other machines.
    Keys,
}

/// See [`namespace::placement::Policy`].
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
    pub struct Settings {
        /// Who this member is, and what it uses of its machine.
        member: MemberSettings {
            /// This member's position in the list of namenodes, from 1.
            node: u64 = 1,
            /// Where it listens. A member that the cluster began with listens at its position in the list unless this says
            /// otherwise; one that was added later needs it.
            listen: Option<NodeAddress> = None,
            /// Where others reach it, if that is neither `listen` nor its position in the list.
            advertise: Option<NodeAddress> = None,
            /// Where the log and the state are kept.
            dir: PathBuf = PathBuf::from("namenode"),
            /// Memory for blocks of the state store.
            cache: ByteSize = ByteSize::mib(256),
        }

        /// Who clients and datanodes are.
        access: AccessSettings {
            local_access: LocalAccess = LocalAccess::Trusted,
            /// Names or numbers of users who may act for others and call every service, as root and the user of this process may.
            trusted_users: Vec<String> = Vec::new(),
            /// The public keys of the datanodes with which the cluster begins, by their names.
            node_keys: Option<BTreeMap<String, PublicKey>> = None,
        }

        /// How files are stored, and for how long clients may use what they are told of their blocks.
        files: FileSettings {
            /// Replicas of a block, unless the file asks for another number.
            replication: u8 = 3,
            /// A block with fewer finished replicas is not committed (fewer are enough where fewer are wanted).
            min_replicas: u8 = 2,
            /// The longest block of a file that does not ask for another length.
            block_size: ByteSize = ByteSize::mib(128),
            /// Files up to this length live in the metadata.
            inline_max: ByteSize = ByteSize::kib(16),
            durability: Durability = Durability::Close,
            /// What a client is told of where blocks are is good for so long; then it asks again.
            token_lifetime: Duration = Duration::from_secs(3600),
            /// Time between two keys that block tokens are made with.
            token_key_interval: Duration = Duration::from_secs(24 * 3600),
        }

        /// When clients that are silent lose what they hold.
        sessions: SessionSettings {
            /// A client not heard for so long loses its session and its leases.
            session_timeout: Duration = Duration::from_secs(60),
            /// The file of a writer not heard for so long may be taken over by another writer.
            lease_soft_limit: Duration = Duration::from_secs(60),
            /// The leader itself ends the leases of a writer not heard for so long, if its session has not ended before.
            lease_hard_limit: Duration = Duration::from_secs(600),
            /// How long the recovery of a file waits for datanodes that do not answer, before it goes on with those that do.
            recovery_patience: Duration = Duration::from_secs(10),
        }

        /// When datanodes count as lost, and which of them get a block.
        datanodes: DatanodeSettings {
            /// A datanode not heard for so long is not chosen any more, and read from last.
            suspect_after: Duration = Duration::from_secs(5),
            /// A datanode not heard for so long is shown as dead, and its replicas are not counted.
            dead_after: Duration = Duration::from_secs(30),
            /// A datanode that was away twice within an hour gets nothing new for so long after it came back, and twice as long with
            /// every further time.
            hold_down: Duration = Duration::from_secs(30),
            /// Over how many racks the replicas of a block are spread.
            placement: Placement = Placement::TwoRacks,
            /// A file with a host name or an IP address and its rack on each line: it goes over what datanodes say.
            rack_map: Option<PathBuf> = None,
            /// A program that is given host names and prints the rack of each. The map goes over it.
            rack_script: Option<PathBuf> = None,
            /// Time between two looks at the map, and at what the script says.
            rack_interval: Duration = Duration::from_secs(60),
        }

        /// How missing replicas are found and made anew.
        repair: RepairSettings {
            /// The replicas of a datanode not heard for so long are made anew elsewhere.
            repair_after: Duration = Duration::from_secs(60),
            /// Time between two scans of all blocks for missing replicas.
            scan_interval: Duration = Duration::from_secs(10),
            /// Time between two comparisons of what the disks hold with what the state says they hold.
            digest_interval: Duration = Duration::from_secs(600),
            /// Copies that one datanode is given at a time for repair,
            copies_per_node: u32 = 64,
            /// and how many bytes they may be; what one datanode serves as a source of copies at a time, too.
            copy_bytes_per_node: ByteSize = ByteSize::mib(512),
            /// A copy without a result for so long is given up, and planned again.
            copy_timeout: Duration = Duration::from_secs(300),
            /// The percentage of the datanodes whose simultaneous silence can limit repair to last replicas; zero: none does.
            mass_failure_share: u8 = MASS_FAILURE_SHARE,
        }

        /// When removed, expired and abandoned data goes.
        removal: RemovalSettings {
            /// How long the replicas of a deleted file stay on the disks.
            delete_grace: Duration = Duration::from_secs(600),
            /// What users remove can be had back for so long; zero: not at all.
            trash_expiry: Duration = Duration::from_secs(24 * 3600),
            /// Time between two looks for what is older than its directory allows.
            ttl_interval: Duration = Duration::from_secs(60),
            /// A new leader deletes no replica for so long.
            delete_holdoff: Duration = Duration::from_secs(60),
            /// A multipart upload that was begun so long ago and is not complete ends, and its parts go.
            upload_expiry: Duration = Duration::from_secs(7 * 24 * 3600),
        }

        /// How files in many short extents are rewritten.
        compaction: CompactionSettings {
            /// Time between two looks for files that are in many short extents, which are joined.
            compaction_interval: Duration = Duration::from_secs(60),
            /// The most that each datanode takes in for that in a second; zero: as fast as it goes.
            compaction_rate: ByteSize = ByteSize::mib(32),
        }

        /// Erasure coding.
        coding: CodingSettings {
            /// Time between two scans for blocks that are due to be coded.
            coding_interval: Duration = Duration::from_secs(60),
            /// The most that each datanode reads in a second to code stripes and to change media; zero: no limit.
            coding_rate: ByteSize = ByteSize::mib(64),
            /// A stripe that can lose two more hosts is rebuilt only when a datanode has been silent for this long.
            rebuild_delay: Duration = Duration::from_secs(900),
            /// A stripe is dissolved when this percentage of its data is deleted,
            stripe_dead_share: u8 = 25,
            /// or when any of it has been deleted for this long.
            stripe_dead_age: Duration = Duration::from_secs(30 * 24 * 3600),
        }
        /// Raft, its log, and how the state is flushed.
        log: LogSettings {
            /// The unit of Raft's time: heartbeats every 2, elections after 16 to 32 of them.
            tick: Duration = Duration::from_millis(50),
            /// The state is flushed to disk at least so often, and after so much log.
            flush_interval: Duration = Duration::from_secs(30),
            flush_log: ByteSize = ByteSize::mib(64),
            /// So much log is kept for a namenode that is away; one that missed more gets a snapshot.
            log_keep: ByteSize = ByteSize::mib(256),
            /// The most that each other namenode may pull of a snapshot, in a second.
            snapshot_rate: ByteSize = ByteSize::mib(64),
            /// A member with a write on its way to the disk for so long does not lead.
            stall_hand_over: Duration = Duration::from_secs(2),
            /// With a write of the log on its way for so long the process ends.
            stall_abort: Duration = Duration::from_secs(10),
        }

        /// The audit log.
        audit: AuditSettings {
            /// What has a line in the audit log.
            audit: Audit = Audit::default(),
            /// The audit log; `audit.log` in `dir` unless it is said.
            audit_log: Option<PathBuf> = None,
            /// A file of the audit log that has grown beyond this is set aside ...
            audit_size: ByteSize = ByteSize::mib(64),
            /// ... and so many of these are kept.
            audit_keep: u32 = 8,
        }
    }
}

const MASS_FAILURE_SHARE: u8 = 10;

/// Settings that differ between members: where they are, and what their machines can do.
const LOCAL: [&str; 11] = [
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
    // Of use once.
    "node_keys",
];

impl Settings {
    /// These, with a change.
    #[must_use]
    pub fn but(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// What all members should have alike, because that of the leader holds: TOML values by name.
    pub fn shared(&self) -> BTreeMap<String, String> {
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let rack_map = self.datanodes.rack_map.as_ref().map(absolute);
        let settings = self.clone().but(|settings| settings.datanodes.rack_map = rack_map);
        let mut table = toml::Table::try_from(&settings).expect("settings are plain values");
        // Members before 0.4.0 lack it, which is no difference that an operator should correct.
        if self.repair.mass_failure_share == MASS_FAILURE_SHARE {
            table.remove("mass_failure_share");
        }
        let shared = table.into_iter().filter(|(name, _)| !LOCAL.contains(&name.as_str()));
        shared.map(|(name, value)| (name, value.to_string())).collect()
    }
}

/// More members do not vote faster, nor live longer.
const MEMBERS: usize = 9;
/// The highest `inline_max` that a configuration may have. The state machine stores less, see `effective_inline_max`.
const INLINE_LIMIT: ByteSize = ByteSize::kib(256);

impl Config {
    /// Says what is wrong with the configuration, if anything is.
    pub fn check(&self) -> Result<(), String> {
        let Settings { member, files, sessions, datanodes, log, audit, .. } = &self.settings;
        let MemberSettings { node, ref listen, ref advertise, .. } = *member;
        if !(1..=MEMBERS).contains(&self.namenodes.len()) {
            return Err(format!("there are {} namenodes; a cluster must have 1 to {MEMBERS}", self.namenodes.len()));
        }
        if node == 0 || (listen.is_none() && node > self.namenodes.len() as u64) {
            let count = self.namenodes.len();
            return Err(format!(
                "node = {node} is not a position in the list of {count} namenodes, and listen is not set"
            ));
        }
        self.check_keys()?;
        for address in self.namenodes.iter().chain(listen).chain(advertise) {
            self.check_address(address)?;
        }
        let others_reach = self.namenodes.iter().chain([self.advertised()]);
        if let Some(address) = others_reach.into_iter().find(|address| address.is_unspecified()) {
            return Err(format!(
                "{address} is not an address that others can connect to; \
                 set advertise in [namenode] to the address of this machine"
            ));
        }
        for (at, address) in self.namenodes.iter().enumerate() {
            if self.namenodes[..at].contains(address) {
                return Err(format!("{address} is listed twice among the namenodes"));
            }
        }
        if files.replication == 0 || files.min_replicas == 0 {
            return Err("replication and min_replicas must be at least 1".to_owned());
        }
        if files.block_size.get() == 0 || !files.block_size.get().is_multiple_of(types::checksum::CHUNK as u64) {
            return Err(format!(
                "block_size = {} is not a multiple of {} bytes",
                files.block_size,
                types::checksum::CHUNK
            ));
        }
        if files.inline_max > INLINE_LIMIT {
            return Err(format!("inline_max = {} is more than {INLINE_LIMIT}", files.inline_max));
        }
        if log.snapshot_rate.get() == 0 {
            return Err("snapshot_rate must not be zero".to_owned());
        }
        if log.stall_hand_over.is_zero() || log.stall_abort < log.stall_hand_over {
            return Err("stall_hand_over must be more than zero, and stall_abort at least as long".to_owned());
        }
        if sessions.lease_hard_limit < sessions.lease_soft_limit {
            return Err("lease_hard_limit must not be less than lease_soft_limit".to_owned());
        }
        if audit.audit_size.get() == 0 {
            return Err("audit_size must not be zero".to_owned());
        }
        if !(1..=100).contains(&self.settings.coding.stripe_dead_share) {
            return Err("stripe_dead_share must be from 1 to 100".to_owned());
        }
        if self.settings.repair.mass_failure_share > 100 {
            return Err("mass_failure_share must be from 0 to 100".to_owned());
        }
        if log.tick.is_zero() {
            return Err("tick must not be zero".to_owned());
        }
        if datanodes.rack_interval.is_zero() {
            return Err("rack_interval must not be zero".to_owned());
        }
        Ok(())
    }

    fn check_keys(&self) -> Result<(), String> {
        match &self.credentials {
            None if self.settings.access.local_access == LocalAccess::Keys => {
                Err("local_access = \"keys\" needs cluster_key and [credentials]".to_owned())
            }
            Some(Credentials { cluster_key, key_pair }) if key_pair.public() != *cluster_key => Err(format!(
                "the key in [credentials] is {}, but a namenode needs the cluster key, {cluster_key}; \
                 copy cluster.key from another namenode",
                key_pair.public()
            )),
            _ => Ok(()),
        }
    }

    /// Refuses an address of another machine if connections are not encrypted.
    pub(crate) fn check_address(&self, address: &NodeAddress) -> Result<(), String> {
        if self.credentials.is_some() || address.is_loopback() {
            return Ok(());
        }
        Err(format!(
            "{address} is not a loopback address, and a cluster without keys is limited to one machine; \
             add keys with ashlar init DIR --add-keys"
        ))
    }

    /// Where this member listens.
    pub(crate) fn address(&self) -> &NodeAddress {
        self.settings.member.listen.as_ref().unwrap_or_else(|| &self.namenodes[self.settings.member.node as usize - 1])
    }

    /// Where others reach this member.
    pub(crate) fn advertised(&self) -> &NodeAddress {
        let address = self.address();
        let at = self.settings.member.node as usize - 1;
        let listed = || self.namenodes.get(at).filter(|_| address.is_unspecified());
        self.settings.member.advertise.as_ref().or_else(listed).unwrap_or(address)
    }
}

impl Settings {
    /// Where the audit log goes.
    pub(crate) fn audit_target(&self) -> AuditTarget {
        let path = self.audit.audit_log.clone().unwrap_or_else(|| self.member.dir.join("audit.log"));
        AuditTarget { path, size: self.audit.audit_size, keep: self.audit.audit_keep }
    }

    /// Returns the length up to which clients store files in the metadata.
    pub(crate) fn effective_inline_max(&self) -> ByteSize {
        self.files.inline_max.min(namespace::MAX_INLINE)
    }

    /// The replicas that a block must have to be committed when `replication` are wanted.
    pub(crate) fn min_replicas_of(&self, replication: u8) -> u8 {
        self.files.min_replicas.min(replication)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(namenodes: &[&str], settings: Settings) -> Config {
        let namenodes = namenodes.iter().map(|text| text.parse().expect("an address")).collect();
        Config { cluster: ClusterId::from_bytes([1; 16]), namenodes, credentials: None, old_key: None, settings }
    }

    #[test]
    fn other_machines_need_keys_and_an_address_that_they_reach() {
        let key_pair = KeyPair::generate();
        let credentials = Credentials { cluster_key: key_pair.public(), key_pair };
        let with_keys = |namenodes: &[&str], settings| Config {
            credentials: Some(credentials.clone()),
            ..config(namenodes, settings)
        };
        let everywhere = |port| Some(NodeAddress::Ip(([0, 0, 0, 0], port).into()));
        let three = ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"];
        let second = with_keys(
            &three,
            Settings::default().but(|settings| {
                settings.member.node = 2;
                settings.member.listen = everywhere(1);
            }),
        );
        assert_eq!(second.check(), Ok(()));
        assert_eq!(
            (second.address().to_string(), second.advertised().to_string()),
            ("0.0.0.0:1".into(), three[1].into())
        );
        let forwarded = with_keys(
            &three,
            Settings::default().but(|settings| settings.member.advertise = "10.9.9.9:7".parse().ok()),
        );
        assert_eq!((forwarded.check(), forwarded.advertised().to_string()), (Ok(()), "10.9.9.9:7".into()));

        let later = with_keys(
            &three,
            Settings::default().but(|settings| {
                settings.member.node = 4;
                settings.member.listen = everywhere(1);
            }),
        );
        assert!(later.check().expect_err("nobody reaches it").contains("advertise"));
        let plain =
            config(&["127.0.0.1:1"], Settings::default().but(|settings| settings.member.listen = everywhere(1)));
        assert!(plain.check().expect_err("it has no keys").contains("--add-keys"));
        let keys_only = Settings::default().but(|settings| settings.access.local_access = LocalAccess::Keys);
        assert_eq!(with_keys(&three, keys_only.clone()).check(), Ok(()));
        assert!(config(&["127.0.0.1:1"], keys_only).check().expect_err("it has none").contains("cluster_key"));
        let other = Credentials { cluster_key: credentials.cluster_key, key_pair: KeyPair::generate() };
        let stranger = Config { credentials: Some(other), ..second };
        assert!(stranger.check().expect_err("the key of a node").contains("cluster.key"));
    }

    #[test]
    fn a_bad_configuration_is_refused_with_its_reason() {
        let good = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"];
        assert_eq!(config(&good, Settings::default()).check(), Ok(()));
        let refusal = |namenodes: &[&str], settings| config(namenodes, settings).check().expect_err("must be refused");
        assert!(refusal(&[], Settings::default()).contains("1 to 9"));
        let later = Settings::default().but(|settings| {
            settings.member.node = 4;
            settings.member.listen = "127.0.0.1:4".parse().ok();
        });
        assert_eq!(config(&good, later).check(), Ok(()));
        assert!(refusal(&["10.0.0.1:1"], Settings::default()).contains("without keys is limited to one machine"));
        assert!(refusal(&good, Settings::default().but(|settings| settings.member.node = 4)).contains("position"));
        assert!(
            refusal(&good, Settings::default().but(|settings| settings.files.replication = 0)).contains("at least 1")
        );
        let impatient = Settings::default().but(|settings| settings.log.stall_abort = Duration::from_secs(1));
        assert!(refusal(&good, impatient).contains("stall_abort"));
        let limits = Settings::default().but(|settings| settings.sessions.lease_hard_limit = Duration::from_secs(1));
        assert!(refusal(&good, limits).contains("lease_soft_limit"));
        assert!(
            refusal(&good, Settings::default().but(|settings| settings.files.block_size = ByteSize::new(5)))
                .contains("4096")
        );
    }

    #[test]
    fn settings_read_units_and_refuse_unknown_fields() {
        let settings: Settings = toml::from_str("block_size = \"1MiB\"\ndead_after = \"7s\"").expect("legal");
        assert_eq!(
            (settings.files.block_size, settings.datanodes.dead_after),
            (ByteSize::mib(1), Duration::from_secs(7))
        );
        assert!(toml::from_str::<Settings>("dead_aftr = \"7s\"").is_err());
    }
}
