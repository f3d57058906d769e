//! The metrics of a namenode. They are created at startup and passed to each component. Gauges that no component
//! updates are refreshed by [`crate::Probe::observe`].

mod feeds;
mod journals;
mod keyring;
mod leader;
mod observed;
mod sign_on;
mod snapshots;
mod stored;
mod stripes;
mod subscriptions;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use consensus::RaftRefusal;
use namespace::audit::{AuditClass, AuditedOperation};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use proto::v1;
use telemetry::{QueueGauge, QueueGauges, RefusalStreak};
use types::Code;

use self::keyring::KeyringMetrics;
use self::leader::LeaderMetrics;
use self::observed::ObservedGauges;
use self::sign_on::SignOnMetrics;
use self::stored::StoredGauges;
use crate::member::progress::LogCounters;
use crate::usage::UsageRecorder;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReplyLabels {
    operation: &'static str,
    /// `ok`, or the name of the refusal's code.
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    state: &'static str,
}

/// The queues between the threads.
#[derive(Debug, Default)]
pub(crate) struct ThreadQueues {
    pub(crate) raft: Arc<QueueGauge>,
    pub(crate) log: Arc<QueueGauge>,
    pub(crate) apply: Arc<QueueGauge>,
    pub(crate) readers: Arc<QueueGauge>,
    pub(crate) duties: Arc<QueueGauge>,
    pub(crate) locks: Arc<QueueGauge>,
}

/// The lines of the audit log that were written, and those that were dropped.
#[derive(Debug, Clone, Default)]
pub(crate) struct AuditCounters {
    pub(crate) lines: Counter,
    pub(crate) lost: Counter,
    /// The requests that were slow, whether or not they were logged.
    pub(crate) slow: Counter,
}

/// All metrics of one namenode.
#[derive(Default)]
pub(crate) struct NamenodeMetrics {
    pub(crate) log: LogCounters,
    pub(crate) queues: ThreadQueues,
    pub(crate) audit: AuditCounters,
    pub(crate) leader_changes: Counter,
    pub(crate) installed_snapshots: Counter,
    pub(crate) losses: LossCounters,
    pub(crate) streams: Gauge,
    pub(crate) direct_queries: Counter,
    requests: RequestMetrics,
    pub(crate) overload: SpentBudgets,
    tasks: OrderCounters,
    pub(crate) leader: LeaderMetrics,
    pub(crate) observed: ObservedGauges,
    pub(crate) sign_on: SignOnMetrics,
    pub(crate) keyring: KeyringMetrics,
    pub(crate) usage: UsageRecorder,
    pub(crate) stored: StoredGauges,
    pub(crate) turns: TurnGauges,
}

/// The state of the fair shares.
#[derive(Default)]
pub(crate) struct TurnGauges {
    pub(crate) is_shared: Gauge,
    pub(crate) waiting_commands: Gauge,
    pub(crate) waiting_queries: Gauge,
}

/// Counts messages, events and proposals that were dropped, ignored or refused.
#[derive(Default)]
pub(crate) struct LossCounters {
    pub(crate) messages: Counter,
    pub(crate) events: Counter,
    pub(crate) unknown_reports: Counter,
    pub(crate) refused_proposals: Counter,
}

/// The refusals that `status` reports if they go on.
#[derive(Default)]
pub(crate) struct SpentBudgets {
    pub(crate) requests: RefusalStreak,
    pub(crate) descriptors: RefusalStreak,
}

struct RequestMetrics {
    replies: Family<ReplyLabels, Counter>,
    refused: Family<KindLabel, Counter>,
    updates: Histogram,
    queries: Histogram,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        let updates = telemetry::latencies();
        let queries = telemetry::latencies();
        Self { replies: Family::default(), refused: Family::default(), updates, queries }
    }
}

/// Counts the orders for datanodes by kind.
#[derive(Default)]
struct OrderCounters {
    sent: Family<KindLabel, Counter>,
    failed: Family<KindLabel, Counter>,
}

impl fmt::Debug for NamenodeMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamenodeMetrics").finish_non_exhaustive()
    }
}

impl NamenodeMetrics {
    /// Creates the metrics and registers them in `registry`.
    pub(crate) fn new(registry: &mut Registry) -> Arc<Self> {
        let metrics = Self::default();
        metrics.register(registry.sub_registry_with_prefix("ashlar_namenode"));
        Arc::new(metrics)
    }

    fn register(&self, registry: &mut Registry) {
        registry.register("operations", "Answered client operations, by result", self.requests.replies.clone());
        registry.register(
            "update_duration_seconds",
            "Time from the arrival of an update to its reply",
            self.requests.updates.clone(),
        );
        registry.register(
            "query_duration_seconds",
            "Time from the arrival of a query to its reply",
            self.requests.queries.clone(),
        );
        registry.register("direct_queries", "Queries answered without passing a queue", self.direct_queries.clone());
        registry.register("streams", "Open client streams", self.streams.clone());
        registry.register("refusals", "Operations that clients must retry, by reason", self.requests.refused.clone());
        registry.register("log_syncs", "Syncs of the Raft log", self.log.syncs.clone());
        registry.register("log_sync_duration_seconds", "Time to write and sync the Raft log", self.log.seconds.clone());
        registry.register("log_entries", "Entries written to the log", self.log.entries.clone());
        registry.register("log_bytes", "Bytes written to the log", self.log.bytes.clone());
        registry.register("commands", "Commands applied to the state", self.log.commands.clone());
        registry.register(
            "leader_changes",
            "Leader changes seen by this member, including losses of the leader",
            self.leader_changes.clone(),
        );
        registry.register(
            "lost_messages",
            "Messages to other members dropped because the queue was full",
            self.losses.messages.clone(),
        );
        registry.register(
            "lost_events",
            "Reports for background tasks dropped because the queue was full",
            self.losses.events.clone(),
        );
        let help = "Datanode reports ignored because their kind requires a newer version";
        registry.register("unknown_reports", help, self.losses.unknown_reports.clone());
        registry.register(
            "refused_duties",
            "Proposals of background tasks that were refused or not answered",
            self.losses.refused_proposals.clone(),
        );
        registry.register("installed_snapshots", "Raft snapshots installed", self.installed_snapshots.clone());
        registry.register("audit_lines", "Lines written to the audit log", self.audit.lines.clone());
        registry.register(
            "audit_lost_lines",
            "Lines that could not be written to the audit log",
            self.audit.lost.clone(),
        );
        registry.register("tasks_handed_out", "Tasks sent to datanodes, including retries", self.tasks.sent.clone());
        registry.register("tasks_failed", "Tasks that failed on datanodes", self.tasks.failed.clone());
        registry.register("slow_requests", "Operations that took longer than slow_request", self.audit.slow.clone());
        registry.register("shared", "1 while several users are active, and take turns", self.turns.is_shared.clone());
        registry.register("waiting_commands", "Commands that wait for a turn", self.turns.waiting_commands.clone());
        registry.register("waiting_queries", "Queries that wait for a turn", self.turns.waiting_queries.clone());
        self.usage.register(registry);
        registry.register_collector(Box::new(self.stored.clone()));
        self.leader.register(registry);
        self.sign_on.register(registry);
        self.keyring.register(registry);
        self.observed.register(registry);
        let mut queues = QueueGauges::default();
        let ThreadQueues { raft, log, apply, readers, duties, locks } = &self.queues;
        for (name, queue) in
            [("raft", raft), ("log", log), ("apply", apply), ("readers", readers), ("duties", duties), ("locks", locks)]
        {
            queues.add(name, queue);
        }
        registry.register_collector(Box::new(queues));
    }

    /// Records the result and the latency of a client operation.
    pub(crate) fn record_reply(&self, operation: &AuditedOperation, error_code: Option<Code>, latency: Duration) {
        let result = error_code.map_or("ok", Code::name);
        self.requests.replies.get_or_create(&ReplyLabels { operation: operation.name, result }).inc();
        match operation.class {
            AuditClass::Read => self.requests.queries.observe(latency.as_secs_f64()),
            AuditClass::Change => self.requests.updates.observe(latency.as_secs_f64()),
            // Blocking lock requests would distort the latencies.
            AuditClass::Internal => {}
        }
    }

    /// Counts operations that Raft refused, and that clients must retry.
    pub(crate) fn record_refusal(&self, refusal: RaftRefusal, operations: usize) {
        let kind = match refusal {
            RaftRefusal::NotLeader => "not_leader",
            RaftRefusal::Busy => "busy",
            RaftRefusal::Unknown => "unknown",
            RaftRefusal::NotFinalized => "not_finalized",
        };
        if refusal == RaftRefusal::Busy {
            self.overload.requests.record(Instant::now());
        }
        self.record_refusal_kind(kind, operations);
    }

    /// Counts a client that is refused for a lack of descriptors.
    pub(crate) fn record_refused_stream(&self) {
        self.overload.descriptors.record(Instant::now());
        self.record_refusal_kind("descriptors", 1);
    }

    pub(crate) fn record_refusal_kind(&self, kind: &'static str, operations: usize) {
        self.requests.refused.get_or_create(&KindLabel { kind }).inc_by(operations as u64);
    }

    pub(crate) fn record_dispatch(&self, tasks: &[v1::Task]) {
        for task in tasks {
            let kind = match &task.kind {
                Some(v1::task::Kind::Copy(_)) => "copy",
                Some(v1::task::Kind::Gather(_)) => "gather",
                Some(v1::task::Kind::Delete(_)) => "delete",
                Some(v1::task::Kind::Check(_)) => "check",
                Some(v1::task::Kind::Offer(_)) => "offer",
                Some(v1::task::Kind::End(_)) => "end",
                Some(v1::task::Kind::Scrub(_)) => "scrub",
                Some(v1::task::Kind::EncodeStripe(_) | v1::task::Kind::CheckStripe(_)) => "encode",
                Some(v1::task::Kind::DescribeStripe(_) | v1::task::Kind::ListDescriptions(_)) => "describe",
                None => continue,
            };
            self.tasks.sent.get_or_create(&KindLabel { kind }).inc();
        }
    }

    pub(crate) fn task_failed(&self, kind: &'static str) {
        self.tasks.failed.get_or_create(&KindLabel { kind }).inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCS: [&str; 4] = [
        include_str!("../../docs/operations/alerts.yml"),
        include_str!("../../docs/operations/grafana.json"),
        include_str!("../../docs/operations/monitoring.md"),
        include_str!("../../docs/operations/runbook.md"),
    ];

    /// Returns the metrics that the documentation names but `exported` lacks.
    fn missing_metrics<'a>(exported: &str, prefix: &str) -> Vec<&'a str> {
        let exported_names = telemetry::names_in(exported, prefix);
        DOCS.iter()
            .flat_map(|text| telemetry::names_in(text, prefix))
            .filter(|name| !exported_names.contains(name))
            .collect()
    }

    #[test]
    fn documented_metrics_exist() {
        let mut registry = Registry::default();
        let metrics = NamenodeMetrics::new(&mut registry);
        // A family is only exported once it has a member.
        metrics.record_reply(&AuditedOperation::change("Mkdir"), None, Duration::ZERO);
        metrics.record_refusal(RaftRefusal::Busy, 1);
        metrics.record_dispatch(&[v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub::default())) }]);
        metrics.task_failed("copy");
        metrics.sign_on.count_sign_in("accepted");
        let providers = vec![v1::ProviderStatus::default()];
        metrics.sign_on.observe(v1::SignOnStatusReply { providers, ..Default::default() }, true);
        metrics.leader.add_round("bulk", Duration::ZERO);
        metrics.leader.add_step("repair", Duration::ZERO);
        metrics.leader.add_scanned("audit", 0);
        metrics.observed.snapshots.add_example();
        metrics.observed.feeds.add_example();
        metrics.observed.subscriptions.add_example();
        let redundancy = Some(v1::Redundancy { margin: Some(v1::Margin::default()), ..Default::default() });
        metrics.observed.set(&v1::StatusReply { redundancy, ..Default::default() }, 0, false, &[("copy", 0)]);
        assert_eq!(missing_metrics(&telemetry::text(&registry), "ashlar_namenode_"), Vec::<&str>::new());
    }

    #[test]
    fn metrics_are_exported_under_their_names() {
        let mut registry = Registry::default();
        let metrics = NamenodeMetrics::new(&mut registry);
        let mkdir = AuditedOperation::change("Mkdir");
        let stat = AuditedOperation::read("Stat");
        metrics.record_reply(&mkdir, None, Duration::from_millis(2));
        metrics.record_reply(&mkdir, Some(Code::Exists), Duration::from_millis(2));
        metrics.record_reply(&stat, Some(Code::Denied), Duration::from_millis(2));
        metrics.record_refusal(RaftRefusal::Busy, 3);
        let status = v1::StatusReply { files: 7, term: 2, stalled: true, datanodes_dead: 1, ..Default::default() };
        let status = v1::StatusReply { safe_mode: Some(v1::SafeMode::default()), ..status };
        metrics.observed.set(&status, 5, true, &[("copy", 4)]);
        let _queue_guard = metrics.queues.apply.enter();
        let text = telemetry::text(&registry);
        for line in [
            "ashlar_namenode_operations_total{operation=\"Mkdir\",result=\"ok\"} 1",
            "ashlar_namenode_operations_total{operation=\"Mkdir\",result=\"Exists\"} 1",
            "ashlar_namenode_operations_total{operation=\"Stat\",result=\"Denied\"} 1",
            "ashlar_namenode_update_duration_seconds_bucket{le=\"0.0025\"} 2",
            "ashlar_namenode_refusals_total{kind=\"busy\"} 3",
            "ashlar_namenode_files 7",
            "ashlar_namenode_leads 1",
            "ashlar_namenode_safe_mode 1",
            "ashlar_namenode_datanodes{state=\"dead\"} 1",
            "ashlar_namenode_tasks{kind=\"copy\"} 4",
            "ashlar_namenode_queue_depth{queue=\"apply\"} 1",
        ] {
            assert!(text.lines().any(|exported_line| exported_line == line), "{line} in {text}");
        }
    }
}
