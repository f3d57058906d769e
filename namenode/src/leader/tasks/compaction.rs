//! Joins the short extents of files that were written in small pieces.
//!
//! A pass over all extents finds runs that are worth it (`namespace::compaction`). For each, a block is allocated in advance by a
//! session of the leader's own, and every datanode that is to have a replica of it gathers the bytes for itself. When they are
//! there, `JoinExtents` puts the block in the place of what the file still holds of the run.
//!
//! 1. What is under way is known to this leader only. With it goes its session, and with that the blocks that are in no file.
//! 2. A block is put into a file only if all its replicas came out alike: each was made of bytes that were checked, and what
//!    one alone got wrong after that is seen here.
//! 3. A few runs are under way at once. The pass waits for them, so nothing grows.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use namespace::command::{BlockDone, Command, JoinExtents, NewBlock};
use namespace::compaction::{ExtentRun, Planner};
use namespace::query;
use namespace::repair::{Facts, Liveness};
use namespace::row::{BlockLocation, BlockState, Kind};
use namespace::view::{View, ViewError};
use namespace::{Caller, QueryError};
use proto::v1;
use tracing::{debug, error, info, warn};
use types::{BlockId, GenStamp, InodeId, StorageId};

use super::{BackgroundTask, Next, Task};
use crate::datanodes::PlacementRequest;
use crate::leader::context::Context;
use crate::leader::events::{Events, GatheredReplica};
use crate::leader::session::LeaderSession;

/// Extents looked at in one go.
const PAGE: usize = 1000;
/// The pause after a pass lasts at least this many times as long as its scans, however many extents there are.
const SHARE: u32 = 20;
/// Runs under way at a time, and found beyond these.
const AT_ONCE: usize = 4;
const WAITING: usize = 64;
/// Replicas that are named as sources of one piece.
const SOURCES: usize = 3;
/// What stands for the leader among the clients.
const CLIENT: &str = "compaction of the leading namenode";

/// The compaction of one term.
pub(super) struct Compaction {
    due: Instant,
    pass: Option<Pass>,
    waiting: VecDeque<ExtentRun>,
    session: LeaderSession,
    running: BTreeMap<BlockId, Gathering>,
}

struct Pass {
    started: Instant,
    /// The time spent reading extents, without the waits for datanodes.
    scan_time: Duration,
    after: Option<(InodeId, u64)>,
    planner: Planner,
}

impl Pass {
    fn new(started: Instant) -> Self {
        Self { started, scan_time: Duration::ZERO, after: None, planner: Planner::default() }
    }

    /// Returns when the next pass begins, if this one ends at `now`.
    fn next_due(&self, now: Instant, interval: Duration) -> Instant {
        (self.started + interval).max(now + self.scan_time.saturating_mul(SHARE))
    }
}

struct Gathering {
    run: ExtentRun,
    generation: GenStamp,
    least: u8,
    given_up_at: Instant,
    /// What each of the replicas became; not known yet.
    replicas: BTreeMap<StorageId, Option<Result<u32, String>>>,
}

impl Compaction {
    pub(super) fn new(now: Instant, interval: Duration) -> Self {
        Self {
            due: now + interval,
            pass: None,
            waiting: VecDeque::new(),
            session: LeaderSession::new(CLIENT),
            running: BTreeMap::new(),
        }
    }

    fn is_idle(&self) -> bool {
        self.pass.is_none() && self.waiting.is_empty() && self.running.is_empty()
    }
}

impl Task for Compaction {
    fn kind(&self) -> Option<BackgroundTask> {
        Some(BackgroundTask::Compaction)
    }

    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, events: &mut Events) -> Result<Next, ViewError> {
        if ctx.is_held(self.kind()) {
            for block in std::mem::take(&mut self.running).into_keys() {
                ctx.status.orders.withdraw(block);
            }
            self.session.abandon();
            return Ok(Next::Wait);
        }
        for GatheredReplica { block, storage, checksum } in std::mem::take(&mut events.gathered) {
            ctx.status.orders.ordered(block, storage);
            if let Some(Gathering { replicas, .. }) = self.running.get_mut(&block)
                && let Some(result) = replicas.get_mut(&storage)
            {
                *result = Some(checksum);
            }
        }
        self.finish_joins(ctx);
        self.look_for_runs(ctx)?;
        while self.running.len() < AT_ONCE
            && let Some(run) = self.waiting.pop_front()
        {
            self.begin_join(ctx, run)?;
        }
        let is_idle = self.is_idle();
        self.session.maintain(ctx, is_idle);
        ctx.status.counters.left(BackgroundTask::Compaction, self.waiting.len() + self.running.len());
        Ok(Next::now_if(self.pass.is_some() && self.waiting.len() < WAITING))
    }
}

impl Compaction {
    /// Goes on with the pass over all extents, by one page.
    fn look_for_runs(&mut self, ctx: &Context) -> Result<(), ViewError> {
        let now = Instant::now();
        if self.pass.is_none() && now >= self.due && self.is_idle() {
            self.pass = Some(Pass::new(now));
        }
        let Some(pass) = self.pass.as_mut().filter(|_| self.waiting.len() < WAITING) else { return Ok(()) };
        let page = query::all_extents(&ctx.store.state().snapshot(), pass.after, PAGE)?;
        for (inode, extent) in &page {
            self.waiting.extend(pass.planner.next(*inode, *extent));
        }
        pass.after = page.last().map(|(inode, extent)| (*inode, extent.offset));
        pass.scan_time += now.elapsed();
        if page.len() < PAGE {
            self.waiting.extend(pass.planner.end());
            debug!(took = ?pass.scan_time, "scan for short extents finished");
            self.due = pass.next_due(Instant::now(), ctx.settings.compaction.compaction_interval);
            self.pass = None;
        }
        Ok(())
    }

    /// Has a run gathered. One that cannot be is found again by a later pass.
    fn begin_join(&mut self, ctx: &Context, run: ExtentRun) -> Result<(), ViewError> {
        let place = namespace::command::Where { base: run.inode, path: Vec::new() };
        let held = ctx.store.state();
        let state = held.snapshot();
        let file = match query::stat(&state, Caller::SYSTEM, &place) {
            // Who writes it with a lease of its own keeps everybody else from it.
            Ok(file) if file.kind == Kind::File && !file.writing => file,
            Ok(_) | Err(QueryError::Refused(_)) => return Ok(()),
            Err(QueryError::View(error)) => return Err(error),
        };
        let Some(run) = run.that_fits(file.block_size) else { return Ok(()) };
        let Some(pieces) = pieces(ctx, &state, &run, &ctx.datanodes.repair_facts())? else {
            debug!(inode = %run.inode, "compaction skipped: some bytes are unreadable");
            return Ok(());
        };
        let committed_at = query::latest_commit(&state, run.pieces.iter().map(|piece| piece.block))?;
        let age = namespace::class::age(committed_at, crate::clock::wall_clock());
        let medium = ctx.datanodes.classes().goal_at(file.class, age).stage.medium;
        drop(state);
        drop(held);
        let (replicas, least) = (file.replication, ctx.settings.min_replicas_of(file.replication));
        let seed = run.inode.get() ^ run.pieces[0].offset;
        let (block_size, spread) = (run.bytes(), file.spread);
        let wish =
            PlacementRequest { replicas, least, block_size, exclude: &[], writer_host: None, spread, medium, seed };
        let targets = match ctx.datanodes.targets(&wish) {
            Ok(targets) => targets,
            Err(reason) => {
                debug!(%reason, "compaction postponed: no targets");
                return Ok(());
            }
        };
        let allocated = self.session.allocate(ctx, replicas, vec![targets.clone()]).and_then(|mut blocks| blocks.pop());
        let Some(NewBlock { block, generation, .. }) = allocated else { return Ok(()) };
        info!(inode = %run.inode, pieces = run.pieces.len(), bytes = %run.bytes(), %block, "compacting short extents");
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
        let paced = Duration::from_secs(AT_ONCE as u64 * run.bytes().get().checked_div(rate).unwrap_or(0));
        let given_up_at = Instant::now() + ctx.settings.repair.copy_timeout + paced;
        let replicas = targets.iter().map(|target| (target.storage, None)).collect();
        self.running.insert(block, Gathering { run, generation, least, given_up_at, replicas });
        Ok(())
    }

    /// Ends the joins of which all is known, or whose time is over.
    fn finish_joins(&mut self, ctx: &Context) {
        if self.running.is_empty() {
            return;
        }
        let (now, facts) = (Instant::now(), ctx.datanodes.repair_facts());
        let is_lost =
            |storage: &StorageId| facts.members.get(storage).is_none_or(|member| member.liveness == Liveness::Dead);
        for (storage, result) in self.running.values_mut().flat_map(|gathering| &mut gathering.replicas) {
            if result.is_none() && is_lost(storage) {
                *result = Some(Err("its datanode is lost".to_owned()));
            }
        }
        let is_over =
            |gathering: &Gathering| now >= gathering.given_up_at || gathering.replicas.values().all(Option::is_some);
        let over: Vec<BlockId> =
            self.running.iter().filter(|(_, gathering)| is_over(gathering)).map(|(block, _)| *block).collect();
        for block in over {
            ctx.status.orders.withdraw(block);
            let Some(gathering) = self.running.remove(&block) else { continue };
            let inode = gathering.run.inode;
            match finish_join(ctx, &mut self.session, block, gathering) {
                Ok(()) => ctx.status.counters.done(BackgroundTask::Compaction, 1),
                Err(reason) => {
                    debug!(%block, %inode, reason, "compaction failed");
                    ctx.status.counters.failed(BackgroundTask::Compaction);
                    self.session.release(ctx, vec![block]);
                }
            }
        }
    }
}

/// What is to be read where; nothing if some of it cannot be read.
fn pieces(
    ctx: &Context,
    state: &impl View,
    run: &ExtentRun,
    facts: &Facts,
) -> Result<Option<Vec<v1::GatherPiece>>, ViewError> {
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
        let sources: Vec<BlockLocation> = sources.into_iter().map(|(_, location)| location).take(SOURCES).collect();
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
    }
    Ok(Some(pieces))
}

fn finish_join(ctx: &Context, own: &mut LeaderSession, block: BlockId, gathering: Gathering) -> Result<(), String> {
    let Gathering { run, generation, least, replicas, .. } = gathering;
    let (made, failed) = sort(replicas);
    for (storage, reason) in &failed {
        ctx.metrics.task_failed("gather");
        warn!(%block, %storage, reason, "compaction of a replica failed");
    }
    let mut sums: Vec<u32> = made.iter().map(|(_, sum)| *sum).collect();
    sums.sort_unstable();
    sums.dedup();
    // Invariant 2.
    if sums.len() > 1 {
        error!(%block, inode = %run.inode, ?made, "compacted replicas of the same data differ");
        return Err("replicas of the same data differ".to_owned());
    }
    if made.len() < usize::from(least) {
        return Err(format!("{} replicas were written, but {least} are needed", made.len()));
    }
    let replicas = made.into_iter().map(|(storage, _)| storage).collect();
    let join = Command::JoinExtents(JoinExtents {
        inode: run.inode,
        block: BlockDone { block, generation, length: run.bytes(), replicas },
        min_replicas: least,
        grace_nanos: ctx.delete_grace(),
        pieces: run.pieces,
    });
    own.propose(ctx, join).map(drop)
}

/// Replicas that were made, with their checksums, and those that were not, with the reason.
type GatherResults = (Vec<(StorageId, u32)>, Vec<(StorageId, String)>);

fn sort(replicas: BTreeMap<StorageId, Option<Result<u32, String>>>) -> GatherResults {
    let (mut made, mut failed) = (Vec::new(), Vec::new());
    for (storage, result) in replicas {
        match result {
            Some(Ok(sum)) => made.push((storage, sum)),
            Some(Err(reason)) => failed.push((storage, reason)),
            None => failed.push((storage, "its datanode did not reply in time".to_owned())),
        }
    }
    (made, failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scanning_postpones_the_next_pass() {
        let start = Instant::now();
        let next = |scan_seconds, pass_seconds| {
            let pass = Pass { scan_time: Duration::from_secs(scan_seconds), ..Pass::new(start) };
            (pass.next_due(start + Duration::from_secs(pass_seconds), Duration::from_secs(60)) - start).as_secs()
        };
        assert_eq!([next(0, 0), next(1, 30), next(1, 600), next(100, 100)], [60, 60, 620, 2100]);
    }
}
