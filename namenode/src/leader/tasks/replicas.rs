//! Records what datanodes report of replicas: copied, deleted, damaged. It goes on in safe mode and is never paused.

use std::collections::BTreeMap;

use namespace::command::{
    AddReplica, Command, DeletedReplica, ForgetReplica, RecordDescription, ReinstateReplica, ReplicasDeleted,
    ReportBadReplica,
};
use namespace::row::{BlockLocation, BlockState};
use namespace::view::ViewError;
use namespace::{margin, query, restore};
use tracing::{debug, info, warn};
use types::{Code, ErrorKind, NodeId, StorageId};

use super::{BackgroundTask, Next, Task};
use crate::leader::context::Context;
use crate::leader::events::Events;
use crate::leader::events::GatheredReplica;
use crate::leader::events::MovedReplica;
use crate::leader::events::{StepOutcome, StepResult, StripeResult};
use crate::wire::{Replica, TaskOutcome};

pub(super) struct ReplicaReports;

/// What is to be proposed of one round.
#[derive(Default)]
struct Reported {
    commands: Vec<Command>,
    deleted: BTreeMap<StorageId, Vec<DeletedReplica>>,
}

impl Task for ReplicaReports {
    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, events: &mut Events) -> Result<Next, ViewError> {
        let mut reported = Reported::default();
        for replica in std::mem::take(&mut events.bad) {
            warn!(block = %replica.block, storage = %replica.storage, "replica is damaged");
            reported.bad(replica);
        }
        for (node, outcome) in std::mem::take(&mut events.outcomes) {
            reported.take(ctx, node, outcome, events)?;
        }
        for replica in std::mem::take(&mut events.doubted) {
            check_doubted(ctx, &replica)?;
        }
        reported.propose(ctx);
        Ok(Next::Wait)
    }
}

impl Reported {
    fn bad(&mut self, Replica { storage, block, generation }: Replica) {
        self.commands.push(Command::ReportBadReplica(ReportBadReplica { block, generation, storage }));
    }

    fn take(
        &mut self,
        ctx: &Context,
        node: NodeId,
        outcome: TaskOutcome,
        events: &mut Events,
    ) -> Result<(), ViewError> {
        let orders = &ctx.status.orders;
        if !orders.is_assigned(node, &outcome) {
            // Also of an order that an earlier leader gave: the comparison of disks finds what was done.
            debug!(%node, ?outcome, "ignoring the result of an unknown order");
            return Ok(());
        }
        match outcome {
            TaskOutcome::Deleted { replica, due, error: None } => {
                let Replica { storage, block, generation } = replica;
                events.changed.insert(block);
                self.deleted.entry(storage).or_default().push(DeletedReplica { due, block, generation });
            }
            TaskOutcome::Deleted { replica, error: Some(error), .. } => {
                // It is ordered again when its time has passed.
                ctx.metrics.task_failed("delete");
                warn!(%node, block = %replica.block, error, "replica deletion failed");
            }
            TaskOutcome::Checked { replica, error } => {
                let Replica { storage, block, generation } = replica;
                orders.checked(storage, block, generation, error);
                self.checked(ctx, replica, error)?;
            }
            TaskOutcome::Described { replica: Replica { storage, block, generation }, error } => {
                orders.ordered(block, storage);
                if let Some(error) = error {
                    ctx.metrics.task_failed("describe");
                    warn!(%node, %block, error, "cannot store the description of a stripe; will retry");
                } else {
                    events.changed.insert(block);
                    self.commands.push(RecordDescription { block, generation, storage }.into());
                }
            }
            TaskOutcome::Listed { storage, page, .. } => events.descriptions.push((storage, page)),
            TaskOutcome::Scrubs { pass } => orders.scrub_began(node, pass),
            TaskOutcome::Offered { replica, offered } => {
                events.recovery.push(StepResult { replica, outcome: offered.map(StepOutcome::Offered) });
            }
            TaskOutcome::Ended { replica, length, tail, error } => {
                let outcome = error.map_or(Ok(StepOutcome::Ended(length, tail)), Err);
                events.recovery.push(StepResult { replica, outcome });
            }
            TaskOutcome::Gathered { replica: Replica { storage, block, .. }, made, bad } => {
                for source in &bad {
                    warn!(block = %source.block, storage = %source.storage, "compaction could not use a replica");
                }
                events.doubted.extend(bad);
                events.gathered.push(GatheredReplica { block, storage, checksum: made });
            }
            TaskOutcome::Coded { replica, is_check, outcome, bad } => {
                events.doubted.extend(bad);
                events.stripes.push(StripeResult { replica, is_check, outcome });
            }
            TaskOutcome::Copied { replica, error, bad_sources, instead_of } => {
                let Replica { storage, block, generation } = replica;
                orders.copied(block);
                for source in bad_sources {
                    warn!(%block, storage = %source, "replica copy could not use its source");
                    events.doubted.push(Replica { storage: source, block, generation });
                }
                let location = BlockLocation { node, storage };
                match (error, instead_of) {
                    (None, Some(source)) => {
                        debug!(%node, %block, "replica copied to replace another");
                        events.moved.push(MovedReplica { block, generation, source, target: location });
                    }
                    (None, None) => {
                        debug!(%node, %block, "replica copied");
                        events.changed.insert(block);
                        ctx.status.counters.done(BackgroundTask::Repair, 1);
                        self.commands.push(Command::AddReplica(AddReplica { block, generation, location }));
                    }
                    (Some(error), _) => {
                        events.failed_copies.push(block);
                        ctx.metrics.task_failed("copy");
                        warn!(%node, %block, error, "replica copy failed; will retry");
                        ctx.status.counters.failed(BackgroundTask::Repair);
                    }
                }
            }
        }
        Ok(())
    }

    /// Records the result of a verification: a replica is lost, was deleted before a restore, or counts again.
    fn checked(&mut self, ctx: &Context, replica: Replica, error: Option<Code>) -> Result<(), ViewError> {
        let Replica { storage, block, generation } = replica;
        let held = ctx.store.state();
        let state = held.snapshot();
        let Some(row) = query::block(&state, block)? else { return Ok(()) };
        let is_outdated = ctx.status.restore.is_unreconciled(storage) && restore::is_restored(&state, &row)?;
        match error.map(Code::kind) {
            Some(ErrorKind::NotFound) if is_outdated => {
                self.commands.push(ForgetReplica { block, generation, storage }.into())
            }
            Some(kind @ (ErrorKind::Corrupt | ErrorKind::NotFound)) => {
                warn!(%block, %storage, ?kind, "replica is lost");
                self.bad(replica);
            }
            None if ctx.level >= margin::SINCE && row.bad.iter().any(|location| location.storage == storage) => {
                info!(%block, %storage, "a replica that was marked as damaged is intact");
                self.commands.push(ReinstateReplica { block, generation, storage }.into());
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    fn propose(self, ctx: &Context) {
        let Self { mut commands, deleted } = self;
        for (storage, replicas) in deleted {
            commands.push(Command::ReplicasDeleted(ReplicasDeleted { storage, replicas }));
        }
        for (command, outcome) in commands.iter().zip(ctx.propose_in_batches(&commands)) {
            match (command, outcome) {
                (Command::ReplicasDeleted(ReplicasDeleted { storage, replicas }), Ok(_)) => {
                    ctx.status.orders.deleted(*storage, replicas);
                    ctx.status.counters.done(BackgroundTask::Deletion, replicas.len());
                }
                (_, Ok(_)) => {}
                (_, Err(error)) => debug!(%error, "datanode report refused"),
            }
        }
    }
}

/// Has its own datanode read a replica that somebody else could not use (invariant 5).
fn check_doubted(ctx: &Context, replica: &Replica) -> Result<(), ViewError> {
    let Replica { storage, block, generation } = *replica;
    let Some(row) = query::block(&ctx.store.state().snapshot(), block)? else { return Ok(()) };
    let location = row.replicas.iter().find(|location| location.storage == storage);
    if let Some(location) = location.filter(|_| row.state == BlockState::Committed && row.generation == generation) {
        info!(%block, %storage, "replica unusable; verification ordered");
        ctx.status.orders.check(*location, block, generation, row.length);
    }
    Ok(())
}
