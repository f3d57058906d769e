//! Reconciles a restored state with the disks, which reflect the background work done after the backup.
//!
//! 1. The descriptions of stripes on each volume are listed, and the stripes that the state lacks are adopted.
//! 2. The disks are compared with the state, which adds the replicas that exist and removes those that do not.
//! 3. The volumes are recorded as reconciled, so a new leader continues with the others.
//!
//! Until all live volumes have passed these steps, nothing is deleted and no stripe is changed.

use std::collections::{BTreeMap, BTreeSet};

use namespace::command::{AdoptStripe, Command, ReconcileVolumes};
use namespace::repair::ClusterFacts;
use namespace::row::BlockLocation;
use namespace::view::{View, ViewError};
use namespace::{margin, query, restore};
use proto::v1;
use tracing::{debug, info, warn};
use types::{BlockId, InodeId, StorageId};

use super::{LeaderTask, NextStep};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;
use crate::wire::DescriptionPage;

/// A block id that precedes every parity block.
const START: BlockId = BlockId::new(InodeId::ROOT, 0);
/// The number of pending deletions read per query.
const PAGE: usize = 10_000;

#[derive(Default)]
pub(super) struct Reconciliation {
    is_loaded: bool,
    /// The version of the topology in which no volume was pending.
    idle_version: Option<u64>,
    /// The running listings. Each datanode lists one volume at a time, because the pages are sent in its heartbeats.
    listings: BTreeMap<StorageId, DescriptionListing>,
    listed: BTreeSet<StorageId>,
    /// Set once a comparison of all disks was requested after the last listing.
    is_comparing: bool,
}

struct DescriptionListing {
    location: BlockLocation,
    after: BlockId,
    /// The stripes whose parity on this volume is scheduled for deletion. The state has retired them, and must not adopt them again.
    retired: BTreeSet<InodeId>,
}

impl LeaderTask for Reconciliation {
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, events: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if !self.is_loaded && ctx.level >= margin::SINCE {
            load(ctx)?;
            self.is_loaded = true;
        }
        if !ctx.status.restore.is_restored() {
            return Ok(NextStep::Wait);
        }
        let topology = ctx.datanodes.topology();
        if self.idle_version == Some(topology.version) {
            return Ok(NextStep::Wait);
        }
        let pending = pending_volumes(ctx, &topology.health);
        self.idle_version = pending.is_empty().then_some(topology.version);
        ctx.status.restore.set_pending(pending.len());
        for (storage, page) in std::mem::take(&mut events.descriptions) {
            self.continue_listing(ctx, storage, page);
        }
        for (storage, listing) in self.listings.extract_if(.., |storage, _| !pending.contains_key(storage)) {
            ctx.status.orders.finish_step(listing.after, storage);
        }
        let mut busy: BTreeSet<_> = self.listings.values().map(|listing| listing.location.node).collect();
        for location in pending.values().filter(|location| !self.listed.contains(&location.storage)) {
            self.is_comparing = false;
            if busy.insert(location.node) {
                let retired = scheduled_inodes(&ctx.store.state().snapshot(), location.storage)?;
                let listing = DescriptionListing { location: *location, after: START, retired };
                listing.order(ctx);
                self.listings.insert(location.storage, listing);
            }
        }
        if !pending.is_empty() && self.listings.is_empty() {
            self.compare(ctx, pending.into_keys().collect())?;
        }
        Ok(NextStep::Wait)
    }
}

impl Reconciliation {
    /// Adopts the stripes of a page, and orders the next one. If the proposal fails, the same page is requested again.
    fn continue_listing(&mut self, ctx: &LeaderContext, storage: StorageId, page: Result<DescriptionPage, String>) {
        let Some(listing) = self.listings.get_mut(&storage) else { return };
        ctx.status.orders.finish_step(listing.after, storage);
        let DescriptionPage { mut descriptions, until } = page.unwrap_or_else(|error| {
            warn!(%storage, error, "cannot list the stripes of a volume; the other volumes with their parity describe them too");
            DescriptionPage { descriptions: Vec::new(), until: None }
        });
        descriptions.retain(|description| !listing.retired.contains(&description.id.parity_block(0).inode()));
        let ids: Vec<_> = descriptions.iter().map(|description| description.id).collect();
        let outcomes =
            ctx.propose(descriptions.into_iter().map(|description| AdoptStripe { description }.into()).collect());
        for (id, refusal) in ids.iter().zip(&outcomes).filter_map(|(id, outcome)| Some((id, outcome.as_ref().err()?))) {
            debug!(%id, %refusal, "stripe not adopted");
        }
        if outcomes.len() == ids.len() {
            let Some(until) = until.filter(|until| *until > listing.after) else {
                self.listings.remove(&storage);
                self.listed.insert(storage);
                return;
            };
            listing.after = until;
        }
        listing.order(ctx);
    }

    fn compare(&mut self, ctx: &LeaderContext, volumes: BTreeSet<StorageId>) -> Result<(), ViewError> {
        if !std::mem::replace(&mut self.is_comparing, true) {
            ctx.status.inventories.mark_all_due();
        } else if ctx.status.inventories.are_compared(&volumes) && !ctx.status.orders.is_checking(&volumes) {
            info!(volumes = volumes.len(), "volumes are reconciled with the restored state");
            ctx.propose(vec![Command::from(ReconcileVolumes { volumes: volumes.into_iter().collect() })]);
            self.is_comparing = false;
            load(ctx)?;
        }
        Ok(())
    }
}

impl DescriptionListing {
    fn order(&self, ctx: &LeaderContext) {
        let task =
            v1::ListDescriptions { storage: self.location.storage.as_bytes().to_vec(), after: Some(self.after.into()) };
        ctx.status.orders.order(self.after, self.location, v1::task::Kind::ListDescriptions(task));
    }
}

fn load(ctx: &LeaderContext) -> Result<(), ViewError> {
    ctx.status.restore.set_reconciled(restore::reconciled_volumes(&ctx.store.state().snapshot())?);
    Ok(())
}

/// Returns the unreconciled volumes that are live. Dead and hung ones are reconciled when they return.
fn pending_volumes(ctx: &LeaderContext, facts: &ClusterFacts) -> BTreeMap<StorageId, BlockLocation> {
    let is_pending = |location: &BlockLocation| {
        ctx.status.restore.is_unreconciled(location.storage)
            && facts.live(location).is_some()
            && !facts.hung_volumes.contains(&location.storage)
    };
    let locations = facts.members.values().map(|member| member.candidate.location);
    locations.filter(is_pending).map(|location| (location.storage, location)).collect()
}

/// Returns the inodes of the blocks that a volume is to delete.
fn scheduled_inodes(state: &dyn View, storage: StorageId) -> Result<BTreeSet<InodeId>, ViewError> {
    let mut inodes = BTreeSet::new();
    let mut last = None;
    loop {
        let page = query::removals(state, storage, last.as_ref(), PAGE)?;
        inodes.extend(page.iter().map(|removal| removal.block.inode()));
        last = page.last().copied();
        if page.len() < PAGE {
            return Ok(inodes);
        }
    }
}
