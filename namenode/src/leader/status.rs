//! What the leader's tasks know, for the services that report it. Empty on every other member.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use proto::v1;
use types::InodeId;

use super::counters::TaskCounters;
use super::grace::Grace;
use super::inventories::Inventories;
use super::orders::DatanodeOrders;
use super::recalls::Recalls;
use super::redundancy::Redundancy;
use crate::clients::watches::Watches;
use crate::leader::job_progress::RunningJobs;

#[derive(Debug, Default)]
pub(crate) struct LeaderStatus {
    pub(crate) orders: DatanodeOrders,
    pub(crate) inventories: Inventories,
    pub(crate) redundancy: Redundancy,
    pub(crate) jobs: RunningJobs,
    pub(crate) counters: TaskCounters,
    pub(crate) stalled: StalledRecoveries,
    pub(crate) grace: Grace,
    pub(crate) recalls: Recalls,
}

impl LeaderStatus {
    pub(crate) fn new(watches: Arc<Watches>) -> Self {
        Self { recalls: Recalls::new(watches), ..Self::default() }
    }

    /// A term begins, in which no replica is deleted before `deletions`.
    pub(super) fn begin(&self, deletions: Instant) {
        self.clear();
        self.grace.begin(deletions);
        self.counters.begin();
    }

    /// This member does not lead.
    pub(super) fn clear(&self) {
        self.orders.clear();
        self.inventories.clear();
        self.redundancy.clear();
        self.jobs.clear();
        self.counters.clear();
        self.stalled.clear();
        self.recalls.clear();
    }
}

/// Files whose recovery takes too long.
#[derive(Debug, Default)]
pub(crate) struct StalledRecoveries(Mutex<Vec<(InodeId, v1::StuckFile)>>);

impl StalledRecoveries {
    pub(in crate::leader) fn clear(&self) {
        self.set(Vec::new());
    }

    pub(super) fn set(&self, files: Vec<(InodeId, v1::StuckFile)>) {
        *self.0.lock().expect("no holder of this lock panics") = files;
    }

    pub(crate) fn read(&self) -> Vec<(InodeId, v1::StuckFile)> {
        self.0.lock().expect("no holder of this lock panics").clone()
    }
}
