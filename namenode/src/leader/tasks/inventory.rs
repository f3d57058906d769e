//! Compares the replicas on the disks with those that the state lists.
//!
//! A storage is due after a restart of its datanode, a change of leader or a missed change, and every
//! `digest_interval`. Its digests are then compared with those computed in a pass over its blocks. For a bounded number
//! of differing buckets at a time, a second pass collects the expected replicas, and the datanode lists the actual ones
//! page by page. Each difference is judged against the current row (`namespace::inventory`).
//!
//! A pass reads one page of blocks per round, each from a new snapshot, so it blocks no other work.

mod passes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::command::{AddReplica, Command, DropUnlisted, OrphanReplica};
use namespace::inventory::{self, Difference, ExpectedReplica, InventorySlice, InventoryVerdict};
use namespace::query;
use namespace::repair::{self, ClusterFacts, Urgency};
use namespace::replica_index::BlockCursor;
use namespace::restore;
use namespace::row::{BlockLocation, BlockRow};
use namespace::view::ViewError;
use tracing::{debug, info, warn};
use types::inventory::{Digest, ReplicaChange, Stored};
use types::{BlockId, StorageId};

use super::repair::{CopyOrder, order_copy};
use super::{IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::leader::inventories::InventoryBucket;
use passes::{CollectionPass, DigestPass, ExpectedBucket};

/// The number of rows read per step.
const PAGE: usize = 1000;
/// The maximum number of expected replicas that one pass collects. A pass always takes at least one bucket.
const MAX_COLLECTED: u64 = 200_000;
/// How long to wait for the next page of a bucket before leaving it to the next comparison.
const LISTING_TIMEOUT: Duration = Duration::from_secs(60);
/// A pass starts once no digest has arrived for this long, or [`MAX_SETTLE`] after the first one.
const SETTLE: Duration = Duration::from_millis(200);
const MAX_SETTLE: Duration = Duration::from_secs(10);
/// The maximum number of replicas dropped or adopted in one proposal.
const BATCH_SIZE: usize = 1000;
/// The delay before repeating a comparison that left work undone.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The inverse of the share of time that periodic comparisons may take.
const IDLE_FACTOR: u32 = 10;
/// The cost of reading all blocks through the replica index, which lists each of three replicas, relative to a
/// sequential scan.
const INDEX_COST: usize = 12;
/// No more digests are compared while this many buckets wait to be listed.
const MAX_WAITING: usize = 100_000;
/// The maximum number of buckets whose difference is remembered as harmless. Others are listed in every comparison.
const MAX_SETTLED: usize = 1_000_000;
/// The maximum number of unexpected replicas that wait for a copy of their block to end. The next comparison finds the
/// rest.
const MAX_POSTPONED: usize = 10_000;

/// The background task that compares inventories.
pub(super) struct InventoryComparison {
    /// When every storage is due again.
    due: Instant,
    /// No regular comparison begins before this time, which each step of a pass postpones.
    not_before: Instant,
    step: ComparisonPhase,
    /// The differing buckets that have not been listed yet.
    waiting: BTreeMap<InventoryBucket, DifferingBucket>,
    /// The buckets with a harmless difference. They are skipped while the difference of their digests is unchanged.
    settled: BTreeMap<InventoryBucket, Digest>,
    /// A finished digest pass whose differences have not all been moved to `waiting`.
    finished_pass: Option<DigestPass>,
    postponed: Vec<(BlockLocation, Stored)>,
    poll: IntervalTimer,
    /// Whether a difference was found that could not be handled yet.
    unfinished: bool,
    /// Like `unfinished`, but ignoring deletions: the state does not describe the disks yet.
    deferred: bool,
}

#[derive(Debug, Clone, Copy)]
struct DifferingBucket {
    /// The estimated number of replicas that the state lists in the bucket.
    replicas: u64,
    /// The digest of the disk minus that of the state, if they were compared.
    difference: Option<Digest>,
}

enum ComparisonPhase {
    Idle { ready: Option<DigestArrivals> },
    DigestPass(DigestPass),
    CollectionPass(CollectionPass),
    BucketListings(BucketListings),
}

/// The digests that wait for a pass.
struct DigestArrivals {
    count: usize,
    first: Instant,
    last: Instant,
}

impl DigestArrivals {
    fn have_settled(&mut self, count: usize, now: Instant) -> bool {
        if std::mem::replace(&mut self.count, count) != count {
            self.last = now;
        }
        now - self.last >= SETTLE || now - self.first >= MAX_SETTLE
    }
}

struct BucketListings {
    open: BTreeMap<InventoryBucket, BucketListing>,
}

/// A bucket that is being listed.
struct BucketListing {
    collected: ExpectedBucket,
    since: Instant,
    acted: bool,
}

impl InventoryComparison {
    pub(super) fn new(now: Instant, interval: Duration) -> Self {
        Self {
            due: now + interval,
            not_before: now,
            step: ComparisonPhase::Idle { ready: None },
            waiting: BTreeMap::new(),
            settled: BTreeMap::new(),
            finished_pass: None,
            postponed: Vec::new(),
            poll: IntervalTimer(now),
            unfinished: false,
            deferred: false,
        }
    }
}

/// The unlisted replicas found in one step, grouped by the action that they need.
#[derive(Default)]
struct OrphanActions {
    /// The replicas to delete, by storage.
    drops: BTreeMap<StorageId, (BlockLocation, Vec<OrphanReplica>)>,
    /// Per storage, the first block and the number of replicas whose inode was never allocated.
    foreign: BTreeMap<StorageId, (BlockId, u64)>,
    /// The commands that list replicas without a copy order, in safe mode and after a restore.
    adoptions: Vec<Command>,
    /// The replicas whose blocks are being copied.
    postponed: Vec<(BlockLocation, Stored)>,
    /// Whether an order was skipped because the queue was full.
    deferred: bool,
}

impl LeaderTask for InventoryComparison {
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let facts = ctx.datanodes.repair_facts();
        let mut orphans = OrphanActions::default();
        if self.poll.is_due(POLL_INTERVAL) {
            for (location, stored) in std::mem::take(&mut self.postponed) {
                handle_difference(ctx, location, &Difference::Unexpected(stored), &facts, &mut orphans)?;
            }
        }
        for (location, delta) in std::mem::take(&mut events.changes) {
            self.handle_change(ctx, location, &delta, &facts, &mut orphans)?;
        }
        for (key, page) in std::mem::take(&mut events.pages) {
            self.handle_page(ctx, key, &page, &facts, &mut orphans)?;
        }
        for (storage, (first, replicas)) in orphans.foreign {
            warn!(
                %storage, replicas, %first,
                "keeping replicas of inodes that were never allocated; does the disk belong to another state?"
            );
        }
        for commands in orphans.adoptions.chunks(BATCH_SIZE) {
            for error in ctx.propose(commands.to_vec()).into_iter().filter_map(Result::err) {
                debug!(%error, "cannot add a discovered replica");
            }
        }
        self.postponed.extend(orphans.postponed.into_iter().take(MAX_POSTPONED - self.postponed.len()));
        self.deferred |= orphans.deferred;
        // A volume that has just returned may hold parity that is still to be adopted.
        let may_drop =
            |storage: &StorageId, _: &mut _| ctx.may_delete() && !ctx.status.restore.is_unreconciled(*storage);
        drop_orphans(ctx, orphans.drops.extract_if(.., may_drop).collect());
        self.unfinished |= orphans.deferred || !orphans.drops.is_empty();
        let started = Instant::now();
        let is_scanning = matches!(self.step, ComparisonPhase::DigestPass(_) | ComparisonPhase::CollectionPass(_));
        self.compare(ctx, &facts)?;
        if is_scanning {
            self.not_before = self.not_before.max(started) + started.elapsed() * IDLE_FACTOR;
        }
        Ok(NextStep::now_if(matches!(self.step, ComparisonPhase::DigestPass(_) | ComparisonPhase::CollectionPass(_))))
    }
}

impl InventoryComparison {
    /// Advances the comparison by one step.
    fn compare(&mut self, ctx: &LeaderContext, facts: &ClusterFacts) -> Result<(), ViewError> {
        match &mut self.step {
            ComparisonPhase::Idle { ready } => {
                let now = Instant::now();
                // Reconciliation waits until no comparison runs, so periodic ones could starve it.
                if now >= self.due.max(self.not_before) && (self.deferred || !ctx.status.restore.is_reconciling()) {
                    self.due = now + ctx.settings.repair.digest_interval;
                    self.deferred = false;
                    ctx.status.inventories.mark_all_due();
                }
                let count = ctx.status.inventories.count_ready();
                let has_capacity = self.waiting.len() < MAX_WAITING;
                if has_capacity && self.finished_pass.is_some() {
                    self.finished_pass
                        .take_if(|finished_pass| finished_pass.take_differences(&mut self.settled, &mut self.waiting));
                } else if has_capacity && count > 0 {
                    if ready.get_or_insert(DigestArrivals { count, first: now, last: now }).have_settled(count, now) {
                        let disks = ctx.status.inventories.take_due();
                        let cursor = cursor_over(ctx, disks.keys().copied().collect(), facts)?;
                        self.step = ComparisonPhase::DigestPass(DigestPass::new(disks, cursor));
                    }
                } else if !self.waiting.is_empty() {
                    self.step = collect(ctx, &mut self.waiting, facts)?;
                } else {
                    if std::mem::take(&mut self.unfinished) {
                        self.due = self.due.min(now + RETRY_DELAY);
                    }
                    if !self.deferred {
                        ctx.status.inventories.end_comparison();
                    }
                }
                Ok(())
            }
            ComparisonPhase::DigestPass(pass) => {
                if pass.advance(&ctx.store.state().snapshot_for_scan())?
                    && let ComparisonPhase::DigestPass(finished_pass) =
                        std::mem::replace(&mut self.step, ComparisonPhase::Idle { ready: None })
                {
                    self.finished_pass = Some(finished_pass);
                }
                Ok(())
            }
            ComparisonPhase::CollectionPass(pass) => {
                if pass.advance(&ctx.store.state().snapshot_for_scan())? {
                    let expected = std::mem::take(&mut pass.expected);
                    self.step = start_listings(ctx, expected);
                }
                Ok(())
            }
            ComparisonPhase::BucketListings(listing) => {
                listing.open.retain(|key, open| {
                    let is_pending = open.since.elapsed() < LISTING_TIMEOUT;
                    if !is_pending {
                        warn!(storage = %key.0, bucket = key.1.number(), "inventory request unanswered");
                        ctx.status.inventories.cancel_page_request(key);
                        self.deferred = true;
                        self.unfinished = true;
                    }
                    is_pending
                });
                if listing.open.is_empty() {
                    self.step = ComparisonPhase::Idle { ready: None };
                }
                Ok(())
            }
        }
    }

    /// Handles a change of a replica that its datanode has reported.
    fn handle_change(
        &mut self,
        ctx: &LeaderContext,
        location: BlockLocation,
        delta: &ReplicaChange,
        facts: &ClusterFacts,
        orphans: &mut OrphanActions,
    ) -> Result<(), ViewError> {
        let difference = match delta {
            ReplicaChange::Stored(stored) => Difference::Unexpected(*stored),
            ReplicaChange::Deleted { block, .. } => Difference::Missing(*block),
            ReplicaChange::Left { block, generation } => {
                Difference::Abandoned { block: *block, generation: *generation }
            }
            ReplicaChange::BucketMismatch(bucket) => {
                let waiting = DifferingBucket { replicas: PAGE as u64, difference: None };
                self.waiting.entry((location.storage, *bucket)).or_insert(waiting);
                return Ok(());
            }
            // The task for replica reports has already recorded the damage.
            ReplicaChange::Bad { .. } => return Ok(()),
        };
        handle_difference(ctx, location, &difference, facts, orphans).map(drop)
    }

    /// Compares a received page with the expected replicas, and requests the next page if there is one.
    fn handle_page(
        &mut self,
        ctx: &LeaderContext,
        key: InventoryBucket,
        page: &InventorySlice,
        facts: &ClusterFacts,
        orphans: &mut OrphanActions,
    ) -> Result<(), ViewError> {
        let ComparisonPhase::BucketListings(listing) = &mut self.step else { return Ok(()) };
        let Some(open) = listing.open.get_mut(&key) else { return Ok(()) };
        let Some(node) = ctx.status.inventories.node_of(key.0) else { return Ok(()) };
        if !ctx.status.inventories.accept_page(&key, page) {
            return Ok(());
        }
        let location = BlockLocation { node, storage: key.0 };
        for difference in inventory::compare(&open.collected.expected, page) {
            open.acted |= handle_difference(ctx, location, &difference, facts, orphans)?;
        }
        open.since = Instant::now();
        match page.until {
            Some(until) => ctx.status.inventories.request_page(key, Some(until)),
            None => {
                if let (false, Some(difference)) = (open.acted, open.collected.difference)
                    && self.settled.len() < MAX_SETTLED
                {
                    self.settled.insert(key, difference);
                }
                listing.open.remove(&key);
            }
        }
        Ok(())
    }
}

/// Starts a collection pass over as many waiting buckets as fit in [`MAX_COLLECTED`].
fn collect(
    ctx: &LeaderContext,
    waiting: &mut BTreeMap<InventoryBucket, DifferingBucket>,
    facts: &ClusterFacts,
) -> Result<ComparisonPhase, ViewError> {
    let mut expected = BTreeMap::new();
    let mut budget = MAX_COLLECTED;
    while let Some((key, DifferingBucket { replicas, difference })) = waiting.pop_first() {
        expected.insert(key, ExpectedBucket { difference, expected: BTreeMap::new() });
        budget = budget.saturating_sub(replicas);
        if waiting.first_key_value().is_none_or(|(_, next)| next.replicas > budget) {
            break;
        }
    }
    let storages: BTreeSet<StorageId> = expected.keys().map(|(storage, _)| *storage).collect();
    let removals = Vec::from_iter(storages);
    let cursor = cursor_over(ctx, removals.clone(), facts)?;
    Ok(ComparisonPhase::CollectionPass(CollectionPass { cursor, expected, removals, last_removal: None }))
}

/// Returns the cheaper of the two cursors that cover the blocks of some volumes.
fn cursor_over(ctx: &LeaderContext, volumes: Vec<StorageId>, facts: &ClusterFacts) -> Result<BlockCursor, ViewError> {
    match volumes.len() * INDEX_COST > facts.members.len() {
        true => Ok(BlockCursor::all()),
        false => BlockCursor::on_volumes(&*ctx.store, volumes),
    }
}

/// Requests the first page of each bucket from its datanode.
fn start_listings(ctx: &LeaderContext, collected: BTreeMap<InventoryBucket, ExpectedBucket>) -> ComparisonPhase {
    let since = Instant::now();
    let mut open = BTreeMap::new();
    for (key, collected) in collected {
        if ctx.status.inventories.node_of(key.0).is_some() {
            ctx.status.inventories.request_page(key, None);
            open.insert(key, BucketListing { collected, since, acted: false });
        }
    }
    ComparisonPhase::BucketListings(BucketListings { open })
}

/// Judges a difference against the current row, and acts on it. Returns `false` if the difference is harmless.
fn handle_difference(
    ctx: &LeaderContext,
    location: BlockLocation,
    difference: &Difference,
    facts: &ClusterFacts,
    orphans: &mut OrphanActions,
) -> Result<bool, ViewError> {
    let block = match difference {
        Difference::Missing(block)
        | Difference::Unexpected(Stored { block, .. })
        | Difference::Abandoned { block, .. } => *block,
    };
    if ctx.status.orders.is_copying(block) {
        if let Difference::Unexpected(stored) = difference {
            orphans.postponed.push((location, *stored));
        }
        return Ok(true);
    }
    let guard = ctx.store.state();
    let state = guard.snapshot();
    let row = query::block(&state, block)?;
    let expected = match &row {
        Some(row) if restore::is_restored(&state, row)? => ExpectedReplica::Restored(row),
        Some(row) => ExpectedReplica::Row(row),
        None if query::was_allocated(&state, block.inode())? => ExpectedReplica::Removed,
        None => ExpectedReplica::NeverAllocated,
    };
    match (inventory::judge(expected, location.storage, difference, facts), &row, difference) {
        (InventoryVerdict::Leave, None, Difference::Unexpected(_)) => {
            let (_, foreign) = orphans.foreign.entry(location.storage).or_insert((block, 0));
            *foreign += 1;
            return Ok(false);
        }
        (InventoryVerdict::Leave, ..) => return Ok(false),
        // The bucket is not settled: it is listed again at the next comparison.
        (InventoryVerdict::Wait, ..) => return Ok(true),
        (InventoryVerdict::Check { generation, length }, ..) => {
            info!(%block, storage = %location.storage, "replica differs from its metadata; verification ordered");
            orphans.deferred |= !ctx.status.orders.check(location, block, generation, length);
        }
        // After a restore, the operator judges the loss in safe mode. Readers verify the replica, and so does repair before it relies on it.
        (InventoryVerdict::Adopt, Some(row), _) if ctx.safe_mode || ctx.status.restore.is_reconciling() => {
            orphans.adoptions.push(AddReplica { block, generation: row.generation, location }.into());
        }
        (InventoryVerdict::Adopt, Some(row), _) if !ctx.may_copy(adoption_urgency(row, facts)) => {
            orphans.deferred = true
        }
        (InventoryVerdict::Adopt, Some(row), _) => {
            info!(%block, storage = %location.storage, "adopting an orphan replica");
            adopt(ctx, block, row, location, facts);
        }
        (
            InventoryVerdict::Drop,
            _,
            Difference::Unexpected(Stored { generation, .. }) | Difference::Abandoned { generation, .. },
        ) => {
            debug!(%block, %generation, storage = %location.storage, "replica is not needed");
            let (_, replicas) = orphans.drops.entry(location.storage).or_insert_with(|| (location, Vec::new()));
            replicas.push(OrphanReplica { block, generation: *generation });
        }
        (InventoryVerdict::Adopt, None, _) | (InventoryVerdict::Drop, _, Difference::Missing(_)) => {
            unreachable!("a drop needs a stored replica, and an adoption needs a block row")
        }
    }
    Ok(true)
}

fn drop_orphans(ctx: &LeaderContext, drops: BTreeMap<StorageId, (BlockLocation, Vec<OrphanReplica>)>) {
    let grace_nanos = ctx.delete_grace();
    for (location, replicas) in drops.into_values() {
        info!(storage = %location.storage, replicas = replicas.len(), "replicas are not needed");
        for replicas in replicas.chunks(BATCH_SIZE) {
            let command = Command::DropUnlisted(DropUnlisted { location, replicas: replicas.to_vec(), grace_nanos });
            for outcome in ctx.propose(vec![command]) {
                if let Err(error) = outcome {
                    debug!(%error, "cannot drop unneeded replicas");
                }
            }
        }
    }
}

/// Adopts an orphan replica through a copy order to its own volume: the datanode verifies it, and the result lists it.
fn adopt(ctx: &LeaderContext, block: BlockId, row: &BlockRow, location: BlockLocation, facts: &ClusterFacts) {
    let urgency = adoption_urgency(row, facts);
    let others: Vec<BlockLocation> =
        row.replicas.iter().filter(|other| facts.members.contains_key(&other.storage)).copied().collect();
    order_copy(ctx, &CopyOrder { block, row, sources: &others, target: location, urgency, rate: 0, reads: 1 }, facts);
}

fn adoption_urgency(row: &BlockRow, facts: &ClusterFacts) -> Urgency {
    Urgency { is_cleanup: false, live: repair::health(row, facts).live, racks: 0 }
}
