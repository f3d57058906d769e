//! Ends the blocks whose writers are lost. Each attempt has its own generation, which fences the attempts before it and the
//! writer. It goes in two steps: the datanodes stop older writers and offer what they can vouch for; those that have
//! enough end their replicas at the length that follows from the offers ([`namespace::recovery`]). Then the block is
//! committed with the replicas that have ended.
//!
//! 1. An attempt begins with the knowledge of its own term only: after a change of leaders another begins anew.
//! 2. A datanode that does not answer is waited for, but not for ever. Only where readers were shown bytes that nobody who
//!    answers has, or where nothing is left and somebody may still have it, the file waits until that changes.
//! 3. A write journal waits for a replica with all syncs. It is also recovered in safe mode, because its file cannot be read before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use namespace::Error;
use namespace::command::{BeginRecovery, BlockDone, Command, CommitRecovery, ReplayJournal, Reply};
use namespace::journal::JournalRow;
use namespace::query::{self, UnclosedFile};
use namespace::recovery::{self, Bounds, Ending, Offer};
use namespace::repair::Liveness;
use namespace::row::BlockLocation;
use namespace::view::ViewError;
use proto::v1;
use proto::v1::task::Kind as Order;
use tracing::{debug, info, warn};
use types::{BlockId, ByteSize, GenStamp, StorageId};

use super::{BackgroundTask, LOOK, Next, Task, Timer};
use crate::leader::context::Context;
use crate::leader::events::{Events, StepOutcome, StepResult};
use crate::wire::{JournalTail, Offered, Replica};

/// A recovery that takes so many times its patience is told of.
const OVERDUE: u32 = 2;
/// Files that are recovered at a time; more wait for their turn.
const AT_ONCE: usize = 256;

/// The recoveries of a term.
#[derive(Debug)]
pub(super) struct Recovery {
    look: Timer,
    attempts: BTreeMap<BlockId, Attempt>,
    /// When this leader saw a block first that waits to be recovered.
    first: BTreeMap<BlockId, Instant>,
    /// Blocks that can only end at what was visible, because a quota forbids more.
    only_visible: BTreeSet<BlockId>,
}

#[derive(Debug)]
struct Attempt {
    generation: GenStamp,
    bounds: Bounds,
    kept_inline: ByteSize,
    journal: Option<JournalRow>,
    /// The records of a journal, from the first replica that has ended.
    tail: JournalTail,
    replicas: Vec<BlockLocation>,
    since: Instant,
    /// Storages that have not answered in this step.
    silent: BTreeSet<StorageId>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Offering(Vec<Offer>),
    Ending(Ending, Vec<StorageId>),
    /// It came to nothing; another attempt begins after a pause.
    Failed,
}

/// What is to be done for an attempt.
enum Advance {
    Wait,
    Commit(BlockDone),
    Restart,
}

impl Task for Recovery {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Recovery)
    }

    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, events: &mut Events) -> Result<Next, ViewError> {
        if ctx.is_paused(BackgroundTask::Recovery) {
            // Their results are not taken in, so other attempts begin afterwards.
            for block in std::mem::take(&mut self.attempts).into_keys() {
                ctx.status.orders.withdraw(block);
            }
            return Ok(Next::Wait);
        }
        if ctx.safe_mode {
            for (block, _) in self.attempts.extract_if(.., |_, attempt| attempt.journal.is_none()) {
                ctx.status.orders.withdraw(block);
            }
        }
        if self.look.is_due(LOOK) {
            self.look(ctx)?;
        }
        self.advance(ctx, std::mem::take(&mut events.recovery));
        Ok(Next::Wait)
    }
}

impl Recovery {
    pub(super) fn new(now: Instant) -> Self {
        let attempts = BTreeMap::new();
        let first = BTreeMap::new();
        let only_visible = BTreeSet::new();
        Self { look: Timer(now), attempts, first, only_visible }
    }

    /// Begins the recovery of blocks that wait for it, and forgets those that do not.
    fn look(&mut self, ctx: &Context) -> Result<(), ViewError> {
        let mut waiting = query::recovering_journals(&ctx.store.state().snapshot(), AT_ONCE)?;
        if !ctx.safe_mode {
            waiting.extend(query::recovering(&ctx.store.state().snapshot(), None, AT_ONCE)?);
        }
        let blocks: BTreeSet<BlockId> = waiting.iter().map(|file| file.block).collect();
        for (block, _) in self.attempts.extract_if(.., |block, _| !blocks.contains(block)) {
            ctx.status.orders.withdraw(block);
        }
        self.only_visible.retain(|block| blocks.contains(block));
        ctx.status.counters.left(BackgroundTask::Recovery, waiting.len());
        self.report_stalled(ctx, &waiting);
        let new: Vec<UnclosedFile> =
            waiting.into_iter().filter(|file| !self.attempts.contains_key(&file.block)).collect();
        let begin = new.iter().map(|file| Command::BeginRecovery(BeginRecovery { block: file.block })).collect();
        for (file, outcome) in new.into_iter().zip(ctx.propose(begin)) {
            match outcome {
                Ok(Reply::Generation { generation }) => self.begin_attempt(ctx, file, generation),
                other => debug!(block = %file.block, ?other, "cannot start recovery"),
            }
        }
        Ok(())
    }

    /// Reports what should have ended long ago.
    fn report_stalled(&mut self, ctx: &Context, waiting: &[UnclosedFile]) {
        if waiting.is_empty() {
            self.first.clear();
            return ctx.status.stalled.clear();
        }
        let now = Instant::now();
        self.first.retain(|block, _| waiting.iter().any(|file| file.block == *block));
        let facts = ctx.datanodes.health_facts();
        let is_dead = |location: &&BlockLocation| {
            facts.members.get(&location.storage).is_none_or(|member| member.liveness == Liveness::Dead)
        };
        let mut stuck = Vec::new();
        for file in waiting {
            let since = now - *self.first.entry(file.block).or_insert(now);
            if since < ctx.settings.sessions.recovery_patience * OVERDUE {
                continue;
            }
            let inode = file.block.inode();
            let told = v1::StuckFile {
                inode: inode.get(),
                silent_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
                recovering: true,
                journal: file.journal.is_some(),
                nodes: file.row.replicas.iter().filter(is_dead).map(|location| location.node.get()).collect(),
                ..Default::default()
            };
            stuck.push((inode, told));
        }
        ctx.status.stalled.set(stuck);
    }

    fn begin_attempt(&mut self, ctx: &Context, file: UnclosedFile, generation: GenStamp) {
        let UnclosedFile { block, row, block_size, kept_inline, journal } = file;
        info!(%block, %generation, visible = %row.length, "block recovery started");
        let only_visible = self.only_visible.contains(&block);
        for location in &row.replicas {
            let offer = v1::OfferReplica {
                storage: location.storage.as_bytes().to_vec(),
                block: Some(block.into()),
                generation: generation.get(),
            };
            ctx.status.orders.order(block, *location, Order::Offer(offer));
        }
        let attempt = Attempt {
            generation,
            bounds: Bounds { visible: row.length, block_size, only_visible },
            kept_inline,
            journal,
            tail: JournalTail::default(),
            silent: row.replicas.iter().map(|location| location.storage).collect(),
            replicas: row.replicas,
            since: Instant::now(),
            step: Step::Offering(Vec::new()),
        };
        self.attempts.insert(block, attempt);
    }

    /// Takes in results, and goes on with every attempt that can.
    fn advance(&mut self, ctx: &Context, results: Vec<StepResult>) {
        for StepResult { replica, outcome } in results {
            if let Some(attempt) = self.attempts.get_mut(&replica.block)
                && attempt.take(&replica, outcome)
            {
                ctx.status.orders.ordered(replica.block, replica.storage);
            }
        }
        let mut commits = Vec::new();
        let mut again = Vec::new();
        for (block, attempt) in &mut self.attempts {
            match attempt.advance(ctx, *block) {
                Advance::Wait => {}
                Advance::Commit(recovered) => commits.push(recovered),
                Advance::Restart => again.push(*block),
            }
        }
        for block in again {
            ctx.status.orders.withdraw(block);
            self.attempts.remove(&block);
        }
        let commands =
            commits.iter().map(|recovered| self.attempts[&recovered.block].command(ctx, recovered)).collect();
        for (BlockDone { block, length, replicas, .. }, outcome) in commits.iter().zip(ctx.propose(commands)) {
            match outcome {
                Ok(_) => {
                    info!(%block, %length, replicas = replicas.len(), "block recovered");
                    ctx.status.counters.done(BackgroundTask::Recovery, 1);
                }
                Err(error) => {
                    ctx.status.counters.failed(BackgroundTask::Recovery);
                    warn!(%block, %length, %error, "block recovery refused");
                    if matches!(error, Error::QuotaExceeded { .. }) {
                        self.only_visible.insert(*block);
                    }
                }
            }
            ctx.status.orders.withdraw(*block);
            self.attempts.remove(block);
        }
    }
}

impl Attempt {
    /// Goes on with it if everybody has answered, or the time is over.
    fn advance(&mut self, ctx: &Context, block: BlockId) -> Advance {
        let late = self.since.elapsed() >= ctx.settings.sessions.recovery_patience;
        if !self.silent.is_empty() && !late {
            return Advance::Wait;
        }
        let generation = self.generation;
        let commit = |length, replicas| Advance::Commit(BlockDone { block, generation, length, replicas });
        match &self.step {
            Step::Offering(offers) => match self.ending(offers) {
                // Somebody who is only silent may have what the others lack.
                Some(Ending { survivors, .. }) if survivors.is_empty() && is_anybody_alive(ctx, &self.silent) => {
                    Advance::Wait
                }
                Some(Ending { length, survivors }) if survivors.is_empty() || length <= self.kept_inline => {
                    commit(length, Vec::new())
                }
                Some(ending) => {
                    self.order_end(ctx, block, ending);
                    Advance::Wait
                }
                None => {
                    warn!(
                        %block, visible = %self.bounds.visible, ?offers,
                        "no responding datanode has all bytes that were visible or synced; recovery is waiting for the others"
                    );
                    self.fail();
                    Advance::Wait
                }
            },
            Step::Ending(_, ended) if ended.is_empty() => {
                self.fail();
                Advance::Wait
            }
            Step::Ending(ending, ended) => commit(ending.length, ended.clone()),
            Step::Failed if late => Advance::Restart,
            Step::Failed => Advance::Wait,
        }
    }

    fn ending(&self, offers: &[Offer]) -> Option<Ending> {
        match self.journal {
            Some(journal) => recovery::journal_ending(offers, self.bounds, journal.accepts_loss),
            None => recovery::ending(offers, self.bounds),
        }
    }

    /// Returns the command that commits the result of the attempt.
    fn command(&self, ctx: &Context, recovered: &BlockDone) -> Command {
        let recovered = recovered.clone();
        if self.journal.is_none() {
            return CommitRecovery { recovered }.into();
        }
        let JournalTail { records, mtime } = self.tail.clone();
        let grace_nanos = u64::try_from(ctx.effective.now().removal.delete_grace.as_nanos()).unwrap_or(u64::MAX);
        ReplayJournal { recovered, records, mtime, grace_nanos }.into()
    }

    fn order_end(&mut self, ctx: &Context, block: BlockId, ending: Ending) {
        ctx.status.orders.withdraw(block);
        let survives = |location: &&BlockLocation| ending.survivors.contains(&location.storage);
        for location in self.replicas.iter().filter(survives) {
            let end = v1::EndReplica {
                storage: location.storage.as_bytes().to_vec(),
                block: Some(block.into()),
                generation: self.generation.get(),
                length: ending.length.get(),
                journal_checkpoint: self.journal.map(|journal| journal.checkpoint),
            };
            ctx.status.orders.order(block, *location, Order::End(end));
        }
        self.silent = ending.survivors.iter().copied().collect();
        self.since = Instant::now();
        self.step = Step::Ending(ending, Vec::new());
    }

    /// Takes in a result; false if it is of no use, and the step still has none.
    fn take(&mut self, replica: &Replica, outcome: Result<StepOutcome, String>) -> bool {
        let Replica { storage, block, generation } = *replica;
        if generation != self.generation || !self.silent.contains(&storage) {
            return false;
        }
        match (outcome, &mut self.step) {
            (Ok(StepOutcome::Offered(offered)), Step::Offering(offers)) => {
                let Offered { length, intact, reaches_sync_mark, has_all_syncs } = offered;
                debug!(%block, %storage, %length, intact, "replica offered for recovery");
                offers.push(Offer { storage, length, intact, reaches_sync_mark, has_all_syncs });
            }
            (Ok(StepOutcome::Ended(length, tail)), Step::Ending(ending, ended))
                if length == ending.length && tail.is_some() == self.journal.is_some() =>
            {
                if ended.is_empty() {
                    self.tail = tail.unwrap_or_default();
                }
                ended.push(storage);
            }
            (Err(error), Step::Offering(_) | Step::Ending(..)) => {
                info!(%block, %storage, error, "replica unusable for recovery");
            }
            (Ok(StepOutcome::Offered(_) | StepOutcome::Ended(..)), _) | (Err(_), Step::Failed) => return false,
        }
        self.silent.remove(&storage)
    }

    /// Leaves it; another attempt follows when the time for the step is over.
    fn fail(&mut self) {
        self.since = Instant::now();
        self.silent.clear();
        self.step = Step::Failed;
    }
}

fn is_anybody_alive(ctx: &Context, storages: &BTreeSet<StorageId>) -> bool {
    let facts = ctx.datanodes.health_facts();
    let alive = |storage| facts.members.get(storage).is_some_and(|member| member.liveness != Liveness::Dead);
    storages.iter().any(alive)
}

#[cfg(test)]
mod tests {
    use types::InodeId;

    use super::*;

    fn storage(number: u8) -> StorageId {
        StorageId::from_bytes([number; 16])
    }

    fn attempt() -> Attempt {
        Attempt {
            generation: GenStamp::new(5),
            bounds: Bounds { visible: ByteSize::ZERO, block_size: ByteSize::mib(1), only_visible: false },
            kept_inline: ByteSize::ZERO,
            journal: None,
            tail: JournalTail::default(),
            replicas: Vec::new(),
            since: Instant::now(),
            silent: BTreeSet::from([storage(1), storage(2)]),
            step: Step::Offering(Vec::new()),
        }
    }

    #[test]
    fn a_result_of_another_attempt_step_or_length_does_not_count() {
        let mut attempt = attempt();
        let block = BlockId::new(InodeId::new(2), 0);
        let replica =
            |number, generation| Replica { storage: storage(number), block, generation: GenStamp::new(generation) };
        let offered = || {
            Ok(StepOutcome::Offered(Offered {
                length: ByteSize::new(7),
                intact: true,
                reaches_sync_mark: false,
                has_all_syncs: false,
            }))
        };
        assert!(!attempt.take(&replica(1, 4), offered()), "of an attempt before");
        assert!(!attempt.take(&replica(3, 5), offered()), "of a stranger");
        assert!(!attempt.take(&replica(1, 5), Ok(StepOutcome::Ended(ByteSize::new(7), None))), "of another step");
        assert!(attempt.take(&replica(1, 5), offered()));
        assert!(!attempt.take(&replica(1, 5), offered()), "twice");
        assert!(attempt.take(&replica(2, 5), Err("gone".to_owned())));
        let Step::Offering(offers) = &attempt.step else { panic!("{:?}", attempt.step) };
        assert_eq!(
            offers,
            &[Offer {
                storage: storage(1),
                length: ByteSize::new(7),
                intact: true,
                reaches_sync_mark: false,
                has_all_syncs: false
            }]
        );
        assert!(attempt.silent.is_empty());

        attempt.silent = BTreeSet::from([storage(1)]);
        attempt.step = Step::Ending(Ending { length: ByteSize::new(7), survivors: vec![storage(1)] }, Vec::new());
        assert!(!attempt.take(&replica(1, 5), Ok(StepOutcome::Ended(ByteSize::new(8), None))));
        assert!(attempt.take(&replica(1, 5), Ok(StepOutcome::Ended(ByteSize::new(7), None))));
        assert!(matches!(&attempt.step, Step::Ending(_, ended) if ended == &[storage(1)]));
    }
}
