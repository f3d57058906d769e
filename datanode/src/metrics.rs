//! What a datanode counts. What nobody counts as it changes is brought up to date by [`Probe::observe`].

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::v1;
use telemetry::Queues;
use types::Code;

use crate::store::{Report, Volume};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Outcome {
    /// `ok`, or the name of the error's code.
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Task {
    kind: &'static str,
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Place {
    /// The directory.
    volume: telemetry::LabelText,
    storage: String,
}

/// The numbers.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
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
    writes: Family<Outcome, Counter>,
    reads: Family<Outcome, Counter>,
    decodes: Family<Outcome, Counter>,
    local_opens: Family<Outcome, Counter>,
    heartbeats: Family<Outcome, Counter>,
    tasks: Family<Task, Counter>,
    pub(crate) writers: Gauge,
    pub(crate) waiting_results: Gauge,
    pub(crate) silence: Gauge<f64, AtomicU64>,
    capacity: Family<Place, Gauge>,
    used: Family<Place, Gauge>,
    free: Family<Place, Gauge>,
    replicas: Family<Place, Gauge>,
    failed: Family<Place, Gauge>,
    oldest_unverified: Family<Place, Gauge<f64, AtomicU64>>,
}

impl Metrics {
    /// New numbers, all zero, that `registry` shows.
    pub(crate) fn new<'a>(registry: &mut Registry, volumes: impl Iterator<Item = &'a Arc<Volume>>) -> Self {
        let metrics = Self::default();
        let to = registry.sub_registry_with_prefix("ashlar_datanode");
        to.register("connections", "Open connections of the transfer server", metrics.connections.clone());
        to.register("received_bytes", "Bytes of blocks received from writers", metrics.received.clone());
        to.register("sent_bytes", "Bytes of blocks sent to readers", metrics.sent.clone());
        to.register("copied_bytes", "Bytes of blocks pulled from other datanodes", metrics.copied.clone());
        to.register("encoded_bytes", "Bytes of data for which parity was computed", metrics.encoded.clone());
        to.register("stripe_checked_bytes", "Bytes of data whose parity was checked", metrics.stripe_checked.clone());
        to.register("decoded_bytes", "Bytes decoded from stripes and sent to readers", metrics.decoded.clone());
        to.register("decodes", "Finished reads from the decoder, by result", metrics.decodes.clone());
        let help = "Decoded pieces that did not match their writer's checksums";
        to.register("decode_mismatches", help, metrics.decode_mismatches.clone());
        to.register("scrub_bytes", "Bytes read and checked by the scrubber", metrics.scrubbed.clone());
        to.register("scrub_damaged", "Damaged replicas found by the scrubber", metrics.scrub_damaged.clone());
        to.register(
            "dropped_tasks",
            "Tasks dropped because the queue was full; the leader resends them",
            metrics.dropped_tasks.clone(),
        );
        let help = "Task results dropped because no leader was reachable for too long";
        to.register("dropped_results", help, metrics.dropped_results.clone());
        to.register("cluster_level", "Cluster level, as reported by the leader", metrics.cluster_level.clone());
        to.register("writes", "Finished block writes, by result", metrics.writes.clone());
        to.register("reads", "Finished block reads, by result", metrics.reads.clone());
        let help = "Requests of local readers for replica files, by result";
        to.register("local_opens", help, metrics.local_opens.clone());
        to.register("heartbeats", "Heartbeats and registrations, by result", metrics.heartbeats.clone());
        to.register("tasks", "Finished tasks from the leader, by result", metrics.tasks.clone());
        to.register("writers", "Blocks being written", metrics.writers.clone());
        to.register("waiting_results", "Task results not yet reported to a leader", metrics.waiting_results.clone());
        to.register("leader_silence_seconds", "Time since the last reply of a leader", metrics.silence.clone());
        to.register("volume_capacity_bytes", "Size of the volume's file system", metrics.capacity.clone());
        to.register("volume_used_bytes", "Bytes of replicas on the volume", metrics.used.clone());
        to.register("volume_free_bytes", "Bytes available for replicas, excluding the reserve", metrics.free.clone());
        to.register("volume_replicas", "Replicas on the volume", metrics.replicas.clone());
        to.register("volume_failed", "1 if the volume is out of service", metrics.failed.clone());
        let help = "Time since the least recently verified data of the volume was verified";
        to.register("volume_oldest_unverified_seconds", help, metrics.oldest_unverified.clone());
        let mut queues = Queues::default();
        for volume in volumes {
            queues.add(format!("disk {}", volume.root.display()), volume.disk.queue());
        }
        to.register_collector(Box::new(queues));
        metrics
    }

    pub(crate) fn show(&self, volume: String, report: &Report) {
        let gauge = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let &Report { storage, capacity, used, free, replicas, failed, ref scrub, .. } = report;
        let place = Place { volume: telemetry::LabelText(volume), storage: storage.to_string() };
        self.capacity.get_or_create(&place).set(gauge(capacity));
        self.used.get_or_create(&place).set(gauge(used));
        self.free.get_or_create(&place).set(gauge(free));
        self.replicas.get_or_create(&place).set(gauge(replicas));
        self.failed.get_or_create(&place).set(i64::from(failed));
        self.oldest_unverified.get_or_create(&place).set(scrub.oldest_unverified.as_secs_f64());
    }

    pub(crate) fn wrote(&self, refused: Option<Code>) {
        self.writes.get_or_create(&outcome(refused)).inc();
    }

    pub(crate) fn read(&self, refused: Option<Code>) {
        self.reads.get_or_create(&outcome(refused)).inc();
    }

    pub(crate) fn decoded_read(&self, refused: Option<Code>) {
        self.decodes.get_or_create(&outcome(refused)).inc();
    }

    pub(crate) fn opened_locally(&self, refused: Option<Code>) {
        self.local_opens.get_or_create(&outcome(refused)).inc();
    }

    /// `Io` stands for a namenode that cannot be reached.
    pub(crate) fn heartbeat(&self, refused: Option<Code>) {
        self.heartbeats.get_or_create(&outcome(refused)).inc();
    }

    pub(crate) fn did(&self, result: &v1::TaskResult) {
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
        let Outcome { result } = outcome(result.error.as_ref().map(v1::Error::typed_code));
        self.tasks.get_or_create(&Task { kind, result }).inc();
    }
}

fn outcome(refused: Option<Code>) -> Outcome {
    Outcome { result: refused.map_or("ok", Code::name) }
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

    /// Metrics that the documents name and that nobody tells.
    fn unknown<'a>(told: &str, prefix: &str) -> Vec<&'a str> {
        let known = telemetry::names_in(told, prefix);
        DOCS.iter().flat_map(|text| telemetry::names_in(text, prefix)).filter(|name| !known.contains(name)).collect()
    }

    #[test]
    fn every_metric_that_rules_and_dashboards_name_exists() {
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry, std::iter::empty());
        // A family shows itself with its first member.
        metrics.wrote(None);
        metrics.read(None);
        metrics.decoded_read(None);
        metrics.opened_locally(None);
        metrics.heartbeat(None);
        let task = Some(v1::Task { kind: Some(v1::task::Kind::Scrub(v1::Scrub::default())) });
        metrics.did(&v1::TaskResult { task, ..v1::TaskResult::default() });
        let (volume, report) = sample_report(1, false);
        metrics.show(volume, &report);
        let mut told = telemetry::text(&registry);
        // The queues are those of the disks, and the verdict is that of the HTTP server.
        told += " ashlar_datanode_queue_depth ashlar_datanode_queue_oldest_seconds ashlar_datanode_health";
        told += " ashlar_datanode_health_reasons";
        assert_eq!(unknown(&told, "ashlar_datanode_"), Vec::<&str>::new());
    }

    #[test]
    fn what_was_counted_is_told_under_its_name() {
        let mut registry = Registry::default();
        let metrics = Metrics::new(&mut registry, std::iter::empty());
        metrics.scrubbed.inc_by(7);
        metrics.wrote(None);
        metrics.read(Some(Code::NoSuchBlock));
        let task = Some(v1::Task { kind: Some(v1::task::Kind::Delete(v1::DeleteReplica::default())) });
        metrics.did(&v1::TaskResult { task, ..v1::TaskResult::default() });
        let text = telemetry::text(&registry);
        for line in [
            "ashlar_datanode_scrub_bytes_total 7",
            "ashlar_datanode_writes_total{result=\"ok\"} 1",
            "ashlar_datanode_reads_total{result=\"NoSuchBlock\"} 1",
            "ashlar_datanode_tasks_total{kind=\"delete\",result=\"ok\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }
}
