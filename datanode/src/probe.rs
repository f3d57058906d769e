//! The view of a running datanode for its HTTP server: current metrics and health.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use types::ByteSize;

use crate::node::NodeContext;
use crate::store::VolumeReport;

/// A weak handle to the metrics and the health of a running datanode.
#[derive(Clone)]
pub struct Probe(Weak<NodeContext>);

impl fmt::Debug for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Probe")
    }
}

impl Probe {
    pub(crate) fn new(node: &Arc<NodeContext>) -> Self {
        Self(Arc::downgrade(node))
    }

    /// Refreshes the gauges. Does nothing after the datanode has stopped.
    pub fn observe(&self) {
        let Some(node) = self.0.upgrade() else { return };
        let metrics = &node.metrics;
        metrics.writers.set(i64::from(node.writers()));
        metrics.waiting_results.set(node.waiting_results() as i64);
        metrics.leader_reply_age.set(node.time_since_leader_reply().as_secs_f64());
        for (volume, report) in volume_reports(&node) {
            metrics.set_volume(volume, &report);
        }
    }

    /// Returns whether the datanode can serve requests, and its problems, most severe first.
    pub fn health(&self) -> (bool, Vec<String>) {
        match self.0.upgrade() {
            Some(node) => assess_health(
                node.id().is_some(),
                (node.time_since_leader_reply(), node.call_error()),
                node.refusal(),
                &volume_reports(&node),
            ),
            None => (false, vec!["this process is stopping".to_owned()]),
        }
    }
}

fn volume_reports(node: &NodeContext) -> Vec<(String, VolumeReport)> {
    let name =
        |report: &VolumeReport| node.volumes.get(&report.storage).map(|volume| volume.root.display().to_string());
    node.reports().into_iter().map(|report| (name(&report).unwrap_or_default(), report)).collect()
}

/// Returns whether a datanode in the given state can serve requests, and its problems.
fn assess_health(
    is_registered: bool,
    (leader_reply_age, call_error): (Duration, Option<String>),
    refusal: Option<String>,
    volumes: &[(String, VolumeReport)],
) -> (bool, Vec<String>) {
    let mut reasons = Vec::new();
    let can_serve = volumes.iter().any(|(_, report)| !report.failed);
    if !can_serve {
        reasons.push("no working volume".to_owned());
    }
    let cause = call_error.map_or_else(String::new, |error| format!(": {error}"));
    if let Some(refusal) = refusal {
        reasons.push(format!("the leader refuses this datanode: {refusal}"));
    } else if !is_registered {
        reasons.push(format!("no leader has registered this datanode yet{cause}"));
    } else if leader_reply_age > LEADER_REPLY_TIMEOUT {
        reasons.push(format!("no leader has answered for {} s{cause}", leader_reply_age.as_secs()));
    }
    for (volume, report) in volumes {
        if report.failed {
            reasons.push(format!("volume {volume} has failed"));
        } else if let Some(obstacle) = &report.obstacle {
            reasons.push(format!("volume {volume} stores no new replicas: {obstacle}"));
        } else if report.stalled {
            reasons.push(format!("volume {volume} does not finish writes"));
        } else if report.free < report.capacity / 100 * LOW_PERCENT {
            let free = ByteSize::new(report.free).human();
            reasons.push(format!("volume {volume} has only {free} left"));
        }
    }
    (can_serve, reasons)
}

/// The time without a reply from a leader that counts as a problem.
const LEADER_REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The percentage of free space below which a volume is reported as nearly full.
const LOW_PERCENT: u64 = 5;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::sample_report;

    #[test]
    fn health_lists_leader_and_volume_problems() {
        let recent = Duration::from_secs(1);
        assert_eq!(assess_health(true, (recent, None), None, &[sample_report(500, false)]), (true, vec![]));
        let (can_serve, reasons) = assess_health(
            true,
            (Duration::from_secs(60), None),
            None,
            &[sample_report(5, false), sample_report(500, true)],
        );
        assert!(can_serve, "one volume works");
        assert_eq!(reasons, ["no leader has answered for 60 s", "volume /d has only 5B left", "volume /d has failed"]);
        let health = assess_health(true, (recent, None), Some("a copy".to_owned()), &[sample_report(500, false)]);
        assert_eq!(health, (true, vec!["the leader refuses this datanode: a copy".to_owned()]));
        let (can_serve, reasons) = assess_health(false, (recent, None), None, &[sample_report(500, true)]);
        assert!(!can_serve);
        assert_eq!(reasons[..2], ["no working volume", "no leader has registered this datanode yet"]);
    }
}
