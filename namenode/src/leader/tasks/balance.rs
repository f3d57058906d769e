//! Runs a balance job: plans a batch of moves (`namespace::balance`), orders them, and repeats until nothing is left to
//! move.
//!
//! 1. A move is a verified copy, followed by one command that lists the copy and unlists the source. A crash between
//!    the two leaves a surplus replica, which the inventory comparison or repair removes.
//! 2. No datanode receives or sends more than the bandwidth allows, except for one second of lookahead and one block.
//!    Client load reduces its share of that bandwidth (`namespace::balance::foreground`).
//! 3. If the set of participating volumes changes, the plan is discarded and recomputed.
//! 4. A balance does not succeed while a datanode that could participate has yet to report, as is the case under a new
//!    leader.
//! 5. For a column of a stripe, the balance only assigns the new home. Repair copies its blocks.

mod columns;
mod pace;
mod planner;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use namespace::balance::{self, BalanceMove};
use namespace::command::{AddReplica, Command, MoveReplica};
use namespace::job::{self, JobPlan, JobRow, JobState};
use namespace::query;
use namespace::repair::Urgency;
use namespace::row::{BlockLocation, BlockRow};
use namespace::stripe::Stripe;
use namespace::view::ViewError;
use proto::v1;
use tracing::{debug, info, warn};
use types::{BlockId, ByteSize, JobId, NodeId, StorageId, Timestamp};

use self::columns::ColumnMoves;
use self::pace::MovePacer;
pub(crate) use self::planner::MovePlanner;
use self::planner::{MoveBatch, SearchPositions};
use super::IntervalTimer;
use crate::leader::context::LeaderContext;
use crate::leader::events::MovedReplica;
use crate::leader::job_progress::{JobOutcome, JobProgress};
use crate::leader::orders::PlannedCopy;

/// The time between two searches for moves that may begin.
const POLL_INTERVAL: Duration = Duration::from_millis(90);
/// The maximum number of volumes named in the result of a failed balance.
const MAX_NAMED: usize = 8;
/// The maximum number of queued moves examined per poll.
const MAX_MOVES_PER_POLL: usize = 1000;
/// The moves in flight to one datanode, as a multiple of `copies_per_node`, so that it always has the next one queued.
const QUEUE_DEPTH_FACTOR: u32 = 2;
/// The number of consecutive plans without a successful move after which the job fails.
const MAX_FAILED_PLANS: u32 = 3;

/// Runs the balance job, if there is one, during one term.
#[derive(Debug, Default)]
pub(super) struct Balance {
    running: Option<RunningBalance>,
}

#[derive(Debug)]
struct RunningBalance {
    job: JobId,
    threshold_permille: u32,
    pacer: MovePacer,
    paused: bool,
    counts: MoveCounts,
    phase: BalancePhase,
    poll: IntervalTimer,
    /// Where the search for the next batch continues.
    positions: SearchPositions,
    /// The volumes that the plan is for.
    participants: BTreeSet<StorageId>,
    /// The timestamp of the facts against which `participants` was last checked.
    compared_at: Timestamp,
    in_flight: BTreeMap<BlockId, BalanceMove>,
    columns: ColumnMoves,
    /// Set when the job has ended: whether it failed, and its result message.
    outcome: Option<(bool, String)>,
}

#[derive(Debug, Default)]
struct MoveCounts {
    /// The bytes moved: the job's stored progress plus the moves of this term.
    done: u64,
    total: u64,
    completed: u64,
    /// The successful moves of the current plan.
    completed_in_plan: u64,
    failed_in_plan: u64,
    /// The number of consecutive plans in which every move failed.
    failed_plans: u32,
}

impl MoveCounts {
    const fn add(&mut self, planned_move: &BalanceMove, succeeded: bool) {
        if succeeded {
            self.done += planned_move.length.get();
            self.completed += 1;
            self.completed_in_plan += 1;
        } else {
            self.failed_in_plan += 1;
        }
    }
}

#[derive(Debug)]
enum BalancePhase {
    Planning(Box<MovePlanner>),
    Moving {
        moves: VecDeque<BalanceMove>,
    },
    /// No move is left among the participating volumes, but these datanodes may still join.
    Waiting {
        nodes: BTreeSet<NodeId>,
        /// The descriptions of `nodes`, for messages.
        names: Vec<String>,
    },
}

impl BalancePhase {
    fn begin() -> Self {
        Self::Planning(Box::default())
    }
}

impl Balance {
    /// Starts the job if it is new, and returns its progress or result. [`Self::advance`] does the work.
    pub(super) fn poll_job(&mut self, job: JobId, row: &JobRow) -> JobOutcome {
        let JobPlan::Balance { threshold_permille, bandwidth } = row.plan else {
            unreachable!("the caller has checked the kind");
        };
        let running = match &mut self.running {
            Some(running) if running.job == job => running,
            other => {
                info!(%job, "balance started");
                other.insert(RunningBalance::new(job, row, threshold_permille, bandwidth))
            }
        };
        running.paused = row.state == JobState::Paused;
        match &running.outcome {
            Some((failed, result)) => {
                JobOutcome::Ended { failed: *failed, result: result.clone(), progress: running.progress() }
            }
            None => JobOutcome::Running(running.progress()),
        }
    }

    /// Drops the balance if its job is no longer active. Moves in flight still complete.
    pub(super) fn forget_ended(&mut self, jobs: &[job::JobEntry]) {
        self.running.take_if(|running| jobs.iter().all(|(job, _)| *job != running.job));
    }

    /// Commits completed moves: lists each copy, and unlists its source if that is safe.
    pub(super) fn finish_moves(&mut self, ctx: &LeaderContext, moved: Vec<MovedReplica>) -> Result<(), ViewError> {
        if moved.is_empty() {
            return Ok(());
        }
        let facts = ctx.datanodes.repair_facts();
        let mut commands = Vec::new();
        for MovedReplica { block, generation, source, target } in &moved {
            let block = *block;
            let generation = *generation;
            let target = *target;
            let row = query::block(&ctx.store.state().snapshot(), block)?;
            let can_drop_source = row.is_some_and(|row| balance::may_remove_source(&row, *source, target, &facts));
            commands.push(if ctx.may_delete() && can_drop_source {
                Command::MoveReplica(MoveReplica { block, generation, source: *source, target })
            } else {
                Command::AddReplica(AddReplica { block, generation, location: target })
            });
        }
        let mut outcomes = ctx.propose(commands).into_iter();
        for moved in &moved {
            let outcome = outcomes.next();
            let Some(running) = &mut self.running else { continue };
            let Some(planned_move) = running.in_flight.remove(&moved.block) else { continue };
            if let Some(Err(error)) = &outcome {
                debug!(block = %moved.block, %error, "replica move refused");
            }
            running.counts.add(&planned_move, matches!(outcome, Some(Ok(_))));
        }
        Ok(())
    }

    /// Performs the next step of the running balance, if there is one.
    pub(super) fn advance(&mut self, ctx: &LeaderContext) -> Result<(), ViewError> {
        let Some(running) = &mut self.running else { return Ok(()) };
        running.in_flight.retain(|block, _| {
            // A copy that failed, timed out or lost its target is left to the next plan.
            let is_running = ctx.status.orders.is_copying(*block);
            running.counts.failed_in_plan += u64::from(!is_running);
            is_running
        });
        for (planned_move, succeeded) in running.columns.take_ended(ctx)? {
            running.counts.add(&planned_move, succeeded);
        }
        if !running.can_advance(ctx) {
            return Ok(());
        }
        match &mut running.phase {
            BalancePhase::Planning(planner) => {
                let batch = planner.step(&ctx.store.state().snapshot(), &ctx.datanodes, running.threshold_permille)?;
                batch.into_iter().for_each(|batch| running.handle_plan(ctx, batch));
            }
            _ if !running.poll.is_due(POLL_INTERVAL) => {}
            BalancePhase::Moving { .. } => running.start_moves(ctx)?,
            BalancePhase::Waiting { nodes, .. } => {
                let awaited_nodes = balance::awaited(&ctx.datanodes.repair_facts());
                if awaited_nodes.is_empty() || awaited_nodes != *nodes {
                    running.phase = BalancePhase::begin();
                }
            }
        }
        Ok(())
    }

    /// Returns whether the balance is planning, and can thus continue without waiting.
    pub(super) fn is_busy(&self, ctx: &LeaderContext) -> bool {
        let is_planning = |running: &RunningBalance| matches!(running.phase, BalancePhase::Planning(_));
        self.running.as_ref().is_some_and(|running| is_planning(running) && running.can_advance(ctx))
    }
}

impl RunningBalance {
    fn new(job: JobId, row: &JobRow, threshold_permille: u32, bandwidth: ByteSize) -> Self {
        Self {
            job,
            threshold_permille,
            pacer: MovePacer::new(bandwidth),
            paused: false,
            counts: MoveCounts { done: row.done, total: row.total, ..MoveCounts::default() },
            phase: BalancePhase::begin(),
            poll: IntervalTimer(Instant::now()),
            positions: SearchPositions::new(),
            participants: BTreeSet::new(),
            compared_at: Timestamp::EPOCH,
            in_flight: BTreeMap::new(),
            columns: ColumnMoves::default(),
            outcome: None,
        }
    }

    fn can_advance(&self, ctx: &LeaderContext) -> bool {
        !self.paused && self.outcome.is_none() && ctx.may_delete()
    }

    fn progress(&self) -> JobProgress {
        let note = match &self.phase {
            _ if self.paused => format!("paused; {} moves are in progress", self.in_flight.len()),
            BalancePhase::Planning(_) => "planning moves".to_owned(),
            BalancePhase::Waiting { names, .. } => {
                format!("waits for {}, which is unstable", names.join(", "))
            }
            BalancePhase::Moving { moves } => {
                let failed = match self.counts.failed_in_plan {
                    0 => String::new(),
                    failed => format!(", {failed} failed"),
                };
                let in_flight = self.in_flight.len() + self.columns.running().count();
                let queued = moves.len();
                let throttle_note = self.pacer.throttle_note(self.in_flight.values().chain(moves));
                format!(
                    "{} replicas moved, {in_flight} in progress, {queued} queued{failed}{throttle_note}",
                    self.counts.completed
                )
            }
        };
        JobProgress { done: self.counts.done, total: self.counts.total.max(self.counts.done), note, eta: None }
    }

    /// Handles a finished plan: starts its moves or, if it has none, replans, waits for datanodes or ends the job.
    fn handle_plan(&mut self, ctx: &LeaderContext, batch: MoveBatch) {
        let MoveBatch { plan, mut moves, later_bytes, positions, is_resumed } = batch;
        let bytes = later_bytes + moves.iter().map(|planned_move| planned_move.length.get()).sum::<u64>();
        self.positions = positions;
        self.participants = plan.volumes().map(|volume| volume.location.storage).collect();
        // Only a search from the beginning shows that nothing can move.
        if moves.is_empty() && (is_resumed || later_bytes > 0) {
            self.phase = BalancePhase::begin();
            return;
        }
        let awaited_nodes = balance::awaited(&ctx.datanodes.repair_facts());
        if moves.is_empty() && !awaited_nodes.is_empty() {
            let names = awaited_nodes.iter().map(|node| ctx.datanodes.describe(*node)).collect();
            self.phase = BalancePhase::Waiting { nodes: awaited_nodes, names };
            return;
        }
        if moves.is_empty() {
            self.counts.total = self.counts.done;
            let summary =
                format!("{} moved in {} moves", ByteSize::new(self.counts.done).human(), self.counts.completed);
            let outliers: Vec<String> = plan
                .volumes()
                .filter(|volume| plan.is_outside(volume))
                .map(|volume| {
                    format!("{} at {}", ctx.datanodes.describe(volume.location.node), percent(volume.fullness()))
                })
                .collect();
            let media: BTreeSet<_> = plan.volumes().map(|volume| volume.medium).collect();
            let mean = if media.len() > 1 { "each medium".to_owned() } else { percent(plan.mean()) };
            self.outcome = Some(if outliers.is_empty() {
                (false, format!("every volume is within the threshold around the mean of {mean}; {summary}"))
            } else {
                let omitted_count = outliers.len().saturating_sub(MAX_NAMED);
                let mut outliers = outliers[..outliers.len() - omitted_count].join(", ");
                outliers.extend((omitted_count > 0).then(|| format!(" and {omitted_count} more")));
                let reason = match plan.volumes().find(|volume| volume.lacks_room()) {
                    Some(volume) => format!(
                        "the disk of {} has no room for its share, and a balance leaves a tenth of it free",
                        ctx.datanodes.describe(volume.location.node)
                    ),
                    None => "no move that keeps copies on different hosts and racks would bring it closer".to_owned(),
                };
                (true, format!("away from the mean of {mean}: {outliers}; {reason}; {summary}"))
            });
            return;
        }
        // If that leaves no move, the next poll plans again. Planning at once would spin until these copies end.
        moves.retain(|planned_move| !ctx.status.orders.is_copying(planned_move.block));
        if !moves.is_empty() {
            info!(job = %self.job, moves = moves.len(), bytes, "balance planned");
        }
        self.counts.total = self.counts.done + bytes;
        self.counts.completed_in_plan = 0;
        self.counts.failed_in_plan = 0;
        self.phase = BalancePhase::Moving { moves };
    }

    /// Starts the moves that the limits allow, and replans once all have finished.
    fn start_moves(&mut self, ctx: &LeaderContext) -> Result<(), ViewError> {
        let BalancePhase::Moving { moves } = &mut self.phase else {
            unreachable!("the caller has checked the phase");
        };
        let mut moves = std::mem::take(moves);
        self.pacer.throttled = ctx.datanodes.throttled();
        let facts = ctx.datanodes.repair_facts();
        let facts_changed = std::mem::replace(&mut self.compared_at, facts.now) != facts.now;
        if facts_changed && balance::participants(&facts) != self.participants && !moves.is_empty() {
            info!(job = %self.job, "set of volumes changed; replanning the balance");
            moves.clear();
        }
        let now = Instant::now();
        let max_per_target = (ctx.settings.repair.copies_per_node * QUEUE_DEPTH_FACTOR) as usize;
        let mut per_target: BTreeMap<NodeId, usize> = BTreeMap::new();
        for planned_move in self.in_flight.values().chain(self.columns.running()) {
            *per_target.entry(planned_move.target.node).or_default() += 1;
        }
        let guard = ctx.store.state();
        let state = guard.snapshot();
        let mut postponed_moves = VecDeque::new();
        let mut columns = Vec::new();
        for _ in 0..MAX_MOVES_PER_POLL {
            let Some(planned_move) = moves.pop_front() else { break };
            let target_count = per_target.entry(planned_move.target.node).or_default();
            if *target_count >= max_per_target || !ctx.may_copy(Urgency::LOWEST) {
                postponed_moves.push_back(planned_move);
                continue;
            }
            let row = query::block(&state, planned_move.block)?;
            let stripe = row.as_ref().map(|row| Stripe::of_block(&state, row)).transpose()?.flatten();
            let is_valid = |row: &BlockRow| match &stripe {
                Some(stripe) => balance::is_sound_column(&planned_move, stripe, &facts),
                None => {
                    balance::is_sound(&planned_move, row, &facts) && !ctx.status.orders.is_copying(planned_move.block)
                }
            };
            let Some(row) = row.filter(is_valid) else {
                debug!(block = %planned_move.block, "replica move is obsolete");
                self.counts.failed_in_plan += 1;
                continue;
            };
            if !self.pacer.admit(&planned_move, now) {
                postponed_moves.push_back(planned_move);
                continue;
            }
            *target_count += 1;
            if let Some(stripe) = &stripe {
                columns.push((stripe.id, planned_move));
                continue;
            }
            let mut sources = row.replicas.clone();
            sources.sort_by_key(|location| *location != planned_move.source);
            begin_move(ctx, self.pacer.bandwidth(&planned_move), &planned_move, &sources);
            self.in_flight.insert(planned_move.block, planned_move);
        }
        drop(state);
        drop(guard);
        self.counts.failed_in_plan += self.columns.begin(ctx, columns);
        // Moves between busy datanodes must not hide the others.
        moves.append(&mut postponed_moves);
        if moves.is_empty() && self.in_flight.is_empty() && self.columns.running().next().is_none() {
            let all_failed = self.counts.completed_in_plan == 0 && self.counts.failed_in_plan > 0;
            self.counts.failed_plans = if all_failed { self.counts.failed_plans + 1 } else { 0 };
            if self.counts.failed_plans >= MAX_FAILED_PLANS {
                warn!(job = %self.job, failed = self.counts.failed_in_plan, "all planned moves of the balance failed");
                let result = format!(
                    "no move can be made: all {} of the last plan failed; see the logs of the datanodes",
                    self.counts.failed_in_plan
                );
                self.outcome = Some((true, result));
                return Ok(());
            }
            self.phase = BalancePhase::Planning(Box::new(MovePlanner::resume(std::mem::take(&mut self.positions))));
        } else {
            self.phase = BalancePhase::Moving { moves };
        }
        Ok(())
    }
}

/// Orders the target of a move to copy the replica.
fn begin_move(ctx: &LeaderContext, bandwidth: ByteSize, planned_move: &BalanceMove, sources: &[BlockLocation]) {
    let task = v1::CopyReplica {
        storage: planned_move.target.storage.as_bytes().to_vec(),
        block: Some(planned_move.block.into()),
        generation: planned_move.generation.get(),
        length: planned_move.length.get(),
        sources: ctx.datanodes.locations(sources),
        instead_of: planned_move.source.storage.as_bytes().to_vec(),
        rate: bandwidth.get(),
        resumes: false,
        // The token is signed when the order is sent, because it could expire in the queue.
        token: None,
    };
    debug!(block = %planned_move.block, from = %planned_move.source.node, to = %planned_move.target.node, "replica move started");
    ctx.status.orders.copy(
        planned_move.block,
        PlannedCopy { target: planned_move.target, urgency: Urgency::LOWEST, good_sources: 1, reads: 1, task },
    );
}

/// Formats parts per million as a percentage, such as `45.1%`.
fn percent(millionths: u64) -> String {
    format!("{}.{}%", millionths / 10_000, millionths % 10_000 / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn millionths_are_formatted_as_percent() {
        assert_eq!([0, 451_000, 1_000_000].map(percent), ["0.0%", "45.1%", "100.0%"]);
    }
}
