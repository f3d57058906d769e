//! The status of namenodes and datanodes.

use std::time::Duration;

use proto::v1;
use serde::Serialize;
use types::{ByteSize, ClusterId, DiskId, NodeId, StorageId, Timestamp};

use crate::admin::protection::{self, ProtectionSummary};
use crate::admin::stripes::{self, StripeSummary};
use crate::model::error::Fault;
use crate::model::error::protocol_fault;

/// The status that one namenode reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MemberStatus {
    /// The id of the cluster; `None` before the cluster is formatted.
    pub cluster: Option<ClusterId>,
    /// The id of this member.
    pub node: NodeId,
    /// The current Raft term.
    pub term: u64,
    /// The leader, if this member knows one.
    pub leader: Option<NodeId>,
    /// The index of the last log entry known to be committed.
    pub commit: u64,
    /// The applied index.
    pub applied: u64,
    /// The index of the last entry in this member's log.
    pub last_index: u64,
    /// The members of the Raft group.
    pub members: Vec<Member>,
    /// The number of files in the namespace.
    pub files: u64,
    /// The number of directories in the namespace.
    pub directories: u64,
    /// The total length of all files, in bytes.
    pub bytes: u64,
    /// The number of blocks.
    pub blocks: u64,
    /// The number of open sessions.
    pub sessions: u64,
    /// The replication state of all blocks as of the last full scan (leader only).
    pub redundancy: Option<Redundancy>,
    /// The counters of the Raft log.
    pub log: LogStatistics,
    /// The number of datanodes that are alive.
    pub datanodes_alive: u32,
    /// The number of datanodes that are suspect.
    pub datanodes_suspect: u32,
    /// The number of datanodes that are dead.
    pub datanodes_dead: u32,
    /// The id of this member's directory; `None` if an older version created it.
    pub disk: Option<DiskId>,
    /// The initial members of the cluster, each with the id of its directory.
    pub founders: Vec<(NodeId, DiskId)>,
    /// The ids of removed members, which are never reused.
    pub removed: Vec<NodeId>,
    /// Whether a write to this member's disk is stalled.
    pub stalled: bool,
    /// The details of safe mode, if it is on according to this member's state.
    pub safe_mode: Option<SafeMode>,
}

/// The status of a namenode, with the parts that [`MemberStatus`] has no fields for.
#[derive(Debug)]
pub(crate) struct DetailedStatus {
    pub(crate) member: MemberStatus,
    pub(crate) stripes: Option<StripeSummary>,
    pub(crate) protection: ProtectionSummary,
    pub(crate) condition: MemberCondition,
}

/// The defects that a namenode reports about itself.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemberCondition {
    pub(crate) state_damage: Option<String>,
    pub(crate) has_disputed_clock: bool,
    /// The time for which it has led without committing the entries that wait.
    pub(crate) commit_wait: Duration,
    /// The time by which its state is ahead of its confirmed clock, or zero.
    pub(crate) time_ahead: Duration,
    /// Whether the sweep after a rewind of the time is running.
    pub(crate) is_redating: bool,
    /// The times for which it has kept refusing requests as busy, and new clients for a lack of descriptors.
    pub(crate) busy: Duration,
    pub(crate) out_of_descriptors: Duration,
}

/// The details of safe mode, in which an operator has made the cluster read-only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SafeMode {
    /// The time at which safe mode was entered; `None` if an older version entered it.
    pub since: Option<Timestamp>,
    /// The human-readable name of the operator who entered safe mode, if known.
    pub by: Option<String>,
}

/// A member of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Member {
    /// The id of the member.
    pub node: NodeId,
    /// The RPC address of the member.
    pub address: String,
    /// The highest log index known to be replicated to the member. Only the leader reports it.
    pub matched: u64,
    /// Whether the member is a voter rather than a learner.
    pub voter: bool,
}

/// The replication state of all blocks, from the leader's last full scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Redundancy {
    /// The number of blocks scanned.
    pub scanned_blocks: u64,
    /// The number of blocks with too few replicas, excluding erasure-coded blocks.
    pub under_replicated: u64,
    /// The number of replicas known to be damaged.
    pub corrupt_replicas: u64,
    /// The number of blocks that have no live good replica and cannot be decoded.
    pub missing: u64,
    /// The number of pending replica copies.
    pub pending_copies: u64,
    /// The time since the scan.
    pub scan_age: Duration,
}

/// The counters of a member's Raft log since its process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct LogStatistics {
    /// The number of syncs to disk.
    pub syncs: u64,
    /// The number of entries written.
    pub entries: u64,
    /// The number of commands in those entries.
    pub commands: u64,
    /// The number of bytes written.
    pub bytes: u64,
}

/// The liveness of a datanode, derived from its heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Liveness {
    /// Heartbeats are arriving.
    Alive,
    /// Heartbeats have stopped, but the datanode does not count as dead yet.
    Suspect,
    /// Heartbeats have been missing for so long that the datanode counts as lost.
    Dead,
}

/// A namenode's view of one datanode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DatanodeReport {
    /// The id of the datanode.
    pub node: NodeId,
    /// The host name of the datanode.
    pub host: String,
    /// The rack of the datanode.
    pub rack: String,
    /// The address of the datanode's transfer server.
    pub transfer: String,
    /// The liveness of the datanode.
    pub liveness: Liveness,
    /// The time since the last heartbeat.
    pub last_heartbeat: Duration,
    /// The state of each volume.
    pub storages: Vec<StorageReport>,
    /// The number of writes in progress.
    pub writers: u32,
    /// The service state of the datanode.
    pub service: Service,
    /// The block counts, which the leader reports once it has scanned all blocks.
    pub tally: Option<Tally>,
    /// The placement hold, if the datanode has repeatedly disappeared and returned.
    pub held: Option<Held>,
}

/// A temporary hold on a flapping datanode, which receives no new blocks while others are available.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Held {
    /// The remaining duration of the hold.
    pub left: Duration,
    /// The number of times the datanode came back within the last hour.
    pub returns: u32,
}

/// The service state of a datanode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    /// The datanode is in normal service.
    InService,
    /// The datanode receives no new blocks, and its replicas are being copied to others.
    Decommissioning,
    /// No block needs the datanode any more, so it may be stopped.
    Decommissioned,
    /// The datanode may be absent for a limited time without triggering repair.
    Maintenance {
        /// The time at which maintenance ends.
        until: Timestamp,
    },
}

/// The block counts of a datanode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Tally {
    /// The number of good replicas on the datanode.
    pub replicas: u64,
    /// The number of blocks of which no other datanode has a good, readable replica.
    pub last: u64,
    /// The number of blocks that delay decommissioning because they are being written or are preallocated.
    pub written: u64,
    /// The number of blocks that delay decommissioning because they are waiting to be copied.
    pub waiting: u64,
    /// The number of blocks that delay decommissioning because no remaining datanode can take a replica.
    pub no_target: u64,
    /// The number of blocks that delay decommissioning because no replica is readable.
    pub no_source: u64,
}

impl Tally {
    /// Returns the total number of blocks that delay decommissioning.
    pub const fn left(&self) -> u64 {
        self.written + self.waiting + self.no_target + self.no_source
    }
}

/// The state of one volume of a datanode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StorageReport {
    /// The storage id of the volume.
    pub storage: StorageId,
    /// The capacity of the volume.
    pub capacity: ByteSize,
    /// The space that replicas use.
    pub used: ByteSize,
    /// The free space of the file system.
    pub free: ByteSize,
    /// The number of replicas on the volume.
    pub replicas: u64,
    /// Whether the volume has failed.
    pub failed: bool,
    /// The age of the oldest verification of any data on the volume; zero for an empty volume.
    pub oldest_unverified: Duration,
    /// The most recently requested scrub pass, if any.
    pub scrub: Option<ScrubPass>,
}

/// The progress of a scrub pass over one volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ScrubPass {
    /// The number that identifies the pass.
    pub pass: u64,
    /// The amount of data verified so far.
    pub checked: ByteSize,
    /// The amount of data currently on the volume.
    pub bytes: ByteSize,
    /// The number of damaged replicas found since the pass started.
    pub bad: u64,
    /// Whether the pass has finished.
    pub ended: bool,
}

pub(crate) fn disk_id(bytes: &[u8]) -> Result<DiskId, Fault> {
    let bytes = bytes.try_into().map_err(|_| protocol_fault("a disk id does not have 16 bytes"))?;
    Ok(DiskId::from_bytes(bytes))
}

pub(crate) fn detailed(mut wire: v1::StatusReply) -> Result<DetailedStatus, Fault> {
    let stripes = wire.redundancy.as_mut().and_then(|redundancy| redundancy.stripes.take()).map(stripes::summary);
    let protection = wire.redundancy.as_ref().map(protection::read).unwrap_or_default();
    let condition = MemberCondition {
        state_damage: Some(std::mem::take(&mut wire.state_damage)).filter(|damage| !damage.is_empty()),
        has_disputed_clock: wire.has_disputed_clock,
        commit_wait: Duration::from_millis(wire.commit_wait_ms),
        time_ahead: Duration::from_secs(wire.time_ahead_seconds),
        is_redating: wire.is_redating,
        busy: Duration::from_millis(wire.busy_ms),
        out_of_descriptors: Duration::from_millis(wire.out_of_descriptors_ms),
    };
    Ok(DetailedStatus { member: status(wire)?, stripes, protection, condition })
}

pub(crate) fn status(wire: v1::StatusReply) -> Result<MemberStatus, Fault> {
    let cluster = match wire.cluster.as_slice() {
        [] => None,
        bytes => Some(proto::cluster_id(bytes, "StatusReply.cluster")?),
    };
    let log = wire.log.unwrap_or_default();
    Ok(MemberStatus {
        cluster,
        node: NodeId::new(wire.node),
        term: wire.term,
        leader: (wire.leader != 0).then(|| NodeId::new(wire.leader)),
        commit: wire.commit,
        applied: wire.applied,
        last_index: wire.last_index,
        members: wire
            .members
            .into_iter()
            .map(|member| Member {
                node: NodeId::new(member.node),
                address: member.address,
                matched: member.matched,
                voter: member.voter,
            })
            .collect(),
        files: wire.files,
        directories: wire.directories,
        bytes: wire.bytes,
        blocks: wire.blocks,
        sessions: wire.sessions,
        redundancy: wire.redundancy.map(|scan| Redundancy {
            scanned_blocks: scan.scanned_blocks,
            under_replicated: scan.under_replicated,
            corrupt_replicas: scan.corrupt_replicas,
            missing: scan.missing,
            pending_copies: scan.pending_copies,
            scan_age: Duration::from_millis(scan.scan_age_ms),
        }),
        log: LogStatistics { syncs: log.syncs, entries: log.entries, commands: log.commands, bytes: log.bytes },
        datanodes_alive: wire.datanodes_alive,
        datanodes_suspect: wire.datanodes_suspect,
        datanodes_dead: wire.datanodes_dead,
        disk: if wire.disk.is_empty() { None } else { Some(disk_id(&wire.disk)?) },
        founders: wire
            .founders
            .iter()
            .map(|founder| Ok((NodeId::new(founder.node), disk_id(&founder.disk)?)))
            .collect::<Result<_, Fault>>()?,
        removed: wire.removed.into_iter().map(NodeId::new).collect(),
        stalled: wire.stalled,
        safe_mode: wire.safe_mode.map(|v1::SafeMode { since, by }| SafeMode {
            since: (since != 0).then(|| Timestamp::from_nanos(since)),
            by: (!by.is_empty()).then_some(by),
        }),
    })
}

pub(crate) fn datanode(wire: v1::DatanodeReport) -> Result<DatanodeReport, Fault> {
    let liveness = match wire.liveness() {
        v1::Liveness::Alive => Liveness::Alive,
        v1::Liveness::Suspect => Liveness::Suspect,
        v1::Liveness::Dead => Liveness::Dead,
        v1::Liveness::Unspecified => return Err(protocol_fault("a datanode report has no liveness")),
    };
    let service =
        v1::Service::try_from(wire.service).map_err(|_| protocol_fault("a datanode has an unknown service state"))?;
    let storages = wire.storages.into_iter().map(storage).collect::<Result<_, _>>()?;
    Ok(DatanodeReport {
        node: NodeId::new(wire.node),
        host: wire.host,
        rack: wire.rack,
        transfer: wire.transfer,
        liveness,
        last_heartbeat: Duration::from_millis(wire.last_heartbeat_ms),
        storages,
        writers: wire.writers,
        service: match service {
            v1::Service::InService => Service::InService,
            v1::Service::Decommissioning => Service::Decommissioning,
            v1::Service::Decommissioned => Service::Decommissioned,
            v1::Service::Maintenance => Service::Maintenance { until: Timestamp::from_nanos(wire.maintenance_until) },
        },
        tally: wire.tally.map(|v1::Tally { replicas, last, written, waiting, no_target, no_source }| Tally {
            replicas,
            last,
            written,
            waiting,
            no_target,
            no_source,
        }),
        held: (wire.held_ms > 0).then(|| Held { left: Duration::from_millis(wire.held_ms), returns: wire.returns }),
    })
}

pub(crate) fn storage(wire: v1::StorageState) -> Result<StorageReport, Fault> {
    Ok(StorageReport {
        storage: proto::storage_id(&wire.storage, "StorageState.storage")?,
        capacity: ByteSize::new(wire.capacity),
        used: ByteSize::new(wire.used),
        free: ByteSize::new(wire.free),
        replicas: wire.replicas,
        failed: wire.failed,
        oldest_unverified: Duration::from_millis(wire.oldest_unverified_ms),
        scrub: wire.scrub.map(|v1::ScrubPass { pass, checked, bytes, bad, ended }| {
            let checked = ByteSize::new(checked);
            let bytes = ByteSize::new(bytes);
            ScrubPass { pass, checked, bytes, bad, ended }
        }),
    })
}

/// Returns whether a datanode gets new blocks.
pub(crate) fn is_serving(datanode: &DatanodeReport) -> bool {
    datanode.liveness == Liveness::Alive && datanode.service == Service::InService
}
