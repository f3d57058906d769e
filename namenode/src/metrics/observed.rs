//! Numbers that are read when somebody asks for them.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::v1;

use super::journals::JournalGauges;
use super::snapshots::SnapshotGauges;
use super::stripes::StripeGauges;
use super::{Kind, State};

#[derive(Debug, Default)]
pub(crate) struct ObservedGauges {
    member: MemberGauges,
    contents: ContentGauges,
    leader: LeaderGauges,
    stripes: StripeGauges,
    pub(crate) journals: JournalGauges,
    pub(crate) snapshots: SnapshotGauges,
    pub(crate) clients_with_kept_writes: Gauge,
}

/// Of this member: its part in Raft, and its disk.
#[derive(Debug, Default)]
struct MemberGauges {
    term: Gauge,
    leads: Gauge,
    commit: Gauge,
    applied: Gauge,
    persisted: Gauge,
    last_index: Gauge,
    stalled: Gauge,
    safe_mode: Gauge,
    dir_capacity: Gauge,
    dir_free: Gauge,
}

/// Of the replicated state, and of who uses it.
#[derive(Debug, Default)]
struct ContentGauges {
    files: Gauge,
    directories: Gauge,
    bytes: Gauge,
    blocks: Gauge,
    sessions: Gauge,
    datanodes: Family<State, Gauge>,
}

/// What only the leader knows.
#[derive(Debug, Default)]
struct LeaderGauges {
    scanned: Gauge,
    under_replicated: Gauge,
    corrupt: Gauge,
    missing: Gauge,
    margin: Family<Kind, Gauge>,
    unreconciled: Gauge,
    mass_failure: Gauge,
    pending_copies: Gauge,
    scan_age: Gauge<f64, std::sync::atomic::AtomicU64>,
    tasks: Family<Kind, Gauge>,
    yielding: Gauge,
}

impl ObservedGauges {
    pub(super) fn register(&self, to: &mut Registry) {
        self.journals.register(to);
        self.snapshots.register(to);
        self.stripes.register(to);
        to.register("term", "The Raft term", self.member.term.clone());
        to.register("leads", "1 if this member is the leader and serves requests", self.member.leads.clone());
        to.register("commit_index", "The last log index known to be committed", self.member.commit.clone());
        to.register("applied_index", "The last log index applied to the state", self.member.applied.clone());
        to.register(
            "persisted_index",
            "The last log index in the state that is flushed to disk",
            self.member.persisted.clone(),
        );
        to.register("last_index", "The last log index", self.member.last_index.clone());
        to.register("stalled", "1 if a write to the disk is stalled", self.member.stalled.clone());
        to.register("safe_mode", "1 if the cluster is in safe mode", self.member.safe_mode.clone());
        let help = "Size of the file system that holds the log and the state";
        to.register("dir_capacity_bytes", help, self.member.dir_capacity.clone());
        to.register(
            "dir_free_bytes",
            "Free bytes of the file system that holds the log and the state",
            self.member.dir_free.clone(),
        );
        to.register("files", "Files in the namespace", self.contents.files.clone());
        to.register("directories", "Directories in the namespace", self.contents.directories.clone());
        to.register("file_bytes", "Total size of all files", self.contents.bytes.clone());
        to.register("blocks", "Blocks of all files", self.contents.blocks.clone());
        to.register("sessions", "Client sessions", self.contents.sessions.clone());
        let help = "Mounts and NBD disks that report written data which the cluster refuses for now";
        to.register("clients_with_kept_writes", help, self.clients_with_kept_writes.clone());
        to.register("datanodes", "Datanodes, as this member sees them", self.contents.datanodes.clone());
        to.register("scanned_blocks", "Blocks examined by the last full scan (leader)", self.leader.scanned.clone());
        let help = "Under-replicated blocks (leader)";
        to.register("under_replicated_blocks", help, self.leader.under_replicated.clone());
        to.register("corrupt_replicas", "Replicas known to be damaged (leader)", self.leader.corrupt.clone());
        to.register("missing_blocks", "Blocks without any good replica (leader)", self.leader.missing.clone());
        let help = "The further hosts, or racks, whose loss all data survives (leader)";
        to.register("margin", help, self.leader.margin.clone());
        let help = "Running volumes that are still being compared with a restored state (leader)";
        to.register("unreconciled_volumes", help, self.leader.unreconciled.clone());
        let help = "Silent datanodes because of which repair copies only last replicas (leader)";
        to.register("mass_failure_datanodes", help, self.leader.mass_failure.clone());
        to.register("pending_copies", "Planned or running replica copies (leader)", self.leader.pending_copies.clone());
        to.register(
            "scan_age_seconds",
            "Time since the end of the last full scan (leader)",
            self.leader.scan_age.clone(),
        );
        to.register("tasks", "Queued or running datanode tasks (leader)", self.leader.tasks.clone());
        let help = "Datanodes on which a balance is throttled in favor of clients (leader)";
        to.register("yielding_datanodes", help, self.leader.yielding.clone());
    }

    pub(crate) fn set(&self, status: &v1::StatusReply, persisted: u64, leads: bool, tasks: &[(&'static str, usize)]) {
        let gauge = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        self.member.term.set(gauge(status.term));
        self.member.leads.set(i64::from(leads));
        self.member.commit.set(gauge(status.commit));
        self.member.applied.set(gauge(status.applied));
        self.member.persisted.set(gauge(persisted));
        self.member.last_index.set(gauge(status.last_index));
        self.member.stalled.set(i64::from(status.stalled));
        self.member.safe_mode.set(i64::from(status.safe_mode.is_some()));
        self.contents.files.set(gauge(status.files));
        self.contents.directories.set(gauge(status.directories));
        self.contents.bytes.set(gauge(status.bytes));
        self.contents.blocks.set(gauge(status.blocks));
        self.contents.sessions.set(gauge(status.sessions));
        for (state, number) in
            [("alive", status.datanodes_alive), ("suspect", status.datanodes_suspect), ("dead", status.datanodes_dead)]
        {
            self.contents.datanodes.get_or_create(&State { state }).set(i64::from(number));
        }
        // What only a leader knows is not told by one that has ceased to lead.
        let redundancy = status.redundancy.clone().unwrap_or_default();
        self.stripes.set(&redundancy.stripes.unwrap_or_default());
        self.leader.scanned.set(gauge(redundancy.scanned_blocks));
        self.leader.under_replicated.set(gauge(redundancy.under_replicated));
        self.leader.corrupt.set(gauge(redundancy.corrupt_replicas));
        self.leader.missing.set(gauge(redundancy.missing));
        self.leader.margin.clear();
        for (kind, margin) in
            redundancy.margin.iter().flat_map(|margin| [("hosts", margin.hosts), ("racks", margin.racks)])
        {
            self.leader.margin.get_or_create(&Kind { kind }).set(margin.into());
        }
        self.leader.unreconciled.set(gauge(redundancy.unreconciled_volumes));
        self.leader.mass_failure.set(redundancy.mass_failure.into());
        self.leader.pending_copies.set(gauge(redundancy.pending_copies));
        self.leader.scan_age.set(redundancy.scan_age_ms as f64 / 1000.0);
        for (kind, number) in tasks {
            self.leader.tasks.get_or_create(&Kind { kind }).set(gauge(*number as u64));
        }
    }

    /// The size of the file system of this member's directory, and what is free of it.
    pub(crate) fn set_space(&self, (capacity, free): (u64, u64)) {
        self.member.dir_capacity.set(i64::try_from(capacity).unwrap_or(i64::MAX));
        self.member.dir_free.set(i64::try_from(free).unwrap_or(i64::MAX));
    }

    /// On how many datanodes a balance yields to clients.
    pub(crate) fn set_yielding(&self, datanodes: usize) {
        self.leader.yielding.set(i64::try_from(datanodes).unwrap_or(i64::MAX));
    }
}
