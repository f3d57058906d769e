//! The metrics of a datanode. Gauges that are not updated on every change are refreshed by [`crate::Probe::observe`].

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::v1;
use telemetry::QueueGauges;
use types::Code;

use crate::store::{Volume, VolumeReport};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResultLabels {
    /// `ok`, or the name of the error's code.
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TaskLabels {
    kind: &'static str,
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct VolumeLabels {
    /// The path of the volume.
    volume: String,
    storage: String,
}

/// The counters and gauges of a datanode.
#[derive(Debug, Default)]
pub(crate) struct DatanodeMetrics {
    pub(crate) connections: Gauge,
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
    pub(crate) copied: Counter,
    pub(crate) encoded: Counter,
    pub(crate) stripe_checked: Counter,
    pub(crate) decoded: Counter,
    pub(crate) decode_mismatches: Counter,
    pub(crate) scrubbed: Counter,
    pub(crate) scrub_damaged: Counter,
    pub(crate) dropped_tasks: Counter,
    pub(crate) dropped_results: Counter,
    pub(crate) cluster_level: Gauge,
    writes: Family<ResultLabels, Counter>,
    reads: Family<ResultLabels, Counter>,
    decodes: Family<ResultLabels, Counter>,
    local_opens: Family<ResultLabels, Counter>,
    heartbeats: Family<ResultLabels, Counter>,
    tasks: Family<TaskLabels, Counter>,
    pub(crate) writers: Gauge,
    pub(crate) waiting_results: Gauge,
    pub(crate) leader_reply_age: Gauge<f64, AtomicU64>,
    capacity: Family<VolumeLabels, Gauge>,
    used: Family<VolumeLabels, Gauge>,
    free: Family<VolumeLabels, Gauge>,
    replicas: Family<VolumeLabels, Gauge>,
    failed: Family<VolumeLabels, Gauge>,
    oldest_unverified: Family<VolumeLabels, Gauge<f64, AtomicU64>>,
}

impl DatanodeMetrics {
    /// Creates the metrics and registers them in `registry`.
    pub(crate) fn new<'a>(registry: &mut Registry, volumes: impl Iterator<Item = &'a Arc<Volume>>) -> Self {
        let metrics = Self::default();
        let scoped = registry.sub_registry_with_prefix("ashlar_datanode");
        scoped.register("connections", "Open connections of the transfer server", metrics.connections.clone());
        scoped.register("received_bytes", "Bytes of blocks received from writers", metrics.received.clone());
        scoped.register("sent_bytes", "Bytes of blocks sent to readers", metrics.sent.clone());
        scoped.register("copied_bytes", "Bytes of blocks pulled from other datanodes", metrics.copied.clone());
        scoped.register("encoded_bytes", "Bytes of data for which parity was computed", metrics.encoded.clone());
        scoped.register(
            "stripe_checked_bytes",
            "Bytes of data whose parity was checked",
            metrics.stripe_checked.clone(),
        );
        scoped.register("decoded_bytes", "Bytes decoded from stripes and sent to readers", metrics.decoded.clone());
        scoped.register("decodes", "Finished reads from the decoder, by result", metrics.decodes.clone());
        let help = "Decoded pieces that did not match their writer's checksums";
        scoped.register("decode_mismatches", help, metrics.decode_mismatches.clone());
        scoped.register("scrub_bytes", "Bytes read and checked by the scrubber", metrics.scrubbed.clone());
        scoped.register("scrub_damaged", "Damaged replicas found by the scrubber", metrics.scrub_damaged.clone());
        scoped.register(
            "dropped_tasks",
            "Tasks dropped because the queue was full; the leader resends them",
            metrics.dropped_tasks.clone(),
        );
        let help = "Task results dropped because no leader was reachable for too long";
        scoped.register("dropped_results", help, metrics.dropped_results.clone());
        scoped.register("cluster_level", "Cluster level, as reported by the leader", metrics.cluster_level.clone());
        scoped.register("writes", "Finished block writes, by result", metrics.writes.clone());
        scoped.register("reads", "Finished block reads, by result", metrics.reads.clone());
        let help = "Requests of local readers for replica files, by result";
        scoped.register("local_opens", help, metrics.local_opens.clone());
        scoped.register("heartbeats", "Heartbeats and registrations, by result", metrics.heartbeats.clone());
        scoped.register("tasks", "Finished tasks from the leader, by result", metrics.tasks.clone());
        scoped.register("writers", "Blocks being written", metrics.writers.clone());
        scoped.register(
            "waiting_results",
            "Task results not yet reported to a leader",
            metrics.waiting_results.clone(),
        );
        scoped.register(
            "leader_silence_seconds",
            "Time since the last reply of a leader",
            metrics.leader_reply_age.clone(),
        );
        scoped.register("volume_capacity_bytes", "Size of the volume's file system", metrics.capacity.clone());
        scoped.register("volume_used_bytes", "Bytes of replicas on the volume", metrics.used.clone());
        scoped.register(
            "volume_free_bytes",
            "Bytes available for replicas, excluding the reserve",
            metrics.free.clone(),
        );
        scoped.register("volume_replicas", "Replicas on the volume", metrics.replicas.clone());
        scoped.register("volume_failed", "1 if the volume is out of service", metrics.failed.clone());
        let help = "Time since the least recently verified data of the volume was verified";
        scoped.register("volume_oldest_unverified_seconds", help, metrics.oldest_unverified.clone());
        let mut queues = QueueGauges::default();
        for volume in volumes {
            queues.add(format!("disk {}", volume.root.display()), volume.disk.queue());
        }
        scoped.register_collector(Box::new(queues));
        metrics
    }

    /// Sets the gauges of the volume at the path `volume` from its report.
    pub(crate) fn set_volume(&self, volume: String, report: &VolumeReport) {
        let gauge = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let &VolumeReport { storage, capacity, used, free, replicas, failed, ref scrub, .. } = report;
        let labels = VolumeLabels { volume, storage: storage.to_string() };
        self.capacity.get_or_create(&labels).set(gauge(capacity));
        self.used.get_or_create(&labels).set(gauge(used));
        self.free.get_or_create(&labels).set(gauge(free));
        self.replicas.get_or_create(&labels).set(gauge(replicas));
        self.failed.get_or_create(&labels).set(i64::from(failed));
        self.oldest_unverified.get_or_create(&labels).set(scrub.oldest_unverified.as_secs_f64());
    }

    pub(crate) fn count_write(&self, error_code: Option<Code>) {
        self.writes.get_or_create(&result_labels(error_code)).inc();
    }

    pub(crate) fn count_read(&self, error_code: Option<Code>) {
        self.reads.get_or_create(&result_labels(error_code)).inc();
    }

    pub(crate) fn count_decoded_read(&self, error_code: Option<Code>) {
        self.decodes.get_or_create(&result_labels(error_code)).inc();
    }

    pub(crate) fn count_local_open(&self, error_code: Option<Code>) {
        self.local_opens.get_or_create(&result_labels(error_code)).inc();
    }

    /// Counts a heartbeat or a registration. `Code::Io` stands for an unreachable namenode.
    pub(crate) fn count_heartbeat(&self, error_code: Option<Code>) {
        self.heartbeats.get_or_create(&result_labels(error_code)).inc();
    }

    pub(crate) fn count_task(&self, result: &v1::TaskResult) {
        let kind = match result.task.as_ref().and_then(|task| task.kind.as_ref()) {
            Some(v1::task::Kind::Copy(_)) => "copy",
            Some(v1::task::Kind::Gather(_)) => "gather",
            Some(v1::task::Kind::Delete(_)) => "delete",
            Some(v1::task::Kind::Check(_)) => "check",
            Some(v1::task::Kind::Offer(_)) => "offer",
            Some(v1::task::Kind::End(_)) => "end",
            Some(v1::task::Kind::Scrub(_)) => "scrub",
            Some(v1::task::Kind::EncodeStripe(_)) => "encode_stripe",
            Some(v1::task::Kind::CheckStripe(_)) => "check_stripe",
            Some(v1::task::Kind::DescribeStripe(_) | v1::task::Kind::ListDescriptions(_)) => "describe",
            None => return,
        };
        let ResultLabels { result } = result_labels(result.error.as_ref().map(v1::Error::typed_code));
        self.tasks.get_or_create(&TaskLabels { kind, result }).inc();
    }
}

fn result_labels(error_code: Option<Code>) -> ResultLabels {
    ResultLabels { result: error_code.map_or("ok", Code::name) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::sample_report;

    const DOCS: [&str; 4] = [
        include_str!("../../docs/operations/alerts.yml"),
        include_str!("../../docs/operations/grafana.json"),
        include_str!("../../docs/operations/monitoring.md"),
        include_str!("../../docs/operations/runbook.md"),
    ];

    /// Returns the metrics with `prefix` that the documentation mentions and `exported` lacks.
    fn undefined_metrics<'a>(exported: &str, prefix: &str) -> Vec<&'a str> {
        let exported_names = telemetry::names_in(exported, prefix);
        DOCS.iter()
            .flat_map(|text| telemetry::names_in(text, prefix))
            .filter(|name| !exported_names.contains(name))
            .collect()
    }

    #[test]
    fn documented_metrics_exist() {
        let mut registry = Registry::default();
        let metrics = DatanodeMetrics::new(&mut registry, std::iter::empty());
        // A family is exported only once it has a member.
        metrics.count_write(None);
        metrics.count_read(None);
        metrics.count_decoded_read(None);
        metrics.count_local_open(None);
        metrics.count_heartbeat(None);
        let task = Some(v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub::default())) });
        metrics.count_task(&v1::TaskResult { task, ..v1::TaskResult::default() });
        let (volume, report) = sample_report(1, false);
        metrics.set_volume(volume, &report);
        let mut exported = telemetry::text(&registry);
        // The disks register the queue metrics, and the HTTP server registers the health metrics.
        exported += " ashlar_datanode_queue_depth ashlar_datanode_queue_oldest_seconds ashlar_datanode_health";
        exported += " ashlar_datanode_health_reasons";
        assert_eq!(undefined_metrics(&exported, "ashlar_datanode_"), Vec::<&str>::new());
    }

    #[test]
    fn counters_are_exported_with_names_and_labels() {
        let mut registry = Registry::default();
        let metrics = DatanodeMetrics::new(&mut registry, std::iter::empty());
        metrics.scrubbed.inc_by(7);
        metrics.count_write(None);
        metrics.count_read(Some(Code::NoSuchBlock));
        let task = Some(v1::Task { kind: Some(v1::task::Kind::Delete(v1::DeleteReplica::default())) });
        metrics.count_task(&v1::TaskResult { task, ..v1::TaskResult::default() });
        let text = telemetry::text(&registry);
        for line in [
            "ashlar_datanode_scrub_bytes_total 7",
            "ashlar_datanode_writes_total{result=\"ok\"} 1",
            "ashlar_datanode_reads_total{result=\"NoSuchBlock\"} 1",
            "ashlar_datanode_tasks_total{kind=\"delete\",result=\"ok\"} 1",
        ] {
            assert!(text.lines().any(|actual| actual == line), "{line} is missing from {text}");
        }
    }
}
