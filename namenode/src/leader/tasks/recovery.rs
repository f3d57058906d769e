//! Recovers the open blocks of lost writers. Each attempt has its own generation, which fences the writer and earlier
//! attempts.
//!
//! An attempt has two phases. First, the datanodes stop older writers and offer the length that they can verify. Then
//! those with enough data finalize their replicas at the length chosen from the offers ([`namespace::recovery`]). The
//! block is committed with the finalized replicas.
//!
//! 1. An attempt uses only results from its own term. A new leader starts a new attempt.
//! 2. The wait for an unresponsive datanode is limited, with two exceptions: no responding datanode has all the bytes
//!    that were visible to readers, or no replica survives and a silent datanode may still have one.
//! 3. The recovery of a write journal waits for a replica that has all syncs. It also runs in safe mode, because the
//!    file is unreadable until it completes. A single restarted replica is not enough while another may return: its
//!    disk may have been rolled back, and no length in the namespace would show that.
//! 4. Former replicas decide the length only if each listed replica is dead or lacks visible bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::Error;
use namespace::command::{BeginRecovery, BlockDone, Command, CommitRecovery, ReplayJournal, Reply};
use namespace::journal::JournalRow;
use namespace::query::{self, UnclosedFile};
use namespace::recovery::{self, RecoveryBounds, RecoveryDecision, ReplicaOffer};
use namespace::repair::Liveness;
use namespace::row::BlockLocation;
use namespace::view::ViewError;
use proto::v1;
use proto::v1::task::Kind as Order;
use tracing::{debug, info, warn};
use types::{BlockId, ByteSize, GenStamp, StorageId};

use super::{BackgroundTask, IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::{RoundEvents, StepOutcome, StepResult};
use crate::wire::{JournalTail, RecoveryOffer, ReportedReplica};

/// The multiple of `recovery_patience` after which a recovery is reported as stalled.
const STALL_FACTOR: u32 = 2;
/// The maximum number of files recovered concurrently.
const MAX_CONCURRENT: usize = 256;

/// The background task that recovers blocks.
#[derive(Debug)]
pub(super) struct Recovery {
    poll: IntervalTimer,
    attempts: BTreeMap<BlockId, RecoveryAttempt>,
    /// When this leader first saw each block that needs recovery.
    first_seen: BTreeMap<BlockId, Instant>,
    /// The blocks that must end at their visible length, because a quota forbids more.
    only_visible: BTreeSet<BlockId>,
}

#[derive(Debug)]
struct RecoveryAttempt {
    generation: GenStamp,
    bounds: RecoveryBounds,
    kept_inline: ByteSize,
    journal: Option<JournalRow>,
    /// The records of a journal, from the first replica that has ended.
    tail: JournalTail,
    replicas: Vec<BlockLocation>,
    /// The former replicas, until they take the place of `replicas`.
    former: Vec<BlockLocation>,
    /// Whether they have done so. They may then lack the last bytes, even if their datanodes have never restarted.
    uses_former: bool,
    phase_started_at: Instant,
    /// The storages that have not replied in the current phase.
    awaiting_reply: BTreeSet<StorageId>,
    phase: RecoveryPhase,
}

#[derive(Debug)]
enum RecoveryPhase {
    Offering(Vec<ReplicaOffer>),
    Finalizing(RecoveryDecision, Vec<StorageId>),
    /// The attempt has failed. A new one starts after a delay.
    Failed,
}

/// The next action for an attempt.
enum RecoveryAction {
    Wait,
    Commit(BlockDone),
    Restart,
}

impl LeaderTask for Recovery {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Recovery)
    }

    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if ctx.is_paused(BackgroundTask::Recovery) {
            // Results are ignored during the pause, so new attempts must start afterwards.
            for block in std::mem::take(&mut self.attempts).into_keys() {
                ctx.status.orders.withdraw(block);
            }
            return Ok(NextStep::Wait);
        }
        if ctx.safe_mode {
            for (block, _) in self.attempts.extract_if(.., |_, attempt| attempt.journal.is_none()) {
                ctx.status.orders.withdraw(block);
            }
        }
        if self.poll.is_due(POLL_INTERVAL) {
            self.start_attempts(ctx)?;
        }
        self.advance(ctx, std::mem::take(&mut events.recovery));
        Ok(NextStep::Wait)
    }
}

impl Recovery {
    pub(super) fn new(now: Instant) -> Self {
        let attempts = BTreeMap::new();
        let first_seen = BTreeMap::new();
        let only_visible = BTreeSet::new();
        Self { poll: IntervalTimer(now), attempts, first_seen, only_visible }
    }

    /// Starts attempts for the blocks that need recovery, and drops those that are obsolete.
    fn start_attempts(&mut self, ctx: &LeaderContext) -> Result<(), ViewError> {
        let mut unclosed_files = query::recovering_journals(&ctx.store.state().snapshot(), MAX_CONCURRENT)?;
        if !ctx.safe_mode {
            unclosed_files.extend(query::recovering(&ctx.store.state().snapshot(), None, MAX_CONCURRENT)?);
        }
        let blocks: BTreeSet<BlockId> = unclosed_files.iter().map(|file| file.block).collect();
        for (block, _) in self.attempts.extract_if(.., |block, _| !blocks.contains(block)) {
            ctx.status.orders.withdraw(block);
        }
        self.only_visible.retain(|block| blocks.contains(block));
        ctx.status.counters.set_remaining(BackgroundTask::Recovery, unclosed_files.len());
        self.report_stalled(ctx, &unclosed_files);
        let new_files: Vec<UnclosedFile> =
            unclosed_files.into_iter().filter(|file| !self.attempts.contains_key(&file.block)).collect();
        let commands =
            new_files.iter().map(|file| Command::BeginRecovery(BeginRecovery { block: file.block })).collect();
        for (file, outcome) in new_files.into_iter().zip(ctx.propose(commands)) {
            match outcome {
                Ok(Reply::Generation { generation }) => self.begin_attempt(ctx, file, generation),
                other => debug!(block = %file.block, ?other, "cannot start recovery"),
            }
        }
        Ok(())
    }

    /// Publishes the recoveries that are overdue.
    fn report_stalled(&mut self, ctx: &LeaderContext, unclosed_files: &[UnclosedFile]) {
        if unclosed_files.is_empty() {
            self.first_seen.clear();
            return ctx.status.stalled.clear();
        }
        let now = Instant::now();
        self.first_seen.retain(|block, _| unclosed_files.iter().any(|file| file.block == *block));
        let facts = ctx.datanodes.health_facts();
        let is_dead = |location: &&BlockLocation| {
            facts.members.get(&location.storage).is_none_or(|member| member.liveness == Liveness::Dead)
        };
        let mut stalled_files = Vec::new();
        for file in unclosed_files {
            let age = now - *self.first_seen.entry(file.block).or_insert(now);
            if age < ctx.settings.sessions.recovery_patience * STALL_FACTOR {
                continue;
            }
            let inode = file.block.inode();
            let report = v1::StuckFile {
                inode: inode.get(),
                silent_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
                recovering: true,
                journal: file.journal.is_some(),
                nodes: file.row.replicas.iter().filter(is_dead).map(|location| location.node.get()).collect(),
                ..Default::default()
            };
            stalled_files.push((inode, report));
        }
        ctx.status.stalled.set(stalled_files);
    }

    fn begin_attempt(&mut self, ctx: &LeaderContext, file: UnclosedFile, generation: GenStamp) {
        let UnclosedFile { block, row, block_size, kept_inline, journal } = file;
        info!(%block, %generation, visible = %row.length, "block recovery started");
        let only_visible = self.only_visible.contains(&block);
        let mut attempt = RecoveryAttempt {
            generation,
            bounds: RecoveryBounds { visible: row.length, block_size, only_visible },
            kept_inline,
            journal,
            tail: JournalTail::default(),
            awaiting_reply: BTreeSet::new(),
            replicas: row.replicas,
            former: row.former.unwrap_or_default(),
            uses_former: false,
            phase_started_at: Instant::now(),
            phase: RecoveryPhase::Offering(Vec::new()),
        };
        attempt.order_offers(ctx, block);
        self.attempts.insert(block, attempt);
    }

    /// Records the results of orders, advances all attempts, and commits the finished ones.
    fn advance(&mut self, ctx: &LeaderContext, results: Vec<StepResult>) {
        for StepResult { replica, outcome } in results {
            if let Some(attempt) = self.attempts.get_mut(&replica.block)
                && attempt.record_result(&replica, outcome)
            {
                ctx.status.orders.finish_step(replica.block, replica.storage);
            }
        }
        let mut commits = Vec::new();
        let mut restarts = Vec::new();
        for (block, attempt) in &mut self.attempts {
            let age = self.first_seen.get(block).map_or(Duration::ZERO, Instant::elapsed);
            match attempt.advance(ctx, *block, age) {
                RecoveryAction::Wait => {}
                RecoveryAction::Commit(recovered) => commits.push(recovered),
                RecoveryAction::Restart => restarts.push(*block),
            }
        }
        for block in restarts {
            ctx.status.orders.withdraw(block);
            self.attempts.remove(&block);
        }
        let commands =
            commits.iter().map(|recovered| self.attempts[&recovered.block].command(ctx, recovered)).collect();
        for (BlockDone { block, length, replicas, .. }, outcome) in commits.iter().zip(ctx.propose(commands)) {
            match outcome {
                Ok(_) => {
                    info!(%block, %length, replicas = replicas.len(), "block recovered");
                    ctx.status.counters.record_done(BackgroundTask::Recovery, 1);
                }
                Err(error) => {
                    ctx.status.counters.record_failure(BackgroundTask::Recovery);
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

impl RecoveryAttempt {
    /// Moves to the next phase once all replicas have replied or the current phase has timed out. `age` counts
    /// from the first attempt of this leader.
    fn advance(&mut self, ctx: &LeaderContext, block: BlockId, age: Duration) -> RecoveryAction {
        let timed_out = self.phase_started_at.elapsed() >= ctx.settings.sessions.recovery_patience;
        if !self.awaiting_reply.is_empty() && !timed_out {
            return RecoveryAction::Wait;
        }
        let generation = self.generation;
        let commit = |length, replicas| RecoveryAction::Commit(BlockDone { block, generation, length, replicas });
        match &self.phase {
            RecoveryPhase::Offering(offers) if self.needs_second_offer(ctx, offers, age) => {
                warn!(%block, ?offers, "only a restarted replica of a journal responds; recovery is waiting for another");
                self.fail();
                RecoveryAction::Wait
            }
            RecoveryPhase::Offering(offers) => match self.decide(offers) {
                // A datanode that is silent but not dead may have the data that the others lack.
                Some(RecoveryDecision { survivors, .. })
                    if survivors.is_empty() && is_any_alive(ctx, &self.awaiting_reply) =>
                {
                    RecoveryAction::Wait
                }
                Some(RecoveryDecision { length, survivors }) if survivors.is_empty() || length <= self.kept_inline => {
                    commit(length, Vec::new())
                }
                Some(decision) => {
                    self.order_finalization(ctx, block, decision);
                    RecoveryAction::Wait
                }
                None if !self.former.is_empty() && !is_any_alive(ctx, &self.awaiting_reply) => {
                    warn!(%block, "no listed replica has all visible bytes; recovering from former replicas");
                    self.replicas = std::mem::take(&mut self.former);
                    self.uses_former = true;
                    self.order_offers(ctx, block);
                    RecoveryAction::Wait
                }
                None => {
                    warn!(
                        %block, visible = %self.bounds.visible, ?offers,
                        "no responding datanode has all bytes that were visible or synced; recovery is waiting for the others"
                    );
                    self.fail();
                    RecoveryAction::Wait
                }
            },
            RecoveryPhase::Finalizing(_, finalized_replicas) if finalized_replicas.is_empty() => {
                self.fail();
                RecoveryAction::Wait
            }
            RecoveryPhase::Finalizing(decision, finalized_replicas) => {
                commit(decision.length, finalized_replicas.clone())
            }
            RecoveryPhase::Failed if timed_out => RecoveryAction::Restart,
            RecoveryPhase::Failed => RecoveryAction::Wait,
        }
    }

    /// Returns whether the only offer for a journal may lack records that another volume still has.
    fn needs_second_offer(&self, ctx: &LeaderContext, offers: &[ReplicaOffer], age: Duration) -> bool {
        let [only] = offers else { return false };
        if only.intact || self.journal.is_none_or(|journal| journal.accepts_loss) {
            return false;
        }
        // An error can be a single failed read. If it persists, that replica is the lost one.
        let may_offer = |storage| self.awaiting_reply.contains(storage) || age < ctx.settings.datanodes.dead_after;
        // A volume that has failed or been removed is not a member.
        let facts = ctx.datanodes.health_facts();
        let mut others = self.replicas.iter().map(|other| &other.storage).filter(|&other| *other != only.storage);
        others.any(|other| facts.members.contains_key(other) && may_offer(other))
    }

    fn decide(&self, offers: &[ReplicaOffer]) -> Option<RecoveryDecision> {
        match self.journal {
            Some(journal) => recovery::journal_ending(offers, self.bounds, journal.accepts_loss),
            None => recovery::ending(offers, self.bounds),
        }
    }

    /// Returns the command that commits the result of the attempt.
    fn command(&self, ctx: &LeaderContext, recovered: &BlockDone) -> Command {
        let recovered = recovered.clone();
        if self.journal.is_none() {
            return CommitRecovery { recovered }.into();
        }
        let JournalTail { records, mtime } = self.tail.clone();
        let grace_nanos = u64::try_from(ctx.effective.current().removal.delete_grace.as_nanos()).unwrap_or(u64::MAX);
        ReplayJournal { recovered, records, mtime, grace_nanos }.into()
    }

    fn order_offers(&mut self, ctx: &LeaderContext, block: BlockId) {
        for location in &self.replicas {
            let offer = v1::OfferReplica {
                storage: location.storage.as_bytes().to_vec(),
                block: Some(block.into()),
                generation: self.generation.get(),
            };
            ctx.status.orders.order(block, *location, Order::Offer(offer));
        }
        self.awaiting_reply = self.replicas.iter().map(|location| location.storage).collect();
        self.phase_started_at = Instant::now();
        self.phase = RecoveryPhase::Offering(Vec::new());
    }

    fn order_finalization(&mut self, ctx: &LeaderContext, block: BlockId, decision: RecoveryDecision) {
        ctx.status.orders.withdraw(block);
        let survives = |location: &&BlockLocation| decision.survivors.contains(&location.storage);
        for location in self.replicas.iter().filter(survives) {
            let end = v1::EndReplica {
                storage: location.storage.as_bytes().to_vec(),
                block: Some(block.into()),
                generation: self.generation.get(),
                length: decision.length.get(),
                journal_checkpoint: self.journal.map(|journal| journal.checkpoint),
            };
            ctx.status.orders.order(block, *location, Order::End(end));
        }
        self.awaiting_reply = decision.survivors.iter().copied().collect();
        self.phase_started_at = Instant::now();
        self.phase = RecoveryPhase::Finalizing(decision, Vec::new());
    }

    /// Records the result of one replica. Returns `false` if it is a duplicate or does not match this attempt and
    /// phase.
    fn record_result(&mut self, replica: &ReportedReplica, outcome: Result<StepOutcome, String>) -> bool {
        let ReportedReplica { storage, block, generation } = *replica;
        if generation != self.generation || !self.awaiting_reply.contains(&storage) {
            return false;
        }
        match (outcome, &mut self.phase) {
            (Ok(StepOutcome::Offered(offer)), RecoveryPhase::Offering(offers)) => {
                let RecoveryOffer { length, intact, reaches_sync_mark } = offer;
                let intact = intact && !self.uses_former;
                debug!(%block, %storage, %length, intact, "replica offered for recovery");
                offers.push(ReplicaOffer { storage, length, intact, reaches_sync_mark });
            }
            (Ok(StepOutcome::Ended(length, tail)), RecoveryPhase::Finalizing(decision, finalized_replicas))
                if length == decision.length && tail.is_some() == self.journal.is_some() =>
            {
                if finalized_replicas.is_empty() {
                    self.tail = tail.unwrap_or_default();
                }
                finalized_replicas.push(storage);
            }
            (Err(error), RecoveryPhase::Offering(_) | RecoveryPhase::Finalizing(..)) => {
                info!(%block, %storage, error, "replica unusable for recovery");
            }
            (Ok(StepOutcome::Offered(_) | StepOutcome::Ended(..)), _) | (Err(_), RecoveryPhase::Failed) => {
                return false;
            }
        }
        self.awaiting_reply.remove(&storage)
    }

    /// Marks the attempt as failed. It restarts after `recovery_patience`.
    fn fail(&mut self) {
        self.phase_started_at = Instant::now();
        self.awaiting_reply.clear();
        self.phase = RecoveryPhase::Failed;
    }
}

fn is_any_alive(ctx: &LeaderContext, storages: &BTreeSet<StorageId>) -> bool {
    let facts = ctx.datanodes.health_facts();
    let is_alive = |storage| facts.members.get(storage).is_some_and(|member| member.liveness != Liveness::Dead);
    storages.iter().any(is_alive)
}

#[cfg(test)]
mod tests {
    use types::InodeId;

    use super::*;

    fn storage(id: u8) -> StorageId {
        StorageId::from_bytes([id; 16])
    }

    fn attempt() -> RecoveryAttempt {
        RecoveryAttempt {
            generation: GenStamp::new(5),
            bounds: RecoveryBounds { visible: ByteSize::ZERO, block_size: ByteSize::mib(1), only_visible: false },
            kept_inline: ByteSize::ZERO,
            journal: None,
            tail: JournalTail::default(),
            replicas: Vec::new(),
            former: Vec::new(),
            uses_former: false,
            phase_started_at: Instant::now(),
            awaiting_reply: BTreeSet::from([storage(1), storage(2)]),
            phase: RecoveryPhase::Offering(Vec::new()),
        }
    }

    #[test]
    fn stale_or_mismatched_results_are_ignored() {
        let mut attempt = attempt();
        let block = BlockId::new(InodeId::new(2), 0);
        let replica =
            |id, generation| ReportedReplica { storage: storage(id), block, generation: GenStamp::new(generation) };
        let offer = || {
            Ok(StepOutcome::Offered(RecoveryOffer { length: ByteSize::new(7), intact: true, reaches_sync_mark: false }))
        };
        assert!(!attempt.record_result(&replica(1, 4), offer()), "a stale generation must be ignored");
        assert!(!attempt.record_result(&replica(3, 5), offer()), "an unknown storage must be ignored");
        assert!(
            !attempt.record_result(&replica(1, 5), Ok(StepOutcome::Ended(ByteSize::new(7), None))),
            "a result of another phase must be ignored"
        );
        assert!(attempt.record_result(&replica(1, 5), offer()));
        assert!(!attempt.record_result(&replica(1, 5), offer()), "a duplicate must be ignored");
        assert!(attempt.record_result(&replica(2, 5), Err("gone".to_owned())));
        let RecoveryPhase::Offering(offers) = &attempt.phase else { panic!("{:?}", attempt.phase) };
        assert_eq!(
            offers,
            &[ReplicaOffer { storage: storage(1), length: ByteSize::new(7), intact: true, reaches_sync_mark: false }]
        );
        assert!(attempt.awaiting_reply.is_empty());

        attempt.awaiting_reply = BTreeSet::from([storage(1)]);
        attempt.phase = RecoveryPhase::Finalizing(
            RecoveryDecision { length: ByteSize::new(7), survivors: vec![storage(1)] },
            Vec::new(),
        );
        assert!(!attempt.record_result(&replica(1, 5), Ok(StepOutcome::Ended(ByteSize::new(8), None))));
        assert!(attempt.record_result(&replica(1, 5), Ok(StepOutcome::Ended(ByteSize::new(7), None))));
        assert!(
            matches!(&attempt.phase, RecoveryPhase::Finalizing(_, finalized_replicas) if finalized_replicas == &[storage(1)])
        );
    }
}
