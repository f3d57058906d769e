//! Collects the reports of the volumes, also of those that hang.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use types::StorageId;

use crate::node::NodeContext;
use crate::store::{Volume, VolumeReport};

/// A volume that takes longer to answer is stalled. It recovers with its next answer.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// One that has not answered for this long has failed, so that its replicas are copied from others.
const FAILED_AFTER: Duration = Duration::from_secs(180);

#[derive(Debug, Default)]
pub(crate) struct VolumeMonitor {
    last_answers: BTreeMap<StorageId, (Instant, VolumeReport)>,
}

impl VolumeMonitor {
    pub(crate) async fn reports(&mut self, node: &NodeContext) -> Vec<VolumeReport> {
        let mut reports = Vec::new();
        for volume in node.volumes.values() {
            reports.push(self.report(volume).await);
        }
        reports
    }

    /// The probe waits in the queue of the disk, so it also notices a disk whose threads are all blocked.
    async fn report(&mut self, volume: &Arc<Volume>) -> VolumeReport {
        if volume.has_failed() {
            return volume.report_failed();
        }
        volume.start_write_check();
        let probed = Arc::clone(volume);
        match timeout(STALLED_AFTER, volume.disk.run(move || probed.probe())).await {
            Ok(Ok(report)) => {
                self.last_answers.insert(volume.storage, (Instant::now(), report.clone()));
                report
            }
            Ok(Err(_)) => volume.report_failed(),
            Err(_) => match self.last_answers.get(&volume.storage) {
                Some((at, report)) if at.elapsed() < FAILED_AFTER => VolumeReport { stalled: true, ..report.clone() },
                _ => {
                    volume.fail("it does not respond");
                    volume.report_failed()
                }
            },
        }
    }
}
