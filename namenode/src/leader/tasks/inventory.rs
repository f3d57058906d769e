//! Compares what the disks hold with what the state says they hold.
//!
//! A storage is due when its datanode or the leader is new to the other, when a change was missed, and every
//! `digest_interval`. Then its digests are compared with those of a pass over its blocks. Of the buckets that differ,
//! another pass collects what the state says, a bounded number at a time, and the datanode lists them page by page. Each
//! difference is decided on the row as it is then (`namespace::inventory`).
//!
//! The passes take a page of blocks in each round, from a snapshot of their own each: nothing waits for them.

mod passes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::command::{AddReplica, Command, DropUnlisted, OrphanReplica};
use namespace::inventory::{self, Difference, ExpectedReplica, Page, Verdict};
use namespace::query;
use namespace::repair::{self, Facts, Urgency};
use namespace::replica_index::BlockCursor;
use namespace::restore;
use namespace::row::{BlockLocation, BlockRow};
use namespace::view::ViewError;
use tracing::{debug, info, warn};
use types::inventory::{Digest, ReplicaChange, Stored};
use types::{BlockId, StorageId};

use super::repair::{CopyOrder, order_copy};
use super::{LOOK, Next, Task, Timer};
use crate::leader::context::Context;
use crate::leader::events::Events;
use crate::leader::inventories::InventoryBucket;
use passes::{Collected, Collecting, Summing};

/// Rows looked at in one go.
const PAGE: usize = 1000;
/// Replicas that the state says are in the buckets of one pass; at least one bucket is always taken.
const COLLECTED: u64 = 200_000;
/// A bucket whose next page does not come for so long is left for the next comparison.
const PATIENCE: Duration = Duration::from_secs(60);
/// A pass begins when no more digests have arrived for this time, or after the longer one.
const SETTLE: Duration = Duration::from_millis(200);
const MAX_SETTLE: Duration = Duration::from_secs(10);
/// Replicas in one command.
const DROPPED: usize = 1000;
/// A comparison that found more to do than it could is made again after so long.
const AGAIN: Duration = Duration::from_secs(5);
/// Regular comparisons take at most this part of the time.
const SHARE: u32 = 10;
/// A block that is found through the replica index costs about as much as this many in a scan of all blocks, for each of three replicas.
const INDEX_COST: usize = 12;
/// No more digests are compared while this many buckets wait to be listed.
const MAX_WAITING: usize = 100_000;
/// Buckets whose difference is remembered as harmless. Others are listed at each comparison.
const MAX_SETTLED: usize = 1_000_000;
/// Unexpected replicas that wait for the end of a copy of their block. The next comparison finds others.
const MAX_POSTPONED: usize = 10_000;

/// The comparison of one term.
pub(super) struct Inventory {
    /// When every storage is due again.
    due: Instant,
    /// No regular comparison begins before this time, which each step of a pass postpones.
    rested: Instant,
    step: Step,
    /// Buckets that differ and are not looked at yet.
    waiting: BTreeMap<InventoryBucket, Waiting>,
    /// Buckets that differ for good reasons, as long as the difference of their digests stays.
    settled: BTreeMap<InventoryBucket, Digest>,
    /// A finished pass with differences that are not among the waiting ones yet.
    summed: Option<Summing>,
    postponed: Vec<(BlockLocation, Stored)>,
    poll: Timer,
    /// Something was found that could not be done yet.
    unfinished: bool,
    /// The same, not counting deletions: the state does not describe the disks yet.
    deferred: bool,
}

#[derive(Debug, Clone, Copy)]
struct Waiting {
    /// About how many replicas the state says are in it.
    replicas: u64,
    /// The digest of the disk minus that of the state, if they were compared.
    difference: Option<Digest>,
}

enum Step {
    Idle { ready: Option<DigestArrivals> },
    Summing(Summing),
    Collecting(Collecting),
    Listing(Listing),
}

/// The digests that wait for a pass.
struct DigestArrivals {
    count: usize,
    first: Instant,
    last: Instant,
}

impl DigestArrivals {
    fn have_ended(&mut self, count: usize, now: Instant) -> bool {
        if std::mem::replace(&mut self.count, count) != count {
            self.last = now;
        }
        now - self.last >= SETTLE || now - self.first >= MAX_SETTLE
    }
}

struct Listing {
    open: BTreeMap<InventoryBucket, Open>,
}

/// A bucket that is being listed.
struct Open {
    collected: Collected,
    since: Instant,
    acted: bool,
}

impl Inventory {
    pub(super) fn new(now: Instant, interval: Duration) -> Self {
        Self {
            due: now + interval,
            rested: now,
            step: Step::Idle { ready: None },
            waiting: BTreeMap::new(),
            settled: BTreeMap::new(),
            summed: None,
            postponed: Vec::new(),
            poll: Timer(now),
            unfinished: false,
            deferred: false,
        }
    }
}

/// What disks have beside what the state lists, by storage.
#[derive(Default)]
struct Orphans {
    /// To be dropped.
    drops: BTreeMap<StorageId, (BlockLocation, Vec<OrphanReplica>)>,
    /// Of inodes that were never handed out: the first, and how many.
    strangers: BTreeMap<StorageId, (BlockId, u64)>,
    /// To be listed without a copy order, in safe mode and after a restore.
    adoptions: Vec<Command>,
    /// Their blocks are being copied.
    postponed: Vec<(BlockLocation, Stored)>,
    /// There is no room for the order that a replica needs.
    deferred: bool,
}

impl Task for Inventory {
    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, events: &mut Events) -> Result<Next, ViewError> {
        let facts = ctx.datanodes.repair_facts();
        let mut found = Orphans::default();
        if self.poll.is_due(LOOK) {
            for (location, stored) in std::mem::take(&mut self.postponed) {
                decide(ctx, location, &Difference::Unexpected(stored), &facts, &mut found)?;
            }
        }
        for (location, delta) in std::mem::take(&mut events.changes) {
            self.changed(ctx, location, &delta, &facts, &mut found)?;
        }
        for (place, page) in std::mem::take(&mut events.pages) {
            self.listed(ctx, place, &page, &facts, &mut found)?;
        }
        for (storage, (first, replicas)) in found.strangers {
            warn!(
                %storage, replicas, %first,
                "keeping replicas of inodes that were never allocated; does the disk belong to another state?"
            );
        }
        for commands in found.adoptions.chunks(DROPPED) {
            for error in ctx.propose(commands.to_vec()).into_iter().filter_map(Result::err) {
                debug!(%error, "cannot add a discovered replica");
            }
        }
        self.postponed.extend(found.postponed.into_iter().take(MAX_POSTPONED - self.postponed.len()));
        self.deferred |= found.deferred;
        // A volume that has just returned may hold parity that is still to be adopted.
        let may_drop =
            |storage: &StorageId, _: &mut _| ctx.may_delete() && !ctx.status.restore.is_unreconciled(*storage);
        drop_orphans(ctx, found.drops.extract_if(.., may_drop).collect());
        self.unfinished |= found.deferred || !found.drops.is_empty();
        let started = Instant::now();
        let is_scanning = matches!(self.step, Step::Summing(_) | Step::Collecting(_));
        self.compare(ctx, &facts)?;
        if is_scanning {
            self.rested = self.rested.max(started) + started.elapsed() * SHARE;
        }
        Ok(Next::now_if(matches!(self.step, Step::Summing(_) | Step::Collecting(_))))
    }
}

impl Inventory {
    /// Goes on with the comparison.
    fn compare(&mut self, ctx: &Context, facts: &Facts) -> Result<(), ViewError> {
        match &mut self.step {
            Step::Idle { ready } => {
                let now = Instant::now();
                // A reconciliation waits for the end of all comparisons, which regular ones could postpone for ever.
                if now >= self.due.max(self.rested) && (self.deferred || !ctx.status.restore.is_reconciling()) {
                    self.due = now + ctx.settings.repair.digest_interval;
                    self.deferred = false;
                    ctx.status.inventories.all_due();
                }
                let count = ctx.status.inventories.count_ready();
                let has_room = self.waiting.len() < MAX_WAITING;
                if has_room && self.summed.is_some() {
                    self.summed.take_if(|summed| summed.take_differences(&mut self.settled, &mut self.waiting));
                } else if has_room && count > 0 {
                    if ready.get_or_insert(DigestArrivals { count, first: now, last: now }).have_ended(count, now) {
                        let disks = ctx.status.inventories.take_due();
                        let cursor = cursor_over(ctx, disks.keys().copied().collect(), facts)?;
                        self.step = Step::Summing(Summing::new(disks, cursor));
                    }
                } else if !self.waiting.is_empty() {
                    self.step = collect(ctx, &mut self.waiting, facts)?;
                } else {
                    if std::mem::take(&mut self.unfinished) {
                        self.due = self.due.min(now + AGAIN);
                    }
                    if !self.deferred {
                        ctx.status.inventories.end_comparison();
                    }
                }
                Ok(())
            }
            Step::Summing(summing) => {
                if summing.page(&ctx.store.state().snapshot_for_scan())?
                    && let Step::Summing(summed) = std::mem::replace(&mut self.step, Step::Idle { ready: None })
                {
                    self.summed = Some(summed);
                }
                Ok(())
            }
            Step::Collecting(collecting) => {
                if collecting.page(&ctx.store.state().snapshot_for_scan())? {
                    let expected = std::mem::take(&mut collecting.expected);
                    self.step = list(ctx, expected);
                }
                Ok(())
            }
            Step::Listing(listing) => {
                listing.open.retain(|place, open| {
                    let waits = open.since.elapsed() < PATIENCE;
                    if !waits {
                        warn!(storage = %place.0, bucket = place.1.number(), "inventory request unanswered");
                        ctx.status.inventories.ask_no_more(place);
                        self.deferred = true;
                        self.unfinished = true;
                    }
                    waits
                });
                if listing.open.is_empty() {
                    self.step = Step::Idle { ready: None };
                }
                Ok(())
            }
        }
    }

    /// A datanode said what happened to a replica.
    fn changed(
        &mut self,
        ctx: &Context,
        location: BlockLocation,
        delta: &ReplicaChange,
        facts: &Facts,
        found: &mut Orphans,
    ) -> Result<(), ViewError> {
        let difference = match delta {
            ReplicaChange::Stored(stored) => Difference::Unexpected(*stored),
            ReplicaChange::Deleted { block, .. } => Difference::Missing(*block),
            ReplicaChange::Left { block, generation } => Difference::Left { block: *block, generation: *generation },
            ReplicaChange::BucketMismatch(bucket) => {
                let waiting = Waiting { replicas: PAGE as u64, difference: None };
                self.waiting.entry((location.storage, *bucket)).or_insert(waiting);
                return Ok(());
            }
            // It is recorded already.
            ReplicaChange::Bad { .. } => return Ok(()),
        };
        decide(ctx, location, &difference, facts, found).map(drop)
    }

    fn listed(
        &mut self,
        ctx: &Context,
        place: InventoryBucket,
        page: &Page,
        facts: &Facts,
        found: &mut Orphans,
    ) -> Result<(), ViewError> {
        let Step::Listing(listing) = &mut self.step else { return Ok(()) };
        let Some(open) = listing.open.get_mut(&place) else { return Ok(()) };
        let Some(node) = ctx.status.inventories.node_of(place.0) else { return Ok(()) };
        if !ctx.status.inventories.is_answered(&place, page) {
            return Ok(());
        }
        let location = BlockLocation { node, storage: place.0 };
        for difference in inventory::compare(&open.collected.expected, page) {
            open.acted |= decide(ctx, location, &difference, facts, found)?;
        }
        open.since = Instant::now();
        match page.until {
            Some(until) => ctx.status.inventories.ask(place, Some(until)),
            None => {
                if let (false, Some(difference)) = (open.acted, open.collected.difference)
                    && self.settled.len() < MAX_SETTLED
                {
                    self.settled.insert(place, difference);
                }
                listing.open.remove(&place);
            }
        }
        Ok(())
    }
}

/// Takes as many buckets as one pass may collect.
fn collect(ctx: &Context, waiting: &mut BTreeMap<InventoryBucket, Waiting>, facts: &Facts) -> Result<Step, ViewError> {
    let mut expected = BTreeMap::new();
    let mut room = COLLECTED;
    while let Some((place, Waiting { replicas, difference })) = waiting.pop_first() {
        expected.insert(place, Collected { difference, expected: BTreeMap::new() });
        room = room.saturating_sub(replicas);
        if waiting.first_key_value().is_none_or(|(_, next)| next.replicas > room) {
            break;
        }
    }
    let storages: BTreeSet<StorageId> = expected.keys().map(|(storage, _)| *storage).collect();
    let removals = Vec::from_iter(storages);
    let cursor = cursor_over(ctx, removals.clone(), facts)?;
    Ok(Step::Collecting(Collecting { cursor, expected, removals, last_removal: None }))
}

/// Returns the cheaper of the two cursors that cover the blocks of some volumes.
fn cursor_over(ctx: &Context, volumes: Vec<StorageId>, facts: &Facts) -> Result<BlockCursor, ViewError> {
    match volumes.len() * INDEX_COST > facts.members.len() {
        true => Ok(BlockCursor::all()),
        false => BlockCursor::on_volumes(&*ctx.store, volumes),
    }
}

/// Has the datanodes list the buckets.
fn list(ctx: &Context, collected: BTreeMap<InventoryBucket, Collected>) -> Step {
    let since = Instant::now();
    let mut open = BTreeMap::new();
    for (place, collected) in collected {
        if ctx.status.inventories.node_of(place.0).is_some() {
            ctx.status.inventories.ask(place, None);
            open.insert(place, Open { collected, since, acted: false });
        }
    }
    Step::Listing(Listing { open })
}

/// Decides about a difference on the row as it is now. True: something is to be done.
fn decide(
    ctx: &Context,
    location: BlockLocation,
    difference: &Difference,
    facts: &Facts,
    found: &mut Orphans,
) -> Result<bool, ViewError> {
    let block = match difference {
        Difference::Missing(block) | Difference::Unexpected(Stored { block, .. }) | Difference::Left { block, .. } => {
            *block
        }
    };
    if ctx.status.orders.is_copying(block) {
        if let Difference::Unexpected(stored) = difference {
            found.postponed.push((location, *stored));
        }
        return Ok(true);
    }
    let held = ctx.store.state();
    let state = held.snapshot();
    let row = query::block(&state, block)?;
    let known = match &row {
        Some(row) if restore::is_restored(&state, row)? => ExpectedReplica::Restored(row),
        Some(row) => ExpectedReplica::Row(row),
        None if query::was_handed_out(&state, block.inode())? => ExpectedReplica::Removed,
        None => ExpectedReplica::NeverHandedOut,
    };
    match (inventory::judge(known, location.storage, difference, facts), &row, difference) {
        (Verdict::Leave, None, Difference::Unexpected(_)) => {
            let (_, strangers) = found.strangers.entry(location.storage).or_insert((block, 0));
            *strangers += 1;
            return Ok(false);
        }
        (Verdict::Leave, ..) => return Ok(false),
        // The bucket is not settled: it is listed again at the next comparison.
        (Verdict::Wait, ..) => return Ok(true),
        (Verdict::Check { generation, length }, ..) => {
            info!(%block, storage = %location.storage, "replica differs from its metadata; verification ordered");
            found.deferred |= !ctx.status.orders.check(location, block, generation, length);
        }
        // After a restore, the operator judges the loss in safe mode. Readers verify the replica, and so does repair before it relies on it.
        (Verdict::Adopt, Some(row), _) if ctx.safe_mode || ctx.status.restore.is_reconciling() => {
            found.adoptions.push(AddReplica { block, generation: row.generation, location }.into());
        }
        (Verdict::Adopt, Some(row), _) if !ctx.may_copy(adoption_urgency(row, facts)) => found.deferred = true,
        (Verdict::Adopt, Some(row), _) => {
            info!(%block, storage = %location.storage, "adopting an orphan replica");
            adopt(ctx, block, row, location, facts);
        }
        (Verdict::Drop, _, Difference::Unexpected(Stored { generation, .. }) | Difference::Left { generation, .. }) => {
            debug!(%block, %generation, storage = %location.storage, "replica is not needed");
            let (_, replicas) = found.drops.entry(location.storage).or_insert_with(|| (location, Vec::new()));
            replicas.push(OrphanReplica { block, generation: *generation });
        }
        (Verdict::Adopt, None, _) | (Verdict::Drop, _, Difference::Missing(_)) => {
            unreachable!("only what is there is dropped, and only for a block that is there it is adopted")
        }
    }
    Ok(true)
}

fn drop_orphans(ctx: &Context, drops: BTreeMap<StorageId, (BlockLocation, Vec<OrphanReplica>)>) {
    let grace_nanos = ctx.delete_grace();
    for (location, replicas) in drops.into_values() {
        info!(storage = %location.storage, replicas = replicas.len(), "replicas are not needed");
        for replicas in replicas.chunks(DROPPED) {
            let command = Command::DropUnlisted(DropUnlisted { location, replicas: replicas.to_vec(), grace_nanos });
            for outcome in ctx.propose(vec![command]) {
                if let Err(error) = outcome {
                    debug!(%error, "cannot drop unneeded replicas");
                }
            }
        }
    }
}

/// Has the datanode read the replica, as if it had copied it there: then it is listed.
fn adopt(ctx: &Context, block: BlockId, row: &BlockRow, location: BlockLocation, facts: &Facts) {
    let urgency = adoption_urgency(row, facts);
    let others: Vec<BlockLocation> =
        row.replicas.iter().filter(|other| facts.members.contains_key(&other.storage)).copied().collect();
    order_copy(ctx, &CopyOrder { block, row, sources: &others, target: location, urgency, rate: 0, reads: 1 }, facts);
}

fn adoption_urgency(row: &BlockRow, facts: &Facts) -> Urgency {
    Urgency { tidying: false, live: repair::health(row, facts).live, racks: 0 }
}
