//! Collects the reports of the volumes, also of those that hang.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use types::StorageId;

use crate::node::NodeContext;
use crate::store::{Volume, VolumeReport};

/// The probe duration after which a volume counts as stalled. The next successful probe clears the state.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// The time without a successful probe after which a volume fails, so that its replicas are re-replicated.
const FAILED_AFTER: Duration = Duration::from_secs(180);

#[derive(Debug, Default)]
pub(crate) struct VolumeMonitor {
    last_reports: BTreeMap<StorageId, (Instant, VolumeReport)>,
}

impl VolumeMonitor {
    pub(crate) async fn reports(&mut self, node: &NodeContext) -> Vec<VolumeReport> {
        let mut reports = Vec::new();
        for volume in node.volumes.values() {
            reports.push(self.report(volume).await);
        }
        reports
    }

    /// Probes one volume. The probe uses the disk queue, so it also detects a disk whose threads are all blocked.
    async fn report(&mut self, volume: &Arc<Volume>) -> VolumeReport {
        if volume.has_failed() {
            return volume.report_failed();
        }
        volume.start_write_check();
        let probed = Arc::clone(volume);
        match timeout(STALLED_AFTER, volume.disk.run(move || probed.probe())).await {
            Ok(Ok(report)) => {
                self.last_reports.insert(volume.storage, (Instant::now(), report.clone()));
                report
            }
            Ok(Err(_)) => volume.report_failed(),
            Err(_) => match self.last_reports.get(&volume.storage) {
                Some((reported_at, report)) if reported_at.elapsed() < FAILED_AFTER => {
                    VolumeReport { stalled: true, ..report.clone() }
                }
                _ => {
                    volume.fail("it does not respond");
                    volume.report_failed()
                }
            },
        }
    }
}
