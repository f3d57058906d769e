//! What the leader's tasks know, for the services that report it. Empty on every other member.

use std::sync::Arc;
use std::time::Instant;

use super::counters::TaskCounters;
use super::grace::Grace;
use super::inventories::Inventories;
use super::orders::DatanodeOrders;
use super::recalls::Recalls;
use super::redundancy::Redundancy;
use super::tasks::jobs::RunningJobs;
use super::tasks::recovery::StalledRecoveries;
use crate::watches::Watches;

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
