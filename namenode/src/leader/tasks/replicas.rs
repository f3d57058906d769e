//! Records the reports of datanodes on copied, deleted and damaged replicas. This task runs in safe mode and cannot be
//! paused.

use std::collections::BTreeMap;
use std::time::Instant;

use namespace::command::{
    AddReplica, Command, DeletedReplica, ForgetReplica, RecordDescription, ReinstateReplica, ReplicasDeleted,
    ReportBadReplica,
};
use namespace::deletion::ReplicaEvidence;
use namespace::row::{BlockLocation, BlockRow, BlockState, ReplicaCondition};
use namespace::view::ViewError;
use namespace::{margin, query, restore};
use tracing::{debug, info, warn};
use types::{Code, ErrorKind, GenStamp, NodeId, StorageId};

use super::{BackgroundTask, LeaderTask, NextStep};
use crate::leader::context::LeaderContext;
use crate::leader::events::GatheredReplica;
use crate::leader::events::MovedReplica;
use crate::leader::events::RoundEvents;
use crate::leader::events::{StepOutcome, StepResult, StripeResult};
use crate::leader::open_suspects::Reporter;
use crate::wire::{ReportedReplica, TaskOutcome};

pub(super) struct ReplicaReports;

/// The commands that result from the reports of one round.
#[derive(Default)]
struct ReportBatch {
    commands: Vec<Command>,
    deleted_replicas: BTreeMap<StorageId, Vec<DeletedReplica>>,
}

impl LeaderTask for ReplicaReports {
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let mut batch = ReportBatch::default();
        for replica in std::mem::take(&mut events.bad) {
            warn!(block = %replica.block, storage = %replica.storage, "replica is damaged");
            record_evidence(ctx, &replica, Some(Code::Corrupt));
            if let Some(row) = query::block(&ctx.store.state().snapshot(), replica.block)? {
                batch.report_bad(ctx, replica, &row);
            }
        }
        for (node, outcome) in std::mem::take(&mut events.outcomes) {
            batch.handle_outcome(ctx, node, outcome, events)?;
        }
        for replica in std::mem::take(&mut events.suspected) {
            verify_suspected(ctx, &replica)?;
        }
        batch.propose(ctx);
        Ok(NextStep::Wait)
    }
}

impl ReportBatch {
    fn report_bad(&mut self, ctx: &LeaderContext, replica: ReportedReplica, row: &BlockRow) {
        let ReportedReplica { storage, block, generation } = replica;
        if is_committed_as(row, generation) {
            self.commands.push(Command::ReportBadReplica(ReportBadReplica { block, generation, storage }));
        } else {
            suspect_open(ctx, &replica, row, Reporter::Holder);
        }
    }

    fn handle_outcome(
        &mut self,
        ctx: &LeaderContext,
        node: NodeId,
        outcome: TaskOutcome,
        events: &mut RoundEvents,
    ) -> Result<(), ViewError> {
        let orders = &ctx.status.orders;
        if !orders.is_assigned(node, &outcome) {
            // This includes orders of an earlier leader. The inventory comparison finds their effects.
            debug!(%node, ?outcome, "ignoring the result of an unknown order");
            return Ok(());
        }
        match outcome {
            TaskOutcome::Deleted { replica, due, error: None } => {
                let ReportedReplica { storage, block, generation } = replica;
                events.changed.insert(block);
                self.deleted_replicas.entry(storage).or_default().push(DeletedReplica { due, block, generation });
            }
            TaskOutcome::Deleted { replica, error: Some(error), .. } => {
                // The deletion is ordered again after its timeout.
                ctx.metrics.task_failed("delete");
                warn!(%node, block = %replica.block, error, "replica deletion failed");
            }
            TaskOutcome::Checked { replica, is_open: true, error } => {
                orders.finish_check(replica.storage, replica.block, replica.generation, error);
                if let Some(ErrorKind::Corrupt | ErrorKind::NotFound) = error.map(Code::kind)
                    && let Some(row) = query::block(&ctx.store.state().snapshot(), replica.block)?
                {
                    suspect_open(ctx, &replica, &row, Reporter::Holder);
                }
            }
            TaskOutcome::Checked { replica, is_open: false, error } => {
                let ReportedReplica { storage, block, generation } = replica;
                orders.finish_check(storage, block, generation, error);
                ctx.status.open_suspects.retain(block, |suspect| suspect != storage);
                record_evidence(ctx, &replica, error);
                self.handle_verification(ctx, replica, error)?;
            }
            TaskOutcome::Described { replica: ReportedReplica { storage, block, generation }, error } => {
                orders.finish_step(block, storage);
                if let Some(error) = error {
                    ctx.metrics.task_failed("describe");
                    warn!(%node, %block, error, "cannot store the description of a stripe; will retry");
                } else {
                    events.changed.insert(block);
                    self.commands.push(RecordDescription { block, generation, storage }.into());
                }
            }
            TaskOutcome::Listed { storage, page, .. } => events.descriptions.push((storage, page)),
            TaskOutcome::Scrubs { pass } => orders.scrub_started(node, pass),
            TaskOutcome::Offered { replica, offered } => {
                events.recovery.push(StepResult { replica, outcome: offered.map(StepOutcome::Offered) });
            }
            TaskOutcome::Ended { replica, length, tail, error } => {
                let outcome = error.map_or(Ok(StepOutcome::Ended(length, tail)), Err);
                events.recovery.push(StepResult { replica, outcome });
            }
            TaskOutcome::Gathered { replica: ReportedReplica { storage, block, .. }, made: checksum, bad } => {
                for source in &bad {
                    warn!(block = %source.block, storage = %source.storage, "compaction could not use a replica");
                }
                events.suspected.extend(bad);
                events.gathered.push(GatheredReplica { block, storage, checksum });
            }
            TaskOutcome::Coded { replica, is_check, outcome, bad } => {
                events.suspected.extend(bad);
                events.stripes.push(StripeResult { replica, is_check, outcome });
            }
            TaskOutcome::Copied { replica, error, bad_sources, instead_of } => {
                let ReportedReplica { storage, block, generation } = replica;
                orders.finish_copy(block);
                for source in bad_sources {
                    warn!(%block, storage = %source, "replica copy could not use its source");
                    events.suspected.push(ReportedReplica { storage: source, block, generation });
                }
                let location = BlockLocation { node, storage };
                // The datanode has read the copy back.
                if error.is_none() {
                    record_evidence(ctx, &replica, None);
                }
                match (error, instead_of) {
                    (None, Some(source)) => {
                        debug!(%node, %block, "replica copied to replace another");
                        events.moved.push(MovedReplica { block, generation, source, target: location });
                    }
                    (None, None) => {
                        debug!(%node, %block, "replica copied");
                        events.changed.insert(block);
                        ctx.status.counters.record_done(BackgroundTask::Repair, 1);
                        let row = query::block(&ctx.store.state().snapshot(), block)?;
                        let replaces_damaged = row.is_some_and(|row| row.bad.contains(&location));
                        self.commands.push(match replaces_damaged && ctx.level >= margin::SINCE {
                            true => ReinstateReplica { block, generation, storage }.into(),
                            false => AddReplica { block, generation, location }.into(),
                        });
                    }
                    (Some(error), _) => {
                        events.failed_copies.push(block);
                        ctx.metrics.task_failed("copy");
                        warn!(%node, %block, error, "replica copy failed; will retry");
                        ctx.status.counters.record_failure(BackgroundTask::Repair);
                    }
                }
            }
        }
        Ok(())
    }

    /// Records the result of a verification: a replica is lost, was deleted before a restore, or counts again.
    fn handle_verification(
        &mut self,
        ctx: &LeaderContext,
        replica: ReportedReplica,
        error: Option<Code>,
    ) -> Result<(), ViewError> {
        let ReportedReplica { storage, block, generation } = replica;
        let guard = ctx.store.state();
        let state = guard.snapshot();
        let Some(row) = query::block(&state, block)? else { return Ok(()) };
        let is_outdated = ctx.status.restore.is_unreconciled(storage) && restore::is_restored(&state, &row)?;
        match error.map(Code::kind) {
            // The gate of deletions has ordered the check.
            _ if row.leaving.iter().any(|location| location.storage == storage) => {}
            Some(ErrorKind::NotFound) if is_outdated => {
                self.commands.push(ForgetReplica { block, generation, storage }.into())
            }
            Some(kind @ (ErrorKind::Corrupt | ErrorKind::NotFound)) => {
                warn!(%block, %storage, ?kind, "replica is lost");
                self.report_bad(ctx, replica, &row);
            }
            None if ctx.level >= margin::SINCE && row.bad.iter().any(|location| location.storage == storage) => {
                info!(%block, %storage, "a replica that was marked as damaged is intact");
                self.commands.push(ReinstateReplica { block, generation, storage }.into());
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    fn propose(self, ctx: &LeaderContext) {
        let Self { mut commands, deleted_replicas } = self;
        for (storage, replicas) in deleted_replicas {
            commands.push(Command::ReplicasDeleted(ReplicasDeleted { storage, replicas }));
        }
        for (command, outcome) in commands.iter().zip(ctx.propose(commands.clone())) {
            match (command, outcome) {
                (Command::ReplicasDeleted(ReplicasDeleted { storage, replicas }), Ok(_)) => {
                    ctx.status.orders.finish_deletions(*storage, replicas);
                    ctx.status.counters.record_done(BackgroundTask::Deletion, replicas.len());
                }
                (_, Ok(_)) => {}
                (_, Err(error)) => debug!(%error, "datanode report refused"),
            }
        }
    }
}

/// Records the outcome of reading a whole replica.
fn record_evidence(ctx: &LeaderContext, replica: &ReportedReplica, error: Option<Code>) {
    let evidence = match error.map(Code::kind) {
        None => ReplicaEvidence::Found(ReplicaCondition::Intact),
        Some(ErrorKind::Corrupt) => ReplicaEvidence::Found(ReplicaCondition::Damaged),
        Some(ErrorKind::NotFound) => ReplicaEvidence::Found(ReplicaCondition::Partial),
        Some(_) => ReplicaEvidence::Unavailable,
    };
    ctx.status.evidence.record(replica.storage, replica.block, evidence, Instant::now());
}

/// Orders a datanode to verify its replica after a reader has failed on it (invariant 5).
fn verify_suspected(ctx: &LeaderContext, replica: &ReportedReplica) -> Result<(), ViewError> {
    let ReportedReplica { storage, block, generation } = *replica;
    let Some(row) = query::block(&ctx.store.state().snapshot(), block)? else { return Ok(()) };
    if !is_committed_as(&row, generation) {
        suspect_open(ctx, replica, &row, Reporter::Reader);
    } else if let Some(location) = row.replicas.iter().find(|location| location.storage == storage) {
        info!(%block, %storage, "replica unusable; verification ordered");
        ctx.status.orders.check(*location, block, generation, row.length);
    }
    Ok(())
}

fn is_committed_as(row: &BlockRow, generation: GenStamp) -> bool {
    row.state == BlockState::Committed && row.generation == generation
}

/// Keeps a report from the time when a block was open. The replica has carried its bytes into any later generation.
fn suspect_open(ctx: &LeaderContext, replica: &ReportedReplica, row: &BlockRow, reporter: Reporter) {
    let ReportedReplica { storage, block, generation } = *replica;
    if row.generation.continues(generation) && row.replicas.iter().any(|location| location.storage == storage) {
        info!(%block, %storage, ?reporter, "replica of an open block is suspect");
        ctx.status.open_suspects.add(block, storage, reporter);
    }
}
