//! Joins the short extents of files that were written in small pieces, and frees blocks that are largely unused.
//!
//! A pass over the extents finds runs that are worth rewriting (`namespace::compaction`). For each run, the leader's
//! own session preallocates a block, and each target datanode gathers the bytes independently. `JoinExtents` then
//! replaces the part of the run that the file still holds with that block.
//!
//! 1. Only this leader knows the work in progress. If it is lost, its session expires, which frees the blocks that no
//!    file refers to.
//! 2. A block is added to a file only if all its replicas have the same checksum. Their sources were verified, so this
//!    catches corruption on a single target afterwards.
//! 3. Only a few runs are in progress at a time. The pass waits for them, which bounds memory.

mod pass;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use namespace::candidates::WorkCandidates;
use namespace::command::{BlockDone, Command, JoinExtents, NewBlock};
use namespace::compaction::ExtentRun;
use namespace::margin::{self, Margin};
use namespace::repair::{ClusterFacts, Liveness, Purpose};
use namespace::row::{Attributes, BlockLocation, BlockRow, BlockState, InodeKind};
use namespace::view::{View, ViewError};
use namespace::{AccessContext, QueryError, availability, query};
use proto::v1;
use tracing::{debug, error, info, warn};
use types::{BlockId, GenStamp, StorageId};

use super::{BackgroundTask, LeaderTask, NextStep, STEP_TIME};
use crate::clock::wall_clock;
use crate::datanodes::PlacementRequest;
use crate::leader::context::LeaderContext;
use crate::leader::events::{GatheredReplica, RoundEvents};
use crate::leader::session::LeaderSession;
use pass::{CompactionPass, RunKind};

/// A file counts as being overwritten until it has been unchanged for this many intervals.
const QUIET_INTERVALS: u32 = 5;
/// The limit on concurrent runs in a small cluster. A larger one allows one per [`VOLUMES_PER_RUN`] volumes.
const MIN_RUNNING: usize = 4;
const VOLUMES_PER_RUN: usize = 64;
/// The number of queued runs at which the pass pauses.
const MAX_QUEUED_RUNS: usize = 64;
/// The maximum number of source replicas listed for one piece.
const MAX_SOURCES: usize = 3;
/// The client name of the leader's compaction session.
const CLIENT_NAME: &str = "compaction of the leading namenode";

/// The background task that compacts extents.
pub(super) struct Compaction {
    next_pass_at: Instant,
    /// The time of the next full pass. Earlier passes read only the files that have changed.
    full_pass_due: Instant,
    pass: Option<CompactionPass>,
    queued_runs: VecDeque<(RunKind, ExtentRun)>,
    session: LeaderSession,
    running_joins: BTreeMap<BlockId, RunningJoin>,
}

struct RunningJoin {
    run: ExtentRun,
    generation: GenStamp,
    min_replicas: u8,
    deadline: Instant,
    /// The checksum or error of each replica; `None` while its result is pending.
    replicas: BTreeMap<StorageId, Option<Result<u32, String>>>,
}

impl Compaction {
    pub(super) fn new(now: Instant, interval: Duration) -> Self {
        Self {
            next_pass_at: now + interval,
            full_pass_due: now,
            pass: None,
            queued_runs: VecDeque::new(),
            session: LeaderSession::new(CLIENT_NAME),
            running_joins: BTreeMap::new(),
        }
    }

    fn is_idle(&self) -> bool {
        self.pass.is_none() && self.queued_runs.is_empty() && self.running_joins.is_empty()
    }
}

impl LeaderTask for Compaction {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Compaction)
    }

    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if ctx.is_suspended(self.kind()) || ctx.status.restore.is_reconciling() {
            ctx.status.grace.set_compacted(ctx.status.grace.reclaimed());
            for block in std::mem::take(&mut self.running_joins).into_keys() {
                ctx.status.orders.withdraw(block);
            }
            self.session.abandon();
            return Ok(NextStep::Wait);
        }
        for GatheredReplica { block, storage, checksum } in std::mem::take(&mut events.gathered) {
            ctx.status.orders.finish_step(block, storage);
            if let Some(RunningJoin { replicas, .. }) = self.running_joins.get_mut(&block)
                && let Some(result) = replicas.get_mut(&storage)
            {
                *result = Some(checksum);
            }
        }
        let can_finish = self.finish_joins(ctx);
        self.find_runs(ctx)?;
        let max_running = || {
            (ctx.datanodes.repair_facts().members.len() / VOLUMES_PER_RUN)
                .clamp(MIN_RUNNING, namespace::MAX_PENDING / 2)
        };
        let started = Instant::now();
        while !self.queued_runs.is_empty()
            && started.elapsed() < STEP_TIME
            && self.running_joins.len() < max_running()
            && let Some((kind, run)) = self.queued_runs.pop_front()
        {
            self.begin_join(ctx, kind, run)?;
        }
        let can_begin = !self.queued_runs.is_empty() && self.running_joins.len() < max_running();
        let is_idle = self.is_idle();
        self.session.maintain(ctx, is_idle);
        ctx.status
            .counters
            .set_remaining(BackgroundTask::Compaction, self.queued_runs.len() + self.running_joins.len());
        let can_scan =
            self.pass.as_ref().is_some_and(CompactionPass::is_scanning) && self.queued_runs.len() < MAX_QUEUED_RUNS;
        Ok(NextStep::now_if(can_finish || can_begin || can_scan))
    }
}

impl Compaction {
    /// Continues the pass by one page. It ends when its runs are rewritten.
    fn find_runs(&mut self, ctx: &LeaderContext) -> Result<(), ViewError> {
        let now = Instant::now();
        let reclaimed = ctx.status.grace.reclaimed();
        let is_requested = reclaimed > ctx.status.grace.compacted();
        if self.is_idle() && (now >= self.next_pass_at || is_requested) {
            let files = ctx.status.candidates.take_files();
            let is_full = is_requested || now >= self.full_pass_due;
            self.pass = Some(CompactionPass::new(now, reclaimed, (!is_full).then_some(files)));
        }
        let Some(pass) = self.pass.as_mut().filter(|_| self.queued_runs.len() < MAX_QUEUED_RUNS) else { return Ok(()) };
        if pass.is_scanning() {
            let runs = pass.advance(&ctx.store.state().snapshot_for_scan())?;
            // A run may be blocked by a writer, so queue its file for the next pass.
            let files = runs.iter().map(|(_, run)| run.inode).collect();
            ctx.status.candidates.add(WorkCandidates { files, ..WorkCandidates::default() });
            self.queued_runs.extend(runs);
        } else if self.queued_runs.is_empty() && self.running_joins.is_empty() {
            let expects_sparse = ctx.level >= margin::SINCE
                && (is_requested || !pass.is_full() || ctx.status.redundancy.has_sparse_blocks());
            if !(expects_sparse && pass.start_sparse_search()) {
                let interval = ctx.settings.compaction.compaction_interval;
                self.next_pass_at = pass.next_due(now, interval);
                if pass.is_full() {
                    self.full_pass_due = self.next_pass_at;
                    self.next_pass_at = self.next_pass_at.min(now + interval);
                }
                ctx.status.grace.set_compacted(pass.reclaimed);
                self.pass = None;
            }
        }
        Ok(())
    }

    /// Returns the part of a run that fits in one block. The rest of a sparse run is queued again.
    fn fit_to_block(
        &mut self,
        ctx: &LeaderContext,
        (kind, mut run): (RunKind, ExtentRun),
        file: &Attributes,
    ) -> Option<ExtentRun> {
        if kind == RunKind::Sparse {
            if let Some(rest) = run.split_off(file.block_size) {
                self.queued_runs.push_front((kind, rest));
            }
            return Some(run);
        }
        let quiet_time = ctx.settings.compaction.compaction_interval.saturating_mul(QUIET_INTERVALS);
        let is_busy = wall_clock().since(file.ctime) < quiet_time;
        run.truncated_to(file.block_size).filter(|run| !(is_busy && run.is_mostly_remnants()))
    }

    /// Allocates a block for a run and orders its targets to gather it. A run that is skipped is found again by a later
    /// pass.
    fn begin_join(&mut self, ctx: &LeaderContext, kind: RunKind, run: ExtentRun) -> Result<(), ViewError> {
        let place = namespace::command::PathRef { base: run.inode, path: Vec::new() };
        let guard = ctx.store.state();
        let state = guard.snapshot();
        let file = match query::stat(&state, AccessContext::SYSTEM, &place) {
            // A file that is leased to a writer cannot be changed.
            Ok(file) if file.kind == InodeKind::File && !file.writing => file,
            Ok(_) | Err(QueryError::Refused(_)) => return Ok(()),
            Err(QueryError::View(error)) => return Err(error),
        };
        let Some(run) = self.fit_to_block(ctx, (kind, run), &file) else { return Ok(()) };
        let facts = ctx.datanodes.repair_facts();
        let Some((pieces, sources)) = locate_pieces(ctx, &state, &run, &facts)? else {
            debug!(inode = %run.inode, "compaction skipped: some bytes are unreadable");
            return Ok(());
        };
        drop(state);
        drop(guard);
        let min_replicas = ctx.settings.min_replicas_of(file.replication);
        let Some(targets) = choose_targets(ctx, (kind, &run), (&file, &sources), &facts) else { return Ok(()) };
        let new_block =
            self.session.allocate(ctx, file.replication, vec![targets.clone()]).and_then(|mut blocks| blocks.pop());
        let Some(NewBlock { block, generation, .. }) = new_block else { return Ok(()) };
        info!(inode = %run.inode, pieces = run.pieces.len(), bytes = %run.bytes(), %block, ?kind, "compacting extents");
        let rate = ctx.settings.compaction.compaction_rate.get();
        for target in &targets {
            let task = v1::GatherReplica {
                storage: target.storage.as_bytes().to_vec(),
                block: Some(block.into()),
                generation: generation.get(),
                pieces: pieces.clone(),
                rate,
            };
            ctx.status.orders.order(block, *target, v1::task::Kind::Gather(task));
        }
        let transfer_time = Duration::from_secs(MIN_RUNNING as u64 * run.bytes().get().checked_div(rate).unwrap_or(0));
        let deadline = Instant::now() + ctx.settings.repair.copy_timeout + transfer_time;
        let replicas = targets.iter().map(|target| (target.storage, None)).collect();
        self.running_joins.insert(block, RunningJoin { run, generation, min_replicas, deadline, replicas });
        Ok(())
    }

    /// Finishes the joins that have all results or have timed out. Returns whether it ran out of time for this step.
    fn finish_joins(&mut self, ctx: &LeaderContext) -> bool {
        if self.running_joins.is_empty() {
            return false;
        }
        let now = Instant::now();
        let facts = ctx.datanodes.repair_facts();
        let is_lost =
            |storage: &StorageId| facts.members.get(storage).is_none_or(|member| member.liveness == Liveness::Dead);
        for (storage, result) in self.running_joins.values_mut().flat_map(|join| &mut join.replicas) {
            if result.is_none() && is_lost(storage) {
                *result = Some(Err("its datanode is lost".to_owned()));
            }
        }
        let is_finished = |join: &RunningJoin| now >= join.deadline || join.replicas.values().all(Option::is_some);
        let finished_blocks: Vec<BlockId> =
            self.running_joins.iter().filter(|(_, join)| is_finished(join)).map(|(block, _)| *block).collect();
        for block in finished_blocks {
            ctx.status.orders.withdraw(block);
            let Some(join) = self.running_joins.remove(&block) else { continue };
            let inode = join.run.inode;
            match finish_join(ctx, &mut self.session, block, join) {
                Ok(()) => ctx.status.counters.record_done(BackgroundTask::Compaction, 1),
                Err(reason) => {
                    debug!(%block, %inode, reason, "compaction failed");
                    ctx.status.counters.record_failure(BackgroundTask::Compaction);
                    self.session.release(ctx, vec![block]);
                }
            }
            if now.elapsed() >= STEP_TIME {
                return true;
            }
        }
        false
    }
}

/// Returns the volumes for the new block, unless they would give it a lower margin than its sources have.
fn choose_targets(
    ctx: &LeaderContext,
    (kind, run): (RunKind, &ExtentRun),
    (file, sources): (&Attributes, &[BlockRow]),
    facts: &ClusterFacts,
) -> Option<Vec<BlockLocation>> {
    let mut row = BlockRow {
        spread: file.spread,
        class: file.class,
        committed_at: sources.iter().filter_map(|source| source.committed_at).max(),
        was_coded: sources.iter().any(BlockRow::has_been_coded).then_some(true),
        ..BlockRow::new(GenStamp::FIRST, BlockState::Committed, file.replication, Vec::new())
    };
    let request = PlacementRequest {
        replicas: u8::try_from(facts.copies(&row)).unwrap_or(u8::MAX),
        min_replicas: ctx.settings.min_replicas_of(file.replication),
        block_size: run.bytes(),
        exclude: &[],
        only_node: None,
        writer_host: None,
        spread: file.spread,
        medium: facts.goal(&row).stage.medium,
        seed: run.inode.get() ^ run.pieces[0].offset,
    };
    let purpose = if kind == RunKind::Sparse { Purpose::FreeingSpace } else { Purpose::Protection };
    let targets = ctx.datanodes.targets_for(purpose, &request);
    row.replicas = targets.inspect_err(|reason| debug!(%reason, "compaction postponed: no targets")).ok()?;
    // Assume that a coded source has the full host margin that the new block requires.
    let coded_margin = Margin { hosts: facts.wanted_margin(&row).hosts, racks: 0 };
    let margin =
        |source: &BlockRow| if source.stripe.is_some() { coded_margin } else { availability::margin(source, facts) };
    let source_margin = sources.iter().map(margin).fold(Margin::LOST, Margin::most);
    availability::keeps_margin(&row, source_margin, facts).then_some(row.replicas)
}

/// The pieces that a datanode gathers, and the rows of their blocks.
type Pieces = (Vec<v1::GatherPiece>, Vec<BlockRow>);

/// Returns the pieces of a run with their sources, or `None` if any piece is unreadable.
fn locate_pieces(
    ctx: &LeaderContext,
    state: &impl View,
    run: &ExtentRun,
    facts: &ClusterFacts,
) -> Result<Option<Pieces>, ViewError> {
    let mut rows = Vec::with_capacity(run.pieces.len());
    let mut pieces = Vec::with_capacity(run.pieces.len());
    for piece in &run.pieces {
        let row = query::block(state, piece.block)?;
        let Some(row) = row.filter(|row| row.state == BlockState::Committed) else { return Ok(None) };
        let mut sources: Vec<(Liveness, BlockLocation)> = row
            .replicas
            .iter()
            .filter_map(|location| Some((facts.members.get(&location.storage)?.liveness, *location)))
            .filter(|(liveness, _)| *liveness != Liveness::Dead)
            .collect();
        sources.sort_by_key(|(liveness, _)| *liveness);
        let sources: Vec<BlockLocation> = sources.into_iter().map(|(_, location)| location).take(MAX_SOURCES).collect();
        if sources.is_empty() {
            return Ok(None);
        }
        pieces.push(v1::GatherPiece {
            block: Some(piece.block.into()),
            generation: row.generation.get(),
            offset: piece.block_offset.get(),
            length: piece.length.get(),
            sources: ctx.datanodes.locations(&sources),
            token: None,
        });
        rows.push(row);
    }
    Ok(Some((pieces, rows)))
}

fn finish_join(
    ctx: &LeaderContext,
    session: &mut LeaderSession,
    block: BlockId,
    join: RunningJoin,
) -> Result<(), String> {
    let RunningJoin { run, generation, min_replicas, replicas, .. } = join;
    let (written_replicas, failures) = partition_results(replicas);
    for (storage, reason) in &failures {
        ctx.metrics.task_failed("gather");
        warn!(%block, %storage, reason, "compaction of a replica failed");
    }
    let mut checksums: Vec<u32> = written_replicas.iter().map(|(_, checksum)| *checksum).collect();
    checksums.sort_unstable();
    checksums.dedup();
    // All replicas must be identical (invariant 2).
    if checksums.len() > 1 {
        error!(%block, inode = %run.inode, made = ?written_replicas, "compacted replicas of the same data differ");
        return Err("replicas of the same data differ".to_owned());
    }
    if written_replicas.len() < usize::from(min_replicas) {
        return Err(format!("{} replicas were written, but {min_replicas} are needed", written_replicas.len()));
    }
    let replicas = written_replicas.into_iter().map(|(storage, _)| storage).collect();
    let join = Command::JoinExtents(JoinExtents {
        inode: run.inode,
        block: BlockDone { block, generation, length: run.bytes(), replicas },
        min_replicas,
        grace_nanos: ctx.delete_grace(),
        pieces: run.pieces,
    });
    session.propose(ctx, join).map(drop)
}

/// The written replicas with their checksums, and the failed ones with their errors.
type GatherResults = (Vec<(StorageId, u32)>, Vec<(StorageId, String)>);

fn partition_results(replicas: BTreeMap<StorageId, Option<Result<u32, String>>>) -> GatherResults {
    let mut written_replicas = Vec::new();
    let mut failures = Vec::new();
    for (storage, result) in replicas {
        match result {
            Some(Ok(checksum)) => written_replicas.push((storage, checksum)),
            Some(Err(reason)) => failures.push((storage, reason)),
            None => failures.push((storage, "its datanode did not reply in time".to_owned())),
        }
    }
    (written_replicas, failures)
}
