//! Restores the redundancy of blocks and stripes, counts the degraded ones, and detects when a datanode is drained.
//!
//! Work comes from three sources:
//!
//! 1. Events name single blocks: a replica is damaged, or a copy has ended.
//! 2. The survey reads the blocks of dead, failed, hung, draining and returned volumes from the replica index. A loss starts it at once.
//! 3. The audit reads all blocks, and finds the rest. While the index is incomplete, it also takes the place of the survey.

mod backlog;
mod conditions;
mod copies;
mod last_resort;
mod planner;
mod scan;
mod schedule;
mod stripes;
mod verification;

use std::collections::BTreeSet;
use std::time::Instant;

use namespace::command::{Command, SetService};
use namespace::replica_index::BlockCursor;
use namespace::row::ServiceState;
use namespace::view::{View, ViewError};
use tracing::{debug, info};
use types::{NodeId, StorageId};

use super::{BackgroundTask, IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::stripe_status::StripeCounts;
use conditions::{ConditionMonitor, ScanConditions};
pub(super) use copies::{CopyOrder, order_copy};
use planner::{RepairPlanner, RepairRound};
use scan::{Scan, ScanKind};
use schedule::ScanSchedule;

/// The background task that repairs blocks and stripes.
pub(super) struct Repair {
    started: Instant,
    planner: RepairPlanner,
    poll: IntervalTimer,
    monitor: ConditionMonitor,
    conditions: ScanConditions,
    audit: ScanSchedule,
    survey: ScanSchedule,
    /// The volumes to survey. A volume that is no longer affected stays until a survey finds all its data settled.
    surveyed: BTreeSet<StorageId>,
    /// The volumes whose blocks the last complete survey has counted as affected.
    counted: BTreeSet<StorageId>,
    /// The most recently lost volumes. Only their blocks can have newly dropped to a single replica.
    newly_lost: BTreeSet<StorageId>,
}

impl LeaderTask for Repair {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Repair)
    }

    /// Returns `true`, because blocks are still counted while repair is suspended.
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let is_suspended = ctx.is_suspended(self.kind());
        if is_suspended {
            ctx.status.orders.withdraw_copies();
        }
        let now = Instant::now();
        let is_survey_due = self.conditions.cluster.has_index && self.survey.is_due(now);
        if self.poll.is_due(POLL_INTERVAL) || self.audit.is_due(now) || is_survey_due {
            events.under_replicated.extend(self.planner.expire(ctx));
            self.update_conditions(ctx)?;
            self.begin_scans(ctx)?;
        }
        let is_braked = self.conditions.volumes.is_braked;
        let mut round = RepairRound {
            ctx,
            facts: ctx.stripe_facts(),
            is_suspended,
            is_braked,
            keeps_lost: self.conditions.cluster.is_large && self.planner.is_replacing(),
            commands: Vec::new(),
            planned: BTreeSet::new(),
        };
        self.planner.plan_events(&mut round, events)?;
        // The state is released before the proposals, which may wait for the installation of a snapshot.
        let has_backlog = self.plan(&mut round, &ctx.store.state().snapshot_for_scan())?;
        let pending = self.pending(ctx);
        // A suspended repair plans nothing, so the last scan shows what is left.
        let waiting = if is_suspended { ctx.status.redundancy.under_replicated() } else { 0 };
        ctx.status.counters.set_remaining(BackgroundTask::Repair, pending.max(waiting));
        if pending == 0 {
            self.survey.end_copies();
        }
        if let Some(scan) = self.survey.running.take_if(|scan| scan.is_finished()) {
            self.end_survey(ctx, scan);
        }
        if let Some(scan) = self.audit.running.take_if(|scan| scan.is_finished()) {
            self.end_audit(ctx, scan);
        }
        for outcome in ctx.propose(round.commands) {
            match outcome {
                Ok(_) => ctx.status.counters.record_done(BackgroundTask::Repair, 1),
                Err(error) => debug!(%error, "repair command refused"),
            }
        }
        Ok(NextStep::now_if(has_backlog || self.survey.running.is_some() || self.audit.running.is_some()))
    }
}

impl Repair {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            started: now,
            planner: RepairPlanner::default(),
            poll: IntervalTimer(now),
            monitor: ConditionMonitor::default(),
            conditions: ScanConditions::default(),
            audit: ScanSchedule::new(now),
            survey: ScanSchedule::new(now),
            surveyed: BTreeSet::new(),
            counted: BTreeSet::new(),
            newly_lost: BTreeSet::new(),
        }
    }

    fn pending(&self, ctx: &LeaderContext) -> usize {
        ctx.status.orders.copies() + self.planner.backlog.len()
    }

    /// Serves the backlog and continues the scans. Returns whether more of the backlog can be ordered at once.
    fn plan(&mut self, round: &mut RepairRound<'_>, state: &dyn View) -> Result<bool, ViewError> {
        let has_backlog = self.planner.serve_backlog(round, state)?;
        for scan in [&mut self.survey.running, &mut self.audit.running].into_iter().flatten() {
            scan.advance(round, &mut self.planner, state, &self.surveyed)?;
            // The audit waits for a long survey.
            if !scan.is_finished() {
                break;
            }
        }
        Ok(has_backlog)
    }

    fn update_conditions(&mut self, ctx: &LeaderContext) -> Result<(), ViewError> {
        let leaving = end_maintenance(ctx);
        let current = self.monitor.poll(ctx, &ctx.store.state().snapshot(), leaving)?;
        let old = std::mem::replace(&mut self.conditions, current);
        let new = &self.conditions;
        if new.outages != old.outages {
            self.planner.last_resort.clear();
        }
        if !new.volumes.lost.is_subset(&old.volumes.lost) {
            self.newly_lost = &new.volumes.lost - &old.volumes.lost;
            self.survey.running = None;
        }
        self.surveyed.extend(&new.volumes.affected);
        let needs_both = self.planner.backlog.take_refill() || new.cluster != old.cluster;
        self.survey.is_requested |= needs_both || new.volumes != old.volumes;
        self.audit.is_requested |= needs_both || (!new.cluster.is_large && *new != old);
        self.report_counting(ctx);
        Ok(())
    }

    fn report_counting(&self, ctx: &LeaderContext) {
        let ScanConditions { cluster, volumes, .. } = &self.conditions;
        ctx.status.redundancy.set_counting(cluster.is_large && !volumes.affected.is_subset(&self.counted));
    }

    fn begin_scans(&mut self, ctx: &LeaderContext) -> Result<(), ViewError> {
        let now = Instant::now();
        if self.conditions.cluster.has_index && self.survey.is_due(now) {
            // The counts must not lag behind the end of a drain.
            self.audit.is_requested |= !self.conditions.cluster.is_large && !self.surveyed.is_empty();
            let groups = [&self.newly_lost, &self.conditions.volumes.lost, &self.conditions.volumes.affected];
            let mut volumes: Vec<_> = self.surveyed.iter().copied().collect();
            volumes.sort_by_cached_key(|storage| groups.map(|group| !group.contains(storage)));
            let cursor = BlockCursor::on_volumes(&*ctx.store, volumes)?;
            self.survey.begin(Scan::new(ScanKind::Survey, cursor, self.conditions.clone()));
        }
        // After a start, datanodes are suspect until their first heartbeat. A long audit would keep that in its counts.
        let awaits_heartbeats =
            now - self.started < ctx.settings.datanodes.suspect_after && !self.conditions.outages.nodes.is_empty();
        if self.audit.is_due(now) && self.conditions.cluster.is_large && awaits_heartbeats {
            self.audit = ScanSchedule::new(now + POLL_INTERVAL);
        }
        if self.audit.is_due(now) {
            self.monitor.refresh();
            self.planner.last_resort.begin_scan(ctx.settings.repair.scan_interval);
            self.audit.begin(Scan::new(ScanKind::Audit, BlockCursor::all(), self.conditions.clone()));
        }
        Ok(())
    }

    fn end_survey(&mut self, ctx: &LeaderContext, scan: Scan) {
        let Scan {
            conditions: ScanConditions { cluster, volumes, .. },
            work_time,
            blocks,
            stripes,
            nodes,
            unsettled,
            ..
        } = scan;
        if cluster.is_large {
            ctx.status.stripes.set_survey(stripes);
            ctx.status.redundancy.set_survey(blocks, self.pending(ctx));
        }
        mark_decommissioned(ctx, ctx.status.redundancy.set_drains(nodes, &volumes.leaving, &volumes.draining));
        // After a change during the survey, the next one reads the same volumes again.
        if !self.survey.is_requested {
            self.surveyed = &volumes.affected | &unsettled;
        }
        self.counted = volumes.affected;
        self.report_counting(ctx);
        self.survey.end_survey(Instant::now(), work_time, ctx.settings.repair.scan_interval, self.pending(ctx) > 0);
    }

    fn end_audit(&mut self, ctx: &LeaderContext, scan: Scan) {
        self.audit.is_requested |= scan.is_provisional;
        let Scan { conditions: ScanConditions { cluster, volumes, .. }, work_time, blocks, stripes, nodes, .. } = scan;
        debug!(?blocks, took = ?work_time, "block scan finished");
        if !cluster.is_large {
            ctx.status.stripes.set_survey(StripeCounts::default());
        }
        ctx.status.stripes.set_counts(stripes, ctx.datanodes.health_facts().classes.clone());
        ctx.status.redundancy.set_audit(blocks, nodes.tallies.clone(), !cluster.is_large, self.pending(ctx));
        ctx.status.grace.set_scanned(cluster.reclaimed);
        if !self.conditions.cluster.has_index {
            mark_decommissioned(ctx, ctx.status.redundancy.set_drains(nodes, &volumes.leaving, &volumes.draining));
        }
        self.audit.end_audit(Instant::now(), work_time, ctx.settings.repair.scan_interval);
    }
}

/// Returns datanodes to service when their maintenance has expired. The result is the set of decommissioning datanodes.
fn end_maintenance(ctx: &LeaderContext) -> BTreeSet<NodeId> {
    let (leaving, expired) = ctx.datanodes.services();
    let end = |(node, service)| {
        info!(%node, "datanode maintenance ended");
        Command::SetService(SetService { node, service: ServiceState::InService, only_if: Some(service), by: None })
    };
    for outcome in ctx.propose(expired.into_iter().map(end).collect()) {
        if let Err(error) = outcome {
            debug!(%error, "cannot end datanode maintenance");
        }
    }
    leaving
}

/// Records that datanodes are drained.
fn mark_decommissioned(ctx: &LeaderContext, nodes: Vec<NodeId>) {
    let leave = |node| {
        info!(%node, "datanode drained");
        let only_if = Some(ServiceState::Decommissioning);
        Command::SetService(SetService { node, service: ServiceState::Decommissioned, only_if, by: None })
    };
    for outcome in ctx.propose(nodes.into_iter().map(leave).collect()) {
        if let Err(error) = outcome {
            debug!(%error, "cannot mark the datanode as decommissioned");
        }
    }
}
