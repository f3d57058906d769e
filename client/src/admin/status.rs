//! The status of namenodes and datanodes.

use std::time::Duration;

use proto::v1;
use serde::Serialize;
use types::{ByteSize, ClusterId, DiskId, NodeId, StorageId, Timestamp};

use crate::model::error::Fault;
use crate::model::error::broken;

/// What one namenode says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MemberStatus {
    /// None before the cluster is formatted.
    pub cluster: Option<ClusterId>,
    pub node: NodeId,
    pub term: u64,
    /// The leader as this member knows it.
    pub leader: Option<NodeId>,
    pub commit: u64,
    pub applied: u64,
    pub last_index: u64,
    pub members: Vec<Member>,
    pub files: u64,
    pub directories: u64,
    pub bytes: u64,
    pub blocks: u64,
    pub sessions: u64,
    /// Known by the leader only, as of its last whole scan.
    pub redundancy: Option<Redundancy>,
    pub log: LogStatistics,
    pub datanodes_alive: u32,
    pub datanodes_suspect: u32,
    pub datanodes_dead: u32,
    /// Of the member's directory; none for one that was made by an older program.
    pub disk: Option<DiskId>,
    /// The members that the cluster began with.
    pub founders: Vec<(NodeId, DiskId)>,
    /// Numbers that are not used again.
    pub removed: Vec<NodeId>,
    /// The member's disk does not finish a write.
    pub stalled: bool,
    /// Nothing is changed in the cluster, as this member's state has it.
    pub safe_mode: Option<SafeMode>,
}

/// An operator's word that nothing is to be changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SafeMode {
    /// Not known of one that an older program began.
    pub since: Option<Timestamp>,
    /// Who said so, for people.
    pub by: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Member {
    pub node: NodeId,
    pub address: String,
    /// The log index known to be there; told by the leader only.
    pub matched: u64,
    pub voter: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Redundancy {
    pub scanned_blocks: u64,
    pub under_replicated: u64,
    pub corrupt_replicas: u64,
    /// Blocks without a live good replica.
    pub missing: u64,
    pub pending_copies: u64,
    pub scan_age: Duration,
}

/// Counters since the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct LogStatistics {
    pub syncs: u64,
    pub entries: u64,
    pub commands: u64,
    pub bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Liveness {
    Alive,
    Suspect,
    Dead,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DatanodeReport {
    pub node: NodeId,
    pub host: String,
    pub rack: String,
    /// Where its transfer server listens.
    pub transfer: String,
    pub liveness: Liveness,
    /// How long ago.
    pub last_heartbeat: Duration,
    pub storages: Vec<StorageReport>,
    pub writers: u32,
    pub service: Service,
    /// Told by the leader, once it has looked at all blocks.
    pub tally: Option<Tally>,
    /// It came and went: it gets nothing new for a while.
    pub held: Option<Held>,
}

/// Why a datanode gets nothing new, as long as there are others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Held {
    /// For how long from now.
    pub left: Duration,
    /// How often it came back within the last hour.
    pub returns: u32,
}

/// Whether a datanode takes part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    InService,
    /// It gets nothing new, and what it has is copied to others.
    Decommissioning,
    /// Nothing needs it any more.
    Decommissioned,
    /// It may be away until then, and nothing is copied for that.
    Maintenance {
        until: Timestamp,
    },
}

/// Blocks of a datanode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Tally {
    /// Good replicas that it has.
    pub replicas: u64,
    /// Blocks of which no other datanode has a good replica that can be read.
    pub last: u64,
    /// Of one that is to leave, blocks that need it: those under construction or allocated for a writer,
    pub written: u64,
    /// those that wait for a copy,
    pub waiting: u64,
    /// those of which no datanode that stays can take a copy,
    pub no_target: u64,
    /// and those of which no replica can be read.
    pub no_source: u64,
}

impl Tally {
    /// Blocks that need a datanode that is to leave.
    pub const fn left(&self) -> u64 {
        self.written + self.waiting + self.no_target + self.no_source
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StorageReport {
    pub storage: StorageId,
    pub capacity: ByteSize,
    /// By replicas.
    pub used: ByteSize,
    /// Of the file system.
    pub free: ByteSize,
    pub replicas: u64,
    pub failed: bool,
    /// Since the byte was read and checked that has waited longest; zero for an empty volume.
    pub oldest_unverified: Duration,
    /// The last pass of the scrubber that was asked for.
    pub scrub: Option<ScrubPass>,
}

/// How far a pass of the scrubber over a volume is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ScrubPass {
    pub pass: u64,
    pub checked: ByteSize,
    /// All that is there now.
    pub bytes: ByteSize,
    /// Damaged replicas found since it began.
    pub bad: u64,
    pub ended: bool,
}

pub(crate) fn disk_id(bytes: &[u8]) -> Result<DiskId, Fault> {
    let bytes = bytes.try_into().map_err(|_| broken("a disk id does not have 16 bytes"))?;
    Ok(DiskId::from_bytes(bytes))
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
        redundancy: wire.redundancy.map(|known| Redundancy {
            scanned_blocks: known.scanned_blocks,
            under_replicated: known.under_replicated,
            corrupt_replicas: known.corrupt_replicas,
            missing: known.missing,
            pending_copies: known.pending_copies,
            scan_age: Duration::from_millis(known.scan_age_ms),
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
        v1::Liveness::Unspecified => return Err(broken("a datanode is neither alive nor dead")),
    };
    let service = v1::Service::try_from(wire.service).map_err(|_| broken("the service of a datanode is not known"))?;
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
            let (checked, bytes) = (ByteSize::new(checked), ByteSize::new(bytes));
            ScrubPass { pass, checked, bytes, bad, ended }
        }),
    })
}

/// Returns whether a datanode gets new blocks.
pub(crate) fn is_serving(datanode: &DatanodeReport) -> bool {
    datanode.liveness == Liveness::Alive && datanode.service == Service::InService
}
