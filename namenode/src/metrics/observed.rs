//! Gauges that are refreshed when the metrics are scraped.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::v1;

use super::feeds::FeedGauges;
use super::journals::JournalGauges;
use super::snapshots::SnapshotGauges;
use super::stripes::StripeGauges;
use super::subscriptions::SubscriptionGauges;
use super::{KindLabel, StateLabel};

#[derive(Debug, Default)]
pub(crate) struct ObservedGauges {
    member: MemberGauges,
    contents: ContentGauges,
    leader: LeaderGauges,
    stripes: StripeGauges,
    pub(crate) journals: JournalGauges,
    pub(crate) snapshots: SnapshotGauges,
    pub(crate) feeds: FeedGauges,
    pub(crate) subscriptions: SubscriptionGauges,
    pub(crate) clients_with_kept_writes: Gauge,
    pub(crate) clients_with_lost_writes: Gauge,
    pub(crate) files_with_stuck_locks: Gauge,
    pub(crate) probe_interval: Gauge<f64, std::sync::atomic::AtomicU64>,
}

/// The Raft state and the disk of this member.
#[derive(Debug, Default)]
struct MemberGauges {
    term: Gauge,
    is_leader: Gauge,
    commit: Gauge,
    applied: Gauge,
    persisted: Gauge,
    last_index: Gauge,
    stalled: Gauge,
    state_damaged: Gauge,
    clock_disputed: Gauge,
    time_ahead: Gauge,
    redating: Gauge,
    commit_wait: Gauge<f64, std::sync::atomic::AtomicU64>,
    safe_mode: Gauge,
    dir_capacity: Gauge,
    dir_free: Gauge,
}

/// The totals of the replicated state, and the numbers of sessions and datanodes.
#[derive(Debug, Default)]
struct ContentGauges {
    files: Gauge,
    directories: Gauge,
    bytes: Gauge,
    blocks: Gauge,
    sessions: Gauge,
    datanodes: Family<StateLabel, Gauge>,
}

/// The gauges that only the leader sets.
#[derive(Debug, Default)]
struct LeaderGauges {
    scanned: Gauge,
    under_replicated: Gauge,
    corrupt: Gauge,
    missing: Gauge,
    margin: Family<KindLabel, Gauge>,
    unreconciled: Gauge,
    mass_failure: Gauge,
    pending_copies: Gauge,
    scan_age: Gauge<f64, std::sync::atomic::AtomicU64>,
    tasks: Family<KindLabel, Gauge>,
    throttled: Gauge,
}

impl ObservedGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        self.journals.register(registry);
        self.snapshots.register(registry);
        self.feeds.register(registry);
        self.subscriptions.register(registry);
        self.stripes.register(registry);
        registry.register("term", "The Raft term", self.member.term.clone());
        registry.register("leads", "1 if this member is the leader and serves requests", self.member.is_leader.clone());
        registry.register("commit_index", "The last log index known to be committed", self.member.commit.clone());
        registry.register("applied_index", "The last log index applied to the state", self.member.applied.clone());
        registry.register(
            "persisted_index",
            "The last log index in the state that is flushed to disk",
            self.member.persisted.clone(),
        );
        registry.register("last_index", "The last log index", self.member.last_index.clone());
        registry.register("stalled", "1 if a write to the disk is stalled", self.member.stalled.clone());
        registry.register(
            "state_damaged",
            "1 if a scan has found damage in the state",
            self.member.state_damaged.clone(),
        );
        let help = "1 if half of the nodes or more differ from this member's clock by more than a minute";
        registry.register("clock_disputed", help, self.member.clock_disputed.clone());
        let help = "Time by which the state is ahead of the confirmed clock; 0 within a minute";
        registry.register("time_ahead_seconds", help, self.member.time_ahead.clone());
        let help = "1 while dates in the future are being corrected, after the time was set back";
        registry.register("redating", help, self.member.redating.clone());
        let help = "Time for which log entries have waited without any being committed (leader)";
        registry.register("commit_wait_seconds", help, self.member.commit_wait.clone());
        registry.register("safe_mode", "1 if the cluster is in safe mode", self.member.safe_mode.clone());
        let help = "Size of the file system that holds the log and the state";
        registry.register("dir_capacity_bytes", help, self.member.dir_capacity.clone());
        registry.register(
            "dir_free_bytes",
            "Free bytes of the file system that holds the log and the state",
            self.member.dir_free.clone(),
        );
        registry.register("files", "Files in the namespace", self.contents.files.clone());
        registry.register("directories", "Directories in the namespace", self.contents.directories.clone());
        registry.register("file_bytes", "Total size of all files", self.contents.bytes.clone());
        registry.register("blocks", "Blocks of all files", self.contents.blocks.clone());
        registry.register("sessions", "Client sessions", self.contents.sessions.clone());
        let help = "Mounts and NBD disks that report written data which the cluster refuses for now";
        registry.register("clients_with_kept_writes", help, self.clients_with_kept_writes.clone());
        let help = "Mounts and NBD disks with lost writes that no operator has acknowledged";
        registry.register("clients_with_lost_writes", help, self.clients_with_lost_writes.clone());
        let help = "Files whose lock delegation is not returned after a recall (leader)";
        registry.register("files_with_stuck_locks", help, self.files_with_stuck_locks.clone());
        let help = "Time that mounts are asked to leave between two probes (leader)";
        registry.register("probe_interval_seconds", help, self.probe_interval.clone());
        registry.register("datanodes", "Datanodes, as this member sees them", self.contents.datanodes.clone());
        registry.register(
            "scanned_blocks",
            "Blocks examined by the last full scan (leader)",
            self.leader.scanned.clone(),
        );
        let help = "Under-replicated blocks (leader)";
        registry.register("under_replicated_blocks", help, self.leader.under_replicated.clone());
        registry.register("corrupt_replicas", "Replicas known to be damaged (leader)", self.leader.corrupt.clone());
        registry.register("missing_blocks", "Blocks without any good replica (leader)", self.leader.missing.clone());
        let help = "The further hosts, or racks, whose loss all data survives (leader)";
        registry.register("margin", help, self.leader.margin.clone());
        let help = "Running volumes that are still being compared with a restored state (leader)";
        registry.register("unreconciled_volumes", help, self.leader.unreconciled.clone());
        let help = "Silent datanodes because of which repair copies only last replicas (leader)";
        registry.register("mass_failure_datanodes", help, self.leader.mass_failure.clone());
        registry.register(
            "pending_copies",
            "Planned or running replica copies (leader)",
            self.leader.pending_copies.clone(),
        );
        registry.register(
            "scan_age_seconds",
            "Time since the end of the last full scan (leader)",
            self.leader.scan_age.clone(),
        );
        registry.register("tasks", "Queued or running datanode tasks (leader)", self.leader.tasks.clone());
        let help = "Datanodes on which a balance is throttled in favor of clients (leader)";
        registry.register("yielding_datanodes", help, self.leader.throttled.clone());
    }

    pub(crate) fn set(
        &self,
        status: &v1::StatusReply,
        persisted: u64,
        is_leader: bool,
        tasks: &[(&'static str, usize)],
    ) {
        let gauge = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        self.member.term.set(gauge(status.term));
        self.member.is_leader.set(i64::from(is_leader));
        self.member.commit.set(gauge(status.commit));
        self.member.applied.set(gauge(status.applied));
        self.member.persisted.set(gauge(persisted));
        self.member.last_index.set(gauge(status.last_index));
        self.member.stalled.set(i64::from(status.stalled));
        self.member.state_damaged.set(i64::from(!status.state_damage.is_empty()));
        self.member.clock_disputed.set(i64::from(status.has_disputed_clock));
        self.member.time_ahead.set(gauge(status.time_ahead_seconds));
        self.member.redating.set(status.is_redating.into());
        self.member.commit_wait.set(status.commit_wait_ms as f64 / 1000.0);
        self.member.safe_mode.set(i64::from(status.safe_mode.is_some()));
        self.contents.files.set(gauge(status.files));
        self.contents.directories.set(gauge(status.directories));
        self.contents.bytes.set(gauge(status.bytes));
        self.contents.blocks.set(gauge(status.blocks));
        self.contents.sessions.set(gauge(status.sessions));
        for (state, value) in
            [("alive", status.datanodes_alive), ("suspect", status.datanodes_suspect), ("dead", status.datanodes_dead)]
        {
            self.contents.datanodes.get_or_create(&StateLabel { state }).set(i64::from(value));
        }
        // A former leader resets these gauges instead of exporting stale values.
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
            self.leader.margin.get_or_create(&KindLabel { kind }).set(margin.into());
        }
        self.leader.unreconciled.set(gauge(redundancy.unreconciled_volumes));
        self.leader.mass_failure.set(redundancy.mass_failure.into());
        self.leader.pending_copies.set(gauge(redundancy.pending_copies));
        self.leader.scan_age.set(redundancy.scan_age_ms as f64 / 1000.0);
        for (kind, value) in tasks {
            self.leader.tasks.get_or_create(&KindLabel { kind }).set(gauge(*value as u64));
        }
    }

    /// Sets the capacity and the free bytes of the file system that holds this member's directory.
    pub(crate) fn set_space(&self, (capacity, free): (u64, u64)) {
        self.member.dir_capacity.set(i64::try_from(capacity).unwrap_or(i64::MAX));
        self.member.dir_free.set(i64::try_from(free).unwrap_or(i64::MAX));
    }

    /// Sets the number of datanodes on which a balance is throttled.
    pub(crate) fn set_throttled(&self, datanodes: usize) {
        self.leader.throttled.set(i64::try_from(datanodes).unwrap_or(i64::MAX));
    }
}
