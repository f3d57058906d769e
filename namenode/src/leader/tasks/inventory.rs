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

use namespace::command::{AddReplica, Command, DropUnlisted, OrphanReplica, RetainReplica};
use namespace::inventory::{self, Difference, ExpectedReplica, InventorySlice, InventoryVerdict};
use namespace::query;
use namespace::repair::{self, ClusterFacts, Urgency};
use namespace::replica_index::BlockCursor;
use namespace::restore;
use namespace::row::{BlockLocation, BlockRow, ReplicaCondition};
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
    next_comparison_at: Instant,
    /// No regular comparison begins before this time, which each step of a pass postpones.
    not_before: Instant,
    phase: ComparisonPhase,
    /// The differing buckets that have not been listed yet.
    differing_buckets: BTreeMap<InventoryBucket, DifferingBucket>,
    /// The buckets with a harmless difference. They are skipped while the difference of their digests is unchanged.
    harmless_differences: BTreeMap<InventoryBucket, Digest>,
    /// A finished digest pass whose differences have not all been moved to `differing_buckets`.
    finished_pass: Option<DigestPass>,
    postponed_replicas: Vec<(BlockLocation, Stored)>,
    poll: IntervalTimer,
    /// Whether a difference was found that could not be handled yet.
    has_unfinished_work: bool,
    /// Whether such a difference needs more than a deletion, so that the state does not describe the disks yet.
    has_deferred_work: bool,
}

#[derive(Debug, Clone, Copy)]
struct DifferingBucket {
    /// The estimated number of replicas that the state lists in the bucket.
    replicas: u64,
    /// The digest of the disk minus the digest of the state, if they were compared.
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
    expected_bucket: ExpectedBucket,
    since: Instant,
    needed_action: bool,
}

impl InventoryComparison {
    pub(super) fn new(now: Instant, interval: Duration) -> Self {
        Self {
            next_comparison_at: now + interval,
            not_before: now,
            phase: ComparisonPhase::Idle { ready: None },
            differing_buckets: BTreeMap::new(),
            harmless_differences: BTreeMap::new(),
            finished_pass: None,
            postponed_replicas: Vec::new(),
            poll: IntervalTimer(now),
            has_unfinished_work: false,
            has_deferred_work: false,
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
    /// The commands that list replicas without a copy order: damaged ones, and all in safe mode and after a restore.
    adoptions: Vec<Command>,
    /// The blocks of the damaged ones.
    retained: Vec<BlockId>,
    /// The replicas whose blocks are being copied.
    postponed_replicas: Vec<(BlockLocation, Stored)>,
    /// Whether an order was skipped because the queue was full.
    has_deferred_work: bool,
}

impl LeaderTask for InventoryComparison {
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let facts = ctx.datanodes.repair_facts();
        let mut orphans = OrphanActions::default();
        if self.poll.is_due(POLL_INTERVAL) {
            for (location, stored) in std::mem::take(&mut self.postponed_replicas) {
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
        events.retained.extend(orphans.retained);
        self.postponed_replicas
            .extend(orphans.postponed_replicas.into_iter().take(MAX_POSTPONED - self.postponed_replicas.len()));
        self.has_deferred_work |= orphans.has_deferred_work;
        // A volume that has just returned may hold parity that is still to be adopted.
        let may_drop =
            |storage: &StorageId, _: &mut _| ctx.may_delete() && !ctx.status.restore.is_unreconciled(*storage);
        drop_orphans(ctx, orphans.drops.extract_if(.., may_drop).collect());
        self.has_unfinished_work |= orphans.has_deferred_work || !orphans.drops.is_empty();
        let started = Instant::now();
        let is_scanning = matches!(self.phase, ComparisonPhase::DigestPass(_) | ComparisonPhase::CollectionPass(_));
        self.compare(ctx, &facts)?;
        if is_scanning {
            self.not_before = self.not_before.max(started) + started.elapsed() * IDLE_FACTOR;
        }
        Ok(NextStep::now_if(matches!(self.phase, ComparisonPhase::DigestPass(_) | ComparisonPhase::CollectionPass(_))))
    }
}

impl InventoryComparison {
    /// Advances the comparison by one step.
    fn compare(&mut self, ctx: &LeaderContext, facts: &ClusterFacts) -> Result<(), ViewError> {
        match &mut self.phase {
            ComparisonPhase::Idle { ready } => {
                let now = Instant::now();
                // Reconciliation waits until no comparison runs, so periodic ones could starve it.
                if now >= self.next_comparison_at.max(self.not_before)
                    && (self.has_deferred_work || !ctx.status.restore.is_reconciling())
                {
                    self.next_comparison_at = now + ctx.settings.repair.digest_interval;
                    self.has_deferred_work = false;
                    ctx.status.inventories.mark_all_due();
                }
                let count = ctx.status.inventories.count_ready();
                let has_capacity = self.differing_buckets.len() < MAX_WAITING;
                if has_capacity && self.finished_pass.is_some() {
                    self.finished_pass.take_if(|finished_pass| {
                        finished_pass.take_differences(&mut self.harmless_differences, &mut self.differing_buckets)
                    });
                } else if has_capacity && count > 0 {
                    if ready.get_or_insert(DigestArrivals { count, first: now, last: now }).have_settled(count, now) {
                        let disks = ctx.status.inventories.take_due();
                        let cursor = cursor_over(ctx, disks.keys().copied().collect(), facts)?;
                        self.phase = ComparisonPhase::DigestPass(DigestPass::new(disks, cursor));
                    }
                } else if !self.differing_buckets.is_empty() {
                    self.phase = collect(ctx, &mut self.differing_buckets, facts)?;
                } else {
                    if std::mem::take(&mut self.has_unfinished_work) {
                        self.next_comparison_at = self.next_comparison_at.min(now + RETRY_DELAY);
                    }
                    if !self.has_deferred_work {
                        ctx.status.inventories.end_comparison();
                    }
                }
                Ok(())
            }
            ComparisonPhase::DigestPass(pass) => {
                if pass.advance(&ctx.store.state().snapshot_for_scan())?
                    && let ComparisonPhase::DigestPass(finished_pass) =
                        std::mem::replace(&mut self.phase, ComparisonPhase::Idle { ready: None })
                {
                    self.finished_pass = Some(finished_pass);
                }
                Ok(())
            }
            ComparisonPhase::CollectionPass(pass) => {
                if pass.advance(&ctx.store.state().snapshot_for_scan())? {
                    let expected = std::mem::take(&mut pass.expected);
                    self.phase = start_listings(ctx, expected);
                }
                Ok(())
            }
            ComparisonPhase::BucketListings(listing) => {
                listing.open.retain(|key, open| {
                    let is_pending = open.since.elapsed() < LISTING_TIMEOUT;
                    if !is_pending {
                        warn!(storage = %key.0, bucket = key.1.number(), "inventory request unanswered");
                        ctx.status.inventories.cancel_page_request(key);
                        self.has_deferred_work = true;
                        self.has_unfinished_work = true;
                    }
                    is_pending
                });
                if listing.open.is_empty() {
                    self.phase = ComparisonPhase::Idle { ready: None };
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
                let differing_bucket = DifferingBucket { replicas: PAGE as u64, difference: None };
                self.differing_buckets.entry((location.storage, *bucket)).or_insert(differing_bucket);
                return Ok(());
            }
            // The task for replica reports marks a listed replica as damaged, and ignores an orphan.
            ReplicaChange::Bad { block, generation } => Difference::Damaged { block: *block, generation: *generation },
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
        let ComparisonPhase::BucketListings(listing) = &mut self.phase else { return Ok(()) };
        let Some(open) = listing.open.get_mut(&key) else { return Ok(()) };
        let Some(node) = ctx.status.inventories.node_of(key.0) else { return Ok(()) };
        if !ctx.status.inventories.accept_page(&key, page) {
            return Ok(());
        }
        let location = BlockLocation { node, storage: key.0 };
        for difference in inventory::compare(&open.expected_bucket.expected, page) {
            open.needed_action |= handle_difference(ctx, location, &difference, facts, orphans)?;
        }
        open.since = Instant::now();
        match page.until {
            Some(until) => ctx.status.inventories.request_page(key, Some(until)),
            None => {
                if let (false, Some(difference)) = (open.needed_action, open.expected_bucket.difference)
                    && self.harmless_differences.len() < MAX_SETTLED
                {
                    self.harmless_differences.insert(key, difference);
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
    differing_buckets: &mut BTreeMap<InventoryBucket, DifferingBucket>,
    facts: &ClusterFacts,
) -> Result<ComparisonPhase, ViewError> {
    let mut expected = BTreeMap::new();
    let mut budget = MAX_COLLECTED;
    while let Some((key, DifferingBucket { replicas, difference })) = differing_buckets.pop_first() {
        expected.insert(key, ExpectedBucket { difference, expected: BTreeMap::new() });
        budget = budget.saturating_sub(replicas);
        if differing_buckets.first_key_value().is_none_or(|(_, next)| next.replicas > budget) {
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
fn start_listings(ctx: &LeaderContext, expected_buckets: BTreeMap<InventoryBucket, ExpectedBucket>) -> ComparisonPhase {
    let since = Instant::now();
    let mut open = BTreeMap::new();
    for (key, expected_bucket) in expected_buckets {
        if ctx.status.inventories.node_of(key.0).is_some() {
            ctx.status.inventories.request_page(key, None);
            open.insert(key, BucketListing { expected_bucket, since, needed_action: false });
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
    let block = difference.block();
    if ctx.status.orders.is_copying(block) {
        if let Difference::Unexpected(stored) = difference {
            orphans.postponed_replicas.push((location, *stored));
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
            orphans.has_deferred_work |= !ctx.status.orders.check(location, block, generation, length);
        }
        // After a restore, the operator judges the loss in safe mode. Readers verify the replica, and so does repair before it relies on it.
        (InventoryVerdict::Adopt, Some(row), _) if ctx.safe_mode || ctx.status.restore.is_reconciling() => {
            orphans.adoptions.push(AddReplica { block, generation: row.generation, location }.into());
        }
        (InventoryVerdict::Adopt, Some(row), _) if !ctx.may_copy(adoption_urgency(row, facts)) => {
            orphans.has_deferred_work = true
        }
        (InventoryVerdict::Adopt, Some(row), _) => {
            info!(%block, storage = %location.storage, "adopting an orphan replica");
            adopt(ctx, block, row, location, facts);
        }
        (InventoryVerdict::AdoptDamaged, ..) if ctx.level < RetainReplica::SINCE => {}
        (InventoryVerdict::AdoptDamaged, Some(row), _) => {
            info!(%block, storage = %location.storage, "adopting a damaged orphan of a block without a good replica");
            let (generation, condition) = (row.generation, ReplicaCondition::Damaged);
            orphans.adoptions.push(RetainReplica { block, generation, location, condition, removal: None }.into());
            orphans.retained.push(block);
        }
        (
            InventoryVerdict::Drop,
            _,
            Difference::Unexpected(Stored { generation, .. })
            | Difference::Abandoned { generation, .. }
            | Difference::Damaged { generation, .. },
        ) => {
            debug!(%block, %generation, storage = %location.storage, "replica is not needed");
            let (_, replicas) = orphans.drops.entry(location.storage).or_insert_with(|| (location, Vec::new()));
            replicas.push(OrphanReplica { block, generation: *generation });
        }
        (InventoryVerdict::Adopt | InventoryVerdict::AdoptDamaged, None, _)
        | (InventoryVerdict::Drop, _, Difference::Missing(_)) => {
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
