//! The plan of one simulation: a cluster, its clients, their programs, and faults.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use client::ClusterLevel;
use serde::{Deserialize, Serialize};

/// Everything that determines a run. Times are in milliseconds, unless their names give another unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    /// The seed of the order of threads, of latencies, and of what a power cut keeps.
    pub(crate) schedule: u64,
    /// The time for which programs run and faults begin.
    pub(crate) duration: u64,
    pub(crate) machines: MachineSetup,
    pub(crate) cluster: ClusterSetup,
    pub(crate) clients: Vec<ClientSetup>,
    pub(crate) programs: Vec<Program>,
    pub(crate) faults: Vec<Fault>,
    /// The datanode that a writer cannot reach while its latency is measured, after the other faults.
    pub(crate) unreachable: Option<usize>,
    /// Whether a burst of requests follows the faults.
    #[serde(default)]
    pub(crate) bursts: bool,
    /// Whether the last test damages all replicas of the blocks, instead of destroying two disks.
    #[serde(default)]
    pub(crate) rots: bool,
    /// Whether all files are removed at the end, after which no replica may remain.
    pub(crate) removes_all: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MachineSetup {
    pub(crate) preempt_one_in: usize,
    pub(crate) stall_one_in: usize,
    pub(crate) latency_us: u64,
    pub(crate) socket_kib: usize,
    /// The number of worker threads of each runtime.
    pub(crate) workers: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClusterSetup {
    pub(crate) namenodes: usize,
    pub(crate) datanodes: usize,
    pub(crate) racks: usize,
    pub(crate) block_kib: u64,
    pub(crate) inline_kib: u64,
    pub(crate) session_s: u64,
    pub(crate) repair_s: u64,
    pub(crate) containers: bool,
    /// Whether namenodes keep so little log that a member which was absent needs a Raft snapshot.
    pub(crate) short_log: bool,
    pub(crate) encrypted: bool,
    /// The `max_connections` of each datanode.
    pub(crate) connections: usize,
    /// The cluster level at the start.
    pub(crate) level: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClientSetup {
    pub(crate) timeout_s: u64,
    /// The options of the client's mount. Without them, its programs call the library.
    pub(crate) mount: Option<MountSetup>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MountSetup {
    /// Whether it has `durability=fsync`.
    pub(crate) deferred: bool,
    /// Whether programs outlive a killed daemon, and continue with its successor.
    pub(crate) keeper: bool,
    pub(crate) attr_timeout_s: u64,
    /// The time that the kernel takes for an invalidation.
    #[serde(default)]
    pub(crate) notification_ms: u64,
}

/// A thread of a client that works on one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Program {
    pub(crate) client: usize,
    pub(crate) workload: Workload,
    /// Programs with the same workload and number share a file.
    pub(crate) file: u8,
    pub(crate) rounds: u32,
    /// The mean pause between rounds.
    pub(crate) pause: u64,
    pub(crate) seed: u16,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) habit: Option<Habit>,
}

/// A deviation of a program on a mount from its workload. It applies to files that are used without a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Habit {
    /// It only reads, and polls the file as a viewer does.
    Polls,
    /// The same through a mapping, which does not refresh the attributes.
    PollsMapping,
    /// It syncs its writes later, and through another descriptor, as the checkpointer of a database does.
    Checkpoints,
}

/// The way in which a file is changed. A client whose interface does not offer it only reads the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Workload {
    /// One writer at a time appends under a lease, and may stay idle for long.
    Stream,
    /// One named writer appends, as a client of HDFS does, and any client may take over as its gateway.
    Relayed,
    /// Anyone writes, truncates and punches anywhere.
    Scatter,
    /// A mount syncs many small writes, which gives the file a journal.
    Database,
    /// Anyone appends records to the end.
    Log,
    /// Mounts write only while they hold a lock on the file.
    Locked,
    /// Mounts write only while they hold a lock on another file.
    Guarded,
    /// Anyone replaces or removes the whole file, atomically.
    Publish,
}

impl Workload {
    pub(crate) const ALL: [Self; 8] = [
        Self::Stream,
        Self::Relayed,
        Self::Scatter,
        Self::Database,
        Self::Log,
        Self::Locked,
        Self::Guarded,
        Self::Publish,
    ];

    pub(crate) const fn has_stream(self) -> bool {
        matches!(self, Self::Stream | Self::Relayed)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Fault {
    pub(crate) at: u64,
    /// The condition that starts the fault, at `at` or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trigger: Option<Trigger>,
    pub(crate) kind: FaultKind,
    pub(crate) target: Target,
    pub(crate) lasts: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Trigger {
    /// A `tracing` event of the product that has occurred at most this often.
    Event(u32),
    /// This many microseconds after a program has begun a change.
    Change(u64),
    /// A program has begun a change, and the leader then writes its log for this many times. A reply is thus in doubt.
    Commit(u32),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FaultKind {
    Kill,
    Stop,
    Pause,
    /// The host sleeps: it is unreachable, and its monotonic clock stands still.
    Suspend,
    PowerCut,
    /// The power of all hosts is cut.
    Blackout,
    Isolate,
    /// The target receives nothing, but can send.
    Deafen,
    /// The target can receive, but nothing that it sends arrives.
    Mute,
    /// The link between the target and one other host is cut.
    CutLink(Target),
    /// The target reaches no namenode, but all other hosts.
    CutFromNamenodes,
    /// The target reaches no datanode, but all other hosts.
    CutFromDatanodes,
    ResetConnections,
    SlowNetwork,
    /// The wall clock is wrong by this many seconds.
    ClockJump(i64),
    SlowDisk,
    HungDisk,
    FullDisk,
    FailedRead,
    /// A server is killed this many times. Its first read fails in the first start, its second read in the second, and so on.
    FailedReadAtStart(u32),
    /// A server is killed, and after its start the first read of each file fails.
    FailedFirstReads,
    /// The same for all datanodes at once, as when their shared storage returns from an outage.
    FailedFirstReadsOnDatanodes,
    FailedSync,
    /// Some bytes of a datanode's replicas change.
    DamagedDisk,
    /// A datanode returns with an empty disk.
    LostDisk,
    /// The disk of a datanode is reset to its state at the start of the fault, as from the snapshot of a virtual machine.
    RolledBackDisk,
    Operator(Procedure),
}

/// A maintenance procedure from the manual.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Procedure {
    RollingRestart,
    Decommission,
    TransferLeadership,
    ErasureCode,
    Scrub,
    Balance,
    Finalize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Target {
    Namenode(usize),
    Datanode(usize),
    Client(usize),
    Leader,
    /// The host of the trigger.
    Source,
}

/// The name of a file in the directory that all clients use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileName {
    pub(crate) workload: Workload,
    pub(crate) number: u8,
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", format!("{:?}", self.workload).to_lowercase(), self.number)
    }
}

impl Program {
    pub(crate) const fn file_name(&self) -> FileName {
        FileName { workload: self.workload, number: self.file }
    }
}

impl ClusterSetup {
    pub(crate) const fn session_timeout(&self) -> Duration {
        Duration::from_secs(self.session_s)
    }

    /// Returns whether the promises hold that the manual makes only from the highest level on.
    pub(crate) const fn is_highest_level(&self) -> bool {
        self.level == ClusterLevel::HIGHEST.get()
    }
}

impl Plan {
    pub(crate) fn files(&self) -> BTreeSet<FileName> {
        self.programs.iter().map(Program::file_name).collect()
    }

    /// Returns whether a program writes streams or whole files. The promises to all others hold at any default level.
    pub(crate) fn uses_default_durability(&self) -> bool {
        self.programs.iter().any(|program| program.workload.has_stream() || program.workload == Workload::Publish)
    }

    pub(crate) fn follows(&self, procedure: Procedure) -> bool {
        self.faults.iter().any(|fault| fault.kind == FaultKind::Operator(procedure))
    }

    /// Returns whether the replica of an open block may have lost bytes while its datanode looks healthy.
    pub(crate) fn may_hide_short_replica(&self) -> bool {
        self.files().iter().any(|file| file.workload.has_stream())
            && self.faults.iter().any(|fault| fault.kind == FaultKind::RolledBackDisk)
    }

    /// Returns whether data that was flushed and not synced may be lost.
    pub(crate) fn cuts_power(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, FaultKind::PowerCut | FaultKind::Blackout))
    }
}

/// Formats the plan as JSON, with a line for each client, program and fault.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn line(value: &impl Serialize) -> String {
            serde_json::to_string(value).expect("a plan has only numbers and names")
        }
        fn list(items: &[impl Serialize]) -> String {
            items.iter().map(|item| format!("\n  {}", line(item))).collect::<Vec<_>>().join(",")
        }
        let Self {
            schedule,
            duration,
            machines,
            cluster,
            clients,
            programs,
            faults,
            unreachable,
            bursts,
            rots,
            removes_all,
        } = self;
        writeln!(
            f,
            r#"{{"schedule":{schedule},"duration":{duration},"unreachable":{},"bursts":{bursts},"rots":{rots},"removes_all":{removes_all},"#,
            line(unreachable)
        )?;
        writeln!(f, r#" "machines":{},"#, line(machines))?;
        writeln!(f, r#" "cluster":{},"#, line(cluster))?;
        writeln!(f, r#" "clients":[{}],"#, list(clients))?;
        writeln!(f, r#" "programs":[{}],"#, list(programs))?;
        write!(f, r#" "faults":[{}]}}"#, list(faults))
    }
}
