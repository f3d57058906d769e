//! The state that the background tasks share with the RPC services. It is empty except on the leader.

use std::sync::Arc;
use std::time::Instant;

use namespace::margin;
use namespace::stripes::{RetirementLimits, StripeFacts};
use nonpoison::Mutex;
use proto::v1;
use types::{ClusterLevel, InodeId};

use super::brake::RepairBrake;
use super::candidates::CandidateQueues;
use super::conversions::ConversionQueue;
use super::counters::TaskCounters;
use super::evidence::RecentEvidence;
use super::grace::GracePeriod;
use super::inventories::Inventories;
use super::lock_recalls::LockRecalls;
use super::open_suspects::OpenSuspects;
use super::orders::DatanodeOrders;
use super::recalls::Recalls;
use super::redundancy::RedundancyStatus;
use super::restore_status::RestoreStatus;
use super::rewrites::RewriteQueue;
use super::stripe_status::StripeStatus;
use super::successions::Successions;
use super::unanswered_recalls::UnansweredRecalls;
use crate::clients::watches::Watches;
use crate::datanodes::DatanodeRegistry;
use crate::leader::job_progress::RunningJobs;
use crate::settings::NamenodeSettings;

#[derive(Debug, Default)]
pub(crate) struct LeaderStatus {
    pub(crate) orders: DatanodeOrders,
    pub(super) evidence: RecentEvidence,
    pub(super) open_suspects: OpenSuspects,
    pub(crate) brake: RepairBrake,
    pub(super) candidates: CandidateQueues,
    pub(crate) inventories: Inventories,
    pub(crate) redundancy: RedundancyStatus,
    pub(crate) stripes: StripeStatus,
    pub(super) successions: Successions,
    pub(crate) jobs: RunningJobs,
    pub(crate) counters: TaskCounters,
    pub(crate) stalled: StalledRecoveries,
    pub(crate) grace: GracePeriod,
    /// Held while the replicas that wait for deletion are counted.
    pub(crate) removal_count: Arc<tokio::sync::Mutex<()>>,
    pub(crate) recalls: Recalls,
    pub(crate) lock_recalls: LockRecalls,
    pub(crate) unanswered_recalls: UnansweredRecalls,
    pub(crate) restore: RestoreStatus,
    pub(crate) rewrites: RewriteQueue,
    pub(crate) conversions: ConversionQueue,
}

impl LeaderStatus {
    pub(crate) fn new(watches: Arc<Watches>) -> Self {
        Self { recalls: Recalls::new(watches), ..Self::default() }
    }

    /// Returns the counts of the last complete scans of this term.
    pub(crate) fn redundancy(&self) -> Option<v1::Redundancy> {
        let counts = self.redundancy.to_wire()?;
        let unreconciled_volumes = self.restore.pending() as u64;
        let margin = counts.margin.filter(|_| unreconciled_volumes == 0);
        Some(v1::Redundancy {
            stripes: Some(self.stripes.summary()),
            margin,
            unreconciled_volumes,
            mass_failure: self.brake.silent_datanodes(),
            ..counts
        })
    }

    /// Returns the facts from which the work for stripes is planned.
    pub(crate) fn stripe_facts(
        &self,
        datanodes: &DatanodeRegistry,
        settings: &NamenodeSettings,
        level: ClusterLevel,
    ) -> StripeFacts {
        let coding = &settings.coding;
        let topology = datanodes.topology();
        StripeFacts {
            facts: topology.repair.clone(),
            delayed: topology.delayed.clone(),
            limits: RetirementLimits {
                dead_share: coding.stripe_dead_share,
                dead_age: coding.stripe_dead_age,
                reclaimed: self.grace.reclaimed(),
                released: self.grace.released(),
            },
            distrusted: self.stripes.distrusted(),
            describes: level >= margin::SINCE,
        }
    }

    /// Starts a term in which no replica is deleted before `holdoff_end`.
    pub(super) fn begin(&self, holdoff_end: Instant) {
        self.clear();
        self.grace.begin(holdoff_end);
        self.counters.begin();
        self.candidates.open();
    }

    /// Discards the state of the previous term.
    pub(super) fn clear(&self) {
        self.orders.clear();
        self.evidence.clear();
        self.open_suspects.clear();
        self.brake.clear();
        self.candidates.close();
        self.inventories.clear();
        self.redundancy.clear();
        self.stripes.clear();
        self.successions.clear();
        self.jobs.clear();
        self.counters.clear();
        self.stalled.clear();
        self.recalls.clear();
        self.lock_recalls.clear();
        self.unanswered_recalls.clear();
        self.restore.clear();
        self.rewrites.clear();
        self.conversions.clear();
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
        *self.0.lock() = files;
    }

    pub(crate) fn read(&self) -> Vec<(InodeId, v1::StuckFile)> {
        self.0.lock().clone()
    }
}
