//! Limits repair to last replicas while implausibly many datanodes are silent.
//!
//! Such a failure is usually one of power or of the network. Copying all their data would overload and fill the other datanodes shortly
//! before the silent ones return.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nonpoison::Mutex;
use tracing::{info, warn};
use types::NodeId;

const MIN_DATANODES: usize = 10;
/// A datanode that is silent for longer is not expected back.
const MAX_OUTAGE: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(crate) struct RepairBrake(Mutex<BrakeState>);

#[derive(Debug, Default)]
struct BrakeState {
    /// The datanodes that keep the brake engaged.
    silent: BTreeSet<NodeId>,
    /// Silent datanodes whose repair an operator has approved.
    approved: BTreeSet<NodeId>,
}

impl RepairBrake {
    pub(super) fn clear(&self) {
        *self.0.lock() = BrakeState::default();
    }

    /// Records the rack and the heartbeat age of each datanode in service, and returns whether the brake is engaged.
    pub(super) fn update(&self, nodes: &[(NodeId, String, Option<Duration>)], share_percent: u8) -> bool {
        let mut racks: BTreeMap<&str, usize> = BTreeMap::new();
        let mut silent = BTreeSet::new();
        for (node, rack, heartbeat_age) in nodes {
            *racks.entry(rack).or_default() += 1;
            silent.extend(heartbeat_age.filter(|heartbeat_age| *heartbeat_age < MAX_OUTAGE).map(|_| *node));
        }
        // A single rack usually means that no racks are configured.
        let largest_rack = racks.values().max().filter(|_| racks.len() > 1).unwrap_or(&0);
        let threshold =
            MIN_DATANODES.max(largest_rack + 1).max((nodes.len() * usize::from(share_percent)).div_ceil(100));
        let mut state = self.0.lock();
        state.approved.retain(|node| silent.remove(node));
        let is_engaged = share_percent > 0 && silent.len() >= threshold;
        match (state.silent.is_empty(), is_engaged) {
            (true, true) => warn!(datanodes = silent.len(), "mass failure; repair copies only last replicas"),
            (false, false) => info!("the mass failure has ended; repair resumes"),
            _ => {}
        }
        state.silent = if is_engaged { silent } else { BTreeSet::new() };
        is_engaged
    }

    /// Approves the repair of the datanodes that are silent now.
    pub(crate) fn release(&self) {
        let BrakeState { silent, approved } = &mut *self.0.lock();
        approved.append(silent);
    }

    pub(super) fn silent_datanodes(&self) -> u32 {
        self.0.lock().silent.len() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(nodes: u64, per_rack: u64, silent: u64, minutes: u64) -> Vec<(NodeId, String, Option<Duration>)> {
        let heartbeat_age = Duration::from_secs(60 * minutes);
        (0..nodes)
            .map(|id| (NodeId::new(id), (id / per_rack).to_string(), (id < silent).then_some(heartbeat_age)))
            .collect()
    }

    #[test]
    fn brake_engages_only_above_all_thresholds() {
        for (nodes, per_rack, threshold) in [(40, 4, 10), (100, 20, 21), (1000, 20, 100), (200, 200, 20)] {
            let engages =
                |silent, minutes, share| RepairBrake::default().update(&site(nodes, per_rack, silent, minutes), share);
            assert!(engages(threshold, 59, 10));
            assert!(!engages(threshold - 1, 1, 10));
            assert!(!engages(threshold, 60, 10));
            assert!(!engages(nodes, 1, 0));
        }
    }

    #[test]
    fn approval_covers_only_current_outage() {
        let brake = RepairBrake::default();
        let engages = |silent| brake.update(&site(40, 4, silent, 1), 10);
        assert!(engages(10));
        brake.release();
        assert_eq!([10, 19, 20, 0, 10].map(engages), [false, false, true, false, true]);
    }
}
