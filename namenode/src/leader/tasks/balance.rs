//! Carries a balance out: plans a batch of moves, orders them, and begins again until
//! there is nothing to move (`namespace::balance`).
//!
//! 1. A move is a copy that is read back, and then one command that lists it and gives the source up. Whoever dies between
//!    the two leaves a copy too many, which the comparison of disks finds, or repair tidies.
//! 2. No datanode is given more to take in, or to give away, than the bandwidth allows, but for a second ahead and one block. Of that
//!    it is given the share that its clients leave (`namespace::balance::foreground`).
//! 3. When another set of volumes takes part than was planned for, the plan is dropped and made anew.
//! 4. A balance does not end as even while a datanode is awaited that would take part if it were heard of: a new leader has
//!    heard of none.
//! 5. A column of a stripe only gets its new home from the balance. Repair copies its blocks.

mod columns;
mod pace;
mod planner;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use namespace::balance::{self, Move};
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
use self::pace::Pace;
pub(crate) use self::planner::MovePlanner;
use self::planner::{MoveBatch, SearchPositions};
use super::Timer;
use crate::leader::context::Context;
use crate::leader::events::MovedReplica;
use crate::leader::job_progress::{JobOutcome, JobProgress};
use crate::leader::orders::PlannedCopy;

/// The time between two searches for moves that may begin.
const POLL_INTERVAL: Duration = Duration::from_millis(90);
/// The volumes that the result of a failed balance names.
const MAX_NAMED: usize = 8;
/// Moves looked at for one that may begin.
const LOOKED_AT: usize = 1000;
/// Moves on their way to one datanode: enough that it need not wait for the next.
const PER_TARGET: u32 = 2;
/// Plans of which no move could be made, before the job gives up.
const FRUITLESS: u32 = 3;

/// The balance of a term.
#[derive(Debug, Default)]
pub(super) struct Balance {
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    job: JobId,
    threshold_permille: u32,
    pace: Pace,
    paused: bool,
    counts: MoveCounts,
    phase: Phase,
    poll: Timer,
    /// Where the search for the next batch continues.
    positions: SearchPositions,
    /// The volumes that the plan is for.
    participants: BTreeSet<StorageId>,
    /// The time of the facts with which they were last compared.
    compared_at: Timestamp,
    under_way: BTreeMap<BlockId, Move>,
    columns: ColumnMoves,
    ended: Option<(bool, String)>,
}

#[derive(Debug, Default)]
struct MoveCounts {
    /// Moved by the job, in bytes: as it was written down, and since then.
    done: u64,
    total: u64,
    made: u64,
    /// Of the plan that is carried out.
    made_of_plan: u64,
    failed_of_plan: u64,
    /// Plans one after the other of which no move could be made.
    fruitless: u32,
}

impl MoveCounts {
    const fn add(&mut self, step: &Move, is_made: bool) {
        if is_made {
            self.done += step.length.get();
            self.made += 1;
            self.made_of_plan += 1;
        } else {
            self.failed_of_plan += 1;
        }
    }
}

#[derive(Debug)]
enum Phase {
    Planning(Box<MovePlanner>),
    Moving {
        moves: VecDeque<Move>,
    },
    /// Those that take part are even, and these datanodes may yet take part.
    Waiting {
        nodes: BTreeSet<NodeId>,
        /// Of these, for messages.
        names: Vec<String>,
    },
}

impl Phase {
    fn begin() -> Self {
        Self::Planning(Box::default())
    }
}

impl Balance {
    /// What the job is at. Called at every look; the work is done in between.
    pub(super) fn look(&mut self, job: JobId, row: &JobRow) -> JobOutcome {
        let JobPlan::Balance { threshold_permille, bandwidth } = row.plan else {
            unreachable!("the caller has looked at the kind");
        };
        let running = match &mut self.running {
            Some(running) if running.job == job => running,
            other => {
                info!(%job, "balance started");
                other.insert(Running::new(job, row, threshold_permille, bandwidth))
            }
        };
        running.paused = row.state == JobState::Paused;
        match &running.ended {
            Some((failed, result)) => {
                JobOutcome::Ended { failed: *failed, result: result.clone(), progress: running.progress() }
            }
            None => JobOutcome::Runs(running.progress()),
        }
    }

    /// Forgets a balance that is not among the jobs. What is on its way is finished.
    pub(super) fn forget_ended(&mut self, jobs: &[job::Numbered]) {
        self.running.take_if(|running| jobs.iter().all(|(job, _)| *job != running.job));
    }

    /// Takes in copies that were made in place of others: lists them, and gives the others up.
    pub(super) fn finish_moves(&mut self, ctx: &Context, made: Vec<MovedReplica>) -> Result<(), ViewError> {
        if made.is_empty() {
            return Ok(());
        }
        let facts = ctx.datanodes.repair_facts();
        let mut commands = Vec::new();
        for MovedReplica { block, generation, source, target } in &made {
            let block = *block;
            let generation = *generation;
            let target = *target;
            let row = query::block(&ctx.store.state().snapshot(), block)?;
            let goes = row.is_some_and(|row| balance::may_give_up(&row, *source, target, &facts));
            commands.push(if ctx.may_delete() && goes {
                Command::MoveReplica(MoveReplica { block, generation, source: *source, target })
            } else {
                Command::AddReplica(AddReplica { block, generation, location: target })
            });
        }
        let mut outcomes = ctx.propose_in_batches(&commands).into_iter();
        for made in &made {
            let outcome = outcomes.next();
            let Some(running) = &mut self.running else { continue };
            let Some(step) = running.under_way.remove(&made.block) else { continue };
            if let Some(Err(error)) = &outcome {
                debug!(block = %made.block, %error, "replica move refused");
            }
            running.counts.add(&step, matches!(outcome, Some(Ok(_))));
        }
        Ok(())
    }

    /// Goes on with the balance, if there is one.
    pub(super) fn advance(&mut self, ctx: &Context) -> Result<(), ViewError> {
        let Some(running) = &mut self.running else { return Ok(()) };
        running.under_way.retain(|block, _| {
            // A copy that failed, took too long or lost its target is planned anew.
            let runs = ctx.status.orders.is_copying(*block);
            running.counts.failed_of_plan += u64::from(!runs);
            runs
        });
        for (step, is_made) in running.columns.take_ended(ctx)? {
            running.counts.add(&step, is_made);
        }
        if running.paused || running.ended.is_some() || !ctx.may_delete() {
            return Ok(());
        }
        match &mut running.phase {
            Phase::Planning(planner) => {
                let batch = planner.step(&ctx.store.state().snapshot(), &ctx.datanodes, running.threshold_permille)?;
                batch.into_iter().for_each(|batch| running.planned(ctx, batch));
            }
            _ if !running.poll.is_due(POLL_INTERVAL) => {}
            Phase::Moving { .. } => running.move_on(ctx)?,
            Phase::Waiting { nodes, .. } => {
                let awaited = balance::awaited(&ctx.datanodes.repair_facts());
                if awaited.is_empty() || awaited != *nodes {
                    running.phase = Phase::begin();
                }
            }
        }
        Ok(())
    }

    /// Whether it has work that waits for nobody.
    pub(super) fn is_busy(&self) -> bool {
        self.running.as_ref().is_some_and(|running| {
            let works = matches!(running.phase, Phase::Planning(_));
            works && !running.paused && running.ended.is_none()
        })
    }
}

impl Running {
    fn new(job: JobId, row: &JobRow, threshold_permille: u32, bandwidth: ByteSize) -> Self {
        Self {
            job,
            threshold_permille,
            pace: Pace::new(bandwidth),
            paused: false,
            counts: MoveCounts { done: row.done, total: row.total, ..MoveCounts::default() },
            phase: Phase::begin(),
            poll: Timer(Instant::now()),
            positions: SearchPositions::new(),
            participants: BTreeSet::new(),
            compared_at: Timestamp::EPOCH,
            under_way: BTreeMap::new(),
            columns: ColumnMoves::default(),
            ended: None,
        }
    }

    fn progress(&self) -> JobProgress {
        let note = match &self.phase {
            _ if self.paused => format!("paused; {} moves are in progress", self.under_way.len()),
            Phase::Planning(_) => "planning moves".to_owned(),
            Phase::Waiting { names, .. } => {
                format!("waits for {}, which is unstable", names.join(", "))
            }
            Phase::Moving { moves } => {
                let failed = match self.counts.failed_of_plan {
                    0 => String::new(),
                    failed => format!(", {failed} failed"),
                };
                let under_way = self.under_way.len() + self.columns.running().count();
                let wait = moves.len();
                let held_back = self.pace.held_back(self.under_way.values().chain(moves));
                format!(
                    "{} replicas moved, {under_way} in progress, {wait} queued{failed}{held_back}",
                    self.counts.made
                )
            }
        };
        JobProgress { done: self.counts.done, total: self.counts.total.max(self.counts.done), note, eta: None }
    }

    /// A plan is made: carries it out, or ends the job.
    fn planned(&mut self, ctx: &Context, batch: MoveBatch) {
        let MoveBatch { plan, mut moves, later_bytes, positions, is_resumed } = batch;
        let bytes = later_bytes + moves.iter().map(|step| step.length.get()).sum::<u64>();
        moves.retain(|step| !ctx.status.orders.is_copying(step.block));
        self.positions = positions;
        self.participants = plan.volumes().map(|volume| volume.location.storage).collect();
        // Only a search from the beginning shows that nothing can move.
        if moves.is_empty() && (is_resumed || later_bytes > 0) {
            self.phase = Phase::begin();
            return;
        }
        let awaited = balance::awaited(&ctx.datanodes.repair_facts());
        if moves.is_empty() && !awaited.is_empty() {
            let names = awaited.iter().map(|node| ctx.datanodes.describe(*node)).collect();
            self.phase = Phase::Waiting { nodes: awaited, names };
            return;
        }
        if moves.is_empty() {
            self.counts.total = self.counts.done;
            let moved = format!("{} moved in {} moves", ByteSize::new(self.counts.done).human(), self.counts.made);
            let outside: Vec<String> = plan
                .volumes()
                .filter(|volume| plan.is_outside(volume))
                .map(|volume| {
                    format!("{} at {}", ctx.datanodes.describe(volume.location.node), percent(volume.fullness()))
                })
                .collect();
            let media: BTreeSet<_> = plan.volumes().map(|volume| volume.medium).collect();
            let mean = if media.len() > 1 { "each medium".to_owned() } else { percent(plan.mean()) };
            self.ended = Some(if outside.is_empty() {
                (false, format!("every volume is within the threshold around the mean of {mean}; {moved}"))
            } else {
                let others = outside.len().saturating_sub(MAX_NAMED);
                let mut outside = outside[..outside.len() - others].join(", ");
                outside.extend((others > 0).then(|| format!(" and {others} more")));
                let why = match plan.volumes().find(|volume| volume.lacks_room()) {
                    Some(volume) => format!(
                        "the disk of {} has no room for its share, and a balance leaves a tenth of it free",
                        ctx.datanodes.describe(volume.location.node)
                    ),
                    None => "no move that keeps copies on different hosts and racks would bring it closer".to_owned(),
                };
                (true, format!("away from the mean of {mean}: {outside}; {why}; {moved}"))
            });
            return;
        }
        info!(job = %self.job, moves = moves.len(), bytes, "balance planned");
        self.counts.total = self.counts.done + bytes;
        self.counts.made_of_plan = 0;
        self.counts.failed_of_plan = 0;
        self.phase = Phase::Moving { moves };
    }

    /// Begins what may begin, and plans anew when all is made.
    fn move_on(&mut self, ctx: &Context) -> Result<(), ViewError> {
        let Phase::Moving { moves } = &mut self.phase else {
            unreachable!("the caller has looked at the phase");
        };
        let mut moves = std::mem::take(moves);
        self.pace.yielding = ctx.datanodes.yielding();
        let facts = ctx.datanodes.repair_facts();
        let are_new = std::mem::replace(&mut self.compared_at, facts.now) != facts.now;
        if are_new && balance::participants(&facts) != self.participants && !moves.is_empty() {
            info!(job = %self.job, "set of volumes changed; replanning the balance");
            moves.clear();
        }
        let now = Instant::now();
        let most = (ctx.settings.repair.copies_per_node * PER_TARGET) as usize;
        let mut on_the_way: BTreeMap<NodeId, usize> = BTreeMap::new();
        for step in self.under_way.values().chain(self.columns.running()) {
            *on_the_way.entry(step.target.node).or_default() += 1;
        }
        let held = ctx.store.state();
        let state = held.snapshot();
        let mut later = VecDeque::new();
        let mut columns = Vec::new();
        for _ in 0..LOOKED_AT {
            let Some(step) = moves.pop_front() else { break };
            let of_target = on_the_way.entry(step.target.node).or_default();
            if *of_target >= most || !ctx.may_copy(Urgency::LOWEST) {
                later.push_back(step);
                continue;
            }
            let row = query::block(&state, step.block)?;
            let stripe = row.as_ref().map(|row| Stripe::of_block(&state, row)).transpose()?.flatten();
            let is_sound = |row: &BlockRow| match &stripe {
                Some(stripe) => balance::is_sound_column(&step, stripe, &facts),
                None => balance::is_sound(&step, row, &facts) && !ctx.status.orders.is_copying(step.block),
            };
            let Some(row) = row.filter(is_sound) else {
                debug!(block = %step.block, "replica move is obsolete");
                self.counts.failed_of_plan += 1;
                continue;
            };
            if !self.pace.admit(&step, now) {
                later.push_back(step);
                continue;
            }
            *of_target += 1;
            if let Some(stripe) = &stripe {
                columns.push((stripe.id, step));
                continue;
            }
            let mut sources = row.replicas.clone();
            sources.sort_by_key(|location| *location != step.source);
            begin_move(ctx, self.pace.bandwidth(&step), &step, &sources);
            self.under_way.insert(step.block, step);
        }
        drop(state);
        drop(held);
        self.counts.failed_of_plan += self.columns.begin(ctx, columns);
        // Moves between busy datanodes must not hide the others.
        moves.append(&mut later);
        if moves.is_empty() && self.under_way.is_empty() && self.columns.running().next().is_none() {
            let in_vain = self.counts.made_of_plan == 0 && self.counts.failed_of_plan > 0;
            self.counts.fruitless = if in_vain { self.counts.fruitless + 1 } else { 0 };
            if self.counts.fruitless >= FRUITLESS {
                warn!(job = %self.job, failed = self.counts.failed_of_plan, "all planned moves of the balance failed");
                let result = format!(
                    "no move can be made: all {} of the last plan failed; see the logs of the datanodes",
                    self.counts.failed_of_plan
                );
                self.ended = Some((true, result));
                return Ok(());
            }
            self.phase = Phase::Planning(Box::new(MovePlanner::resume(std::mem::take(&mut self.positions))));
        } else {
            self.phase = Phase::Moving { moves };
        }
        Ok(())
    }
}

/// Has a datanode make a copy in place of another.
fn begin_move(ctx: &Context, bandwidth: ByteSize, step: &Move, sources: &[BlockLocation]) {
    let task = v1::CopyReplica {
        storage: step.target.storage.as_bytes().to_vec(),
        block: Some(step.block.into()),
        generation: step.generation.get(),
        length: step.length.get(),
        sources: ctx.datanodes.locations(sources),
        instead_of: step.source.storage.as_bytes().to_vec(),
        rate: bandwidth.get(),
        // Made when it is handed out: tokens do not last as long as orders may wait.
        token: None,
    };
    debug!(block = %step.block, from = %step.source.node, to = %step.target.node, "replica move started");
    ctx.status.orders.copy(
        step.block,
        PlannedCopy { target: step.target, urgency: Urgency::LOWEST, good_sources: 1, reads: 1, task },
    );
}

/// `45.1%`, of parts of a million.
fn percent(millionths: u64) -> String {
    format!("{}.{}%", millionths / 10_000, millionths % 10_000 / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_read_as_percents() {
        assert_eq!([0, 451_000, 1_000_000].map(percent), ["0.0%", "45.1%", "100.0%"]);
    }
}
