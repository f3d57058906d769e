//! The gateways of a cluster, and the mirrors that copy into it.

use std::collections::BTreeMap;
use std::time::Duration;

use types::Timestamp;

use super::assessment::Assessment;
use crate::admin::network::NetworkReport;
use crate::model::snapshot::{SnapshotDirectory, SnapshotOrigin};

/// The lag that a mirror may have beyond two intervals before it counts as late.
const MIRROR_TOLERANCE: Duration = Duration::from_secs(600);

/// A gateway that has registered with a namenode in the last 15 seconds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GatewayStatus {
    /// The gateway's description of itself: protocol, host and address.
    pub name: String,
    /// The problem that its self-check found, and the remedy.
    pub problem: Option<(String, String)>,
}

/// The state of a mirror, as its target cluster sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorStatus {
    /// The path of the target directory.
    pub path: Vec<u8>,
    /// The source of the newest recovery point; `None` until the first round is complete.
    pub origin: Option<SnapshotOrigin>,
    /// The age of the state in that recovery point.
    pub lag: Option<Duration>,
    /// Whether a round is unfinished.
    pub is_receiving: bool,
}

impl MirrorStatus {
    /// Returns the status of the mirror that copies into `directory`, or `None` if there is none.
    pub(super) fn from_directory(directory: &SnapshotDirectory, now: Timestamp) -> Option<Self> {
        let origin = directory.snapshots.first().and_then(|snapshot| snapshot.origin);
        (origin.is_some() || directory.standby.is_some()).then(|| Self {
            path: directory.path.clone(),
            origin,
            lag: origin.map(|origin| now.since(origin.created)),
            is_receiving: directory.standby.is_some_and(|standby| standby.is_receiving),
        })
    }

    /// Returns the time between rounds, or `None` if the mirror is not known to run periodically.
    pub fn interval(&self) -> Option<Duration> {
        self.origin?.every
    }

    /// Returns whether the lag exceeds two intervals by more than ten minutes.
    pub fn is_late(&self) -> bool {
        self.lag.zip(self.interval()).is_some_and(|(lag, interval)| lag > interval.saturating_mul(2) + MIRROR_TOLERANCE)
    }
}

impl Assessment {
    /// Returns the registered gateways by name, or `None` if no namenode reported them. Only a superuser gets that report.
    pub fn gateways(&self) -> Option<Vec<GatewayStatus>> {
        let problems: BTreeMap<_, _> = self.network.values().flat_map(NetworkReport::gateway_problems).collect();
        let gateways = problems.into_iter().map(|(name, problem)| GatewayStatus {
            name: name.clone(),
            problem: problem.map(|(problem, remedy)| (problem.clone(), remedy.clone())),
        });
        (!self.network.is_empty()).then(|| gateways.collect())
    }

    /// Returns the mirrors into this cluster, or `None` if no leader reported its snapshots.
    pub fn mirrors(&self) -> Option<Vec<MirrorStatus>> {
        let summary = self.snapshots.as_ref()?;
        Some(
            summary
                .directories
                .iter()
                .filter_map(|directory| MirrorStatus::from_directory(directory, summary.now))
                .collect(),
        )
    }
}
