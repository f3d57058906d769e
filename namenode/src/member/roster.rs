//! Tracks the addresses of the other members, and verifies the identity of those that connect.
//!
//! Invariants, cited by tests:
//! 1. A member is refused if it was removed, or if its disk id differs from the one recorded for its node id. Both
//!    facts come from the replicated state, so the refusal is permanent and the member quarantines itself.
//! 2. An unknown member is admitted, because the local state may be behind. The Raft library only counts the votes of
//!    known members.
//! 3. Of two processes with the same directory, the first to connect is the member for as long as it keeps sending.
//! 4. A persisted index never decreases. A member that reports a lower one than before was restored from an old copy
//!    and may have lost a vote, so it is refused permanently.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use consensus::Group;
use nonpoison::{Mutex, MutexGuard};
use tls::NodeAddress;
use tokio::sync::watch;
use types::{ClusterId, ClusterLevel, DiskId};

/// The idle time after which a process may be replaced by another with the same node id.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum stored length of a member's reason for stopping, in bytes.
const MAX_REASON: usize = 512;

/// The identity of this member.
#[derive(Debug, Clone)]
pub(crate) struct LocalMember {
    pub(crate) cluster: ClusterId,
    pub(crate) node: u64,
    pub(crate) disk: Option<DiskId>,
    /// The random id of this process.
    pub(crate) instance: u64,
    pub(crate) address: NodeAddress,
}

/// The identity and state that a member reports when it connects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerHello {
    pub(crate) cluster: Vec<u8>,
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) disk: Option<DiskId>,
    pub(crate) instance: u64,
    pub(crate) address: Option<NodeAddress>,
    pub(crate) persisted: u64,
    pub(crate) program: ProgramVersion,
}

/// The software version of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ProgramVersion {
    /// The highest cluster level that it supports.
    pub(crate) level: ClusterLevel,
    /// The version string; empty if not reported.
    pub(crate) version: String,
}

impl ProgramVersion {
    /// Returns the version of this program.
    pub(crate) fn local() -> Self {
        Self { level: ClusterLevel::HIGHEST, version: crate::VERSION.to_owned() }
    }
}

/// The reasons why a member should not lead. The order of the fields is the ranking of members: a smaller value is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct MemberDefects {
    pub(crate) has_damaged_state: bool,
    pub(crate) has_disputed_clock: bool,
    /// The number of versions of enabled keys that it has not unwrapped, or `None` if its version does not report that.
    pub(crate) missing_keys: Option<u32>,
}

/// The reason for refusing the connection of a member.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerRefusal {
    #[error("this is cluster {0}")]
    Cluster(ClusterId),
    #[error("this is node {0}")]
    Misdirected(u64),
    #[error("node {0} is the id of the member being called")]
    SameNodeId(u64),
    #[error("another process of node {0} is running; two have the same directory, or copies of it")]
    SecondProcess(u64),
    #[error("node {0} was removed from the cluster")]
    Removed(u64),
    #[error("node {node} has another directory: its disk id is {recorded}, not {reported}")]
    DiskMismatch { node: u64, recorded: DiskId, reported: String },
    #[error(
        "node {node} had persisted log index {recorded}, but now reports {reported}: it was restored from an old copy"
    )]
    PersistedIndexRegressed { node: u64, recorded: u64, reported: u64 },
}

impl PeerRefusal {
    /// Returns whether the refused member must never rejoin (invariants 1 and 4).
    pub(crate) const fn is_final(&self) -> bool {
        match self {
            Self::Removed(_) | Self::DiskMismatch { .. } | Self::PersistedIndexRegressed { .. } => true,
            Self::Cluster(_) | Self::Misdirected(_) | Self::SameNodeId(_) | Self::SecondProcess(_) => false,
        }
    }
}

#[derive(Debug, Default)]
struct MemberContact {
    instance: u64,
    last_seen: Option<Instant>,
    address: Option<NodeAddress>,
    persisted: u64,
    program: ProgramVersion,
    defects: MemberDefects,
    /// The reason and time of its stop, if it announced one or was refused permanently.
    stop: Option<(String, Instant)>,
}

#[derive(Debug, Default)]
struct MemberTable {
    group: Group,
    contacts: BTreeMap<u64, MemberContact>,
}

#[derive(Debug)]
pub(crate) struct Roster {
    local: LocalMember,
    /// The configured addresses, in order of node id. They serve for the founders until an address is recorded or
    /// reported.
    configured_addresses: Vec<NodeAddress>,
    table: Mutex<MemberTable>,
    /// Whether no membership change is in its joint phase.
    settled: watch::Sender<bool>,
}

impl Roster {
    pub(crate) fn new(local: LocalMember, configured_addresses: Vec<NodeAddress>, group: Group) -> Self {
        let settled = watch::Sender::new(group.outgoing.is_empty());
        Self {
            local,
            configured_addresses,
            table: Mutex::new(MemberTable { group, contacts: BTreeMap::new() }),
            settled,
        }
    }

    pub(crate) const fn local(&self) -> &LocalMember {
        &self.local
    }

    fn table(&self) -> MutexGuard<'_, MemberTable> {
        // Each change is one assignment, so a panic leaves nothing half done.
        self.table.lock()
    }

    pub(crate) fn group(&self) -> Group {
        self.table().group.clone()
    }

    /// Replaces the current group after a membership change.
    pub(crate) fn set_group(&self, group: Group) {
        let settled = group.outgoing.is_empty();
        self.table().group = group;
        self.settled.send_replace(settled);
    }

    /// Resolves when no membership change is in its joint phase, during which the outgoing members are still needed.
    pub(crate) async fn settled(&self) {
        let mut settled = self.settled.subscribe();
        settled.wait_for(|settled| *settled).await.expect("the sender is a field of `self`");
    }

    /// Verifies a member and records its hello. Called on connection and for every batch of messages.
    pub(crate) fn admit(&self, hello: &PeerHello, now: Instant) -> Result<(), PeerRefusal> {
        let local = &self.local;
        let node = hello.from;
        if hello.cluster != local.cluster.as_bytes() {
            return Err(PeerRefusal::Cluster(local.cluster));
        }
        if node == local.node {
            return Err(PeerRefusal::SameNodeId(node));
        }
        if hello.to != local.node {
            return Err(PeerRefusal::Misdirected(local.node));
        }
        let mut table = self.table();
        // Removed members and foreign directories are refused (invariant 1).
        if table.group.removed.contains(&node) {
            return Err(PeerRefusal::Removed(node));
        }
        let disk = table.group.member(node).and_then(|member| member.disk);
        if let Some(disk) = disk.filter(|disk| Some(*disk) != hello.disk) {
            let reported = hello.disk.map_or_else(|| "missing".to_owned(), |disk| disk.to_string());
            return Err(PeerRefusal::DiskMismatch { node, recorded: disk, reported });
        }
        let contact = table.contacts.entry(node).or_default();
        if contact.instance != hello.instance
            && contact.last_seen.is_some_and(|last_seen| now - last_seen < CONTACT_TIMEOUT)
        {
            return Err(PeerRefusal::SecondProcess(node));
        }
        if hello.persisted < contact.persisted {
            return Err(PeerRefusal::PersistedIndexRegressed {
                node,
                recorded: contact.persisted,
                reported: hello.persisted,
            });
        }
        if hello.address.is_some() && contact.address != hello.address {
            contact.address.clone_from(&hello.address);
        }
        let PeerHello { instance, persisted, .. } = *hello;
        if contact.program != hello.program {
            contact.program.clone_from(&hello.program);
        }
        contact.instance = instance;
        contact.last_seen = Some(now);
        contact.persisted = persisted;
        contact.stop = None;
        Ok(())
    }

    pub(crate) fn record_defects(&self, node: u64, defects: MemberDefects) {
        if let Some(contact) = self.table().contacts.get_mut(&node) {
            contact.defects = defects;
        }
    }

    /// Returns the other voters that have sent something recently, the best first. One that does not report its keys
    /// counts as lacking as many as this member, whose defects are `own`.
    pub(crate) fn ranking(&self, now: Instant, own: MemberDefects) -> Vec<(MemberDefects, u64)> {
        let table = self.table();
        let is_recent =
            |contact: &MemberContact| contact.last_seen.is_some_and(|last_seen| now - last_seen < CONTACT_TIMEOUT);
        let voters = table.contacts.iter().filter(|(node, contact)| table.group.votes(**node) && is_recent(contact));
        let complete = |defects: MemberDefects| MemberDefects {
            missing_keys: defects.missing_keys.or(own.missing_keys),
            ..defects
        };
        let mut ranking: Vec<_> = voters.map(|(node, contact)| (complete(contact.defects), *node)).collect();
        ranking.sort_unstable();
        ranking
    }

    /// Records why a member stops. The record is cleared when the member is admitted again.
    pub(crate) fn record_stop(&self, node: u64, reason: &str, now: Instant) {
        let reason = reason[..reason.floor_char_boundary(MAX_REASON)].to_owned();
        if let Some(contact) = self.table().contacts.get_mut(&node) {
            contact.stop = Some((reason, now));
        }
    }

    /// Returns the stopped members, each with the reason and the time since its stop.
    pub(crate) fn stopped(&self, now: Instant) -> Vec<(u64, String, Duration)> {
        let table = self.table();
        let members = table.contacts.iter().filter(|(node, _)| table.group.member(**node).is_some());
        let stops = members.filter_map(|(node, contact)| Some((*node, contact.stop.as_ref()?)));
        stops
            .map(|(node, (reason, stopped_at))| (node, reason.clone(), now.saturating_duration_since(*stopped_at)))
            .collect()
    }

    /// Records that the stream of a process has ended, so that another process may replace it immediately.
    pub(crate) fn record_disconnect(&self, node: u64, instance: u64) {
        if let Some(contact) = self.table().contacts.get_mut(&node).filter(|contact| contact.instance == instance) {
            contact.last_seen = None;
        }
    }

    /// Returns the version of a member, or `None` if it has sent nothing recently. Only the leader receives regular
    /// messages from all members.
    pub(crate) fn program(&self, node: u64, now: Instant) -> Option<ProgramVersion> {
        if node == self.local.node {
            return Some(ProgramVersion::local());
        }
        let table = self.table();
        let contact = table
            .contacts
            .get(&node)
            .filter(|contact| contact.last_seen.is_some_and(|last_seen| now - last_seen < CONTACT_TIMEOUT));
        contact.map(|contact| contact.program.clone())
    }

    /// Returns the other members that have sent nothing recently. The result is only meaningful on the leader.
    pub(crate) fn unresponsive(&self, now: Instant) -> Vec<u64> {
        let members = self.group().members.into_iter().map(|member| member.node);
        members.filter(|node| self.program(*node, now).is_none()).collect()
    }

    /// Returns the persisted index that a member last reported, or 0 if there is none.
    pub(crate) fn persisted(&self, node: u64) -> u64 {
        self.table().contacts.get(&node).map_or(0, |contact| contact.persisted)
    }

    /// Returns whether messages to a node should be sent: it is a member, or it has connected and was not removed.
    pub(crate) fn is_known(&self, node: u64) -> bool {
        let table = self.table();
        table.group.member(node).is_some()
            || (table.contacts.contains_key(&node) && !table.group.removed.contains(&node))
    }

    /// Returns the possible addresses of a member, the most likely first.
    pub(crate) fn addresses(&self, node: u64) -> Vec<NodeAddress> {
        let table = self.table();
        let reported_address = table.contacts.get(&node).and_then(|contact| contact.address.clone());
        let recorded_address = table.group.member(node).and_then(|member| member.address.parse().ok());
        let index = usize::try_from(node).ok().and_then(|node| node.checked_sub(1));
        let configured_address = index.and_then(|index| self.configured_addresses.get(index)).cloned();
        let mut addresses = Vec::new();
        for address in [reported_address, recorded_address, configured_address].into_iter().flatten() {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Returns the most likely address of every member.
    pub(crate) fn member_addresses(&self) -> Vec<NodeAddress> {
        let members: Vec<u64> = self.table().group.members.iter().map(|member| member.node).collect();
        members.into_iter().filter_map(|node| self.address(node)).collect()
    }

    /// Returns the address of a member to show to operators and clients.
    pub(crate) fn address(&self, node: u64) -> Option<NodeAddress> {
        if node == self.local.node { Some(self.local.address.clone()) } else { self.addresses(node).into_iter().next() }
    }

    /// Returns the members whose reported address differs from the recorded one, with the reported address.
    pub(crate) fn unrecorded(&self) -> Vec<(u64, String)> {
        let table = self.table();
        let reported_address = |node: u64| {
            if node == self.local.node {
                Some(&self.local.address)
            } else {
                table.contacts.get(&node)?.address.as_ref()
            }
        };
        let members = table.group.members.iter();
        let changed_addresses = members.filter_map(|member| {
            let reported_address = reported_address(member.node)?.to_string();
            (reported_address != member.address).then_some((member.node, reported_address))
        });
        changed_addresses.collect()
    }
}

#[cfg(test)]
mod tests;
