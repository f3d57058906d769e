//! Carries out the verdicts of `namespace::deletion` for the due replicas of one volume (invariant 7).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Instant;

use namespace::command::{DeletedReplica, RetainReplica};
use namespace::deletion::{self, DeletionVerdict, LeavingReplica};
use namespace::query;
use namespace::repair::ClusterFacts;
use namespace::row::BlockLocation;
use namespace::stripe::Stripe;
use namespace::view::{View, ViewError};
use types::StripeId;

use crate::leader::context::LeaderContext;

/// The gate for one step of the task.
pub(super) struct DeletionGate<'a> {
    ctx: &'a LeaderContext,
    state: &'a dyn View,
    facts: &'a ClusterFacts,
    /// Whether an operator has paused deletions. Replicas that their blocks need are still retained.
    is_paused: bool,
    stripes: BTreeMap<StripeId, Option<Stripe>>,
    /// The commands to propose once the state is released.
    pub(super) retained: Vec<RetainReplica>,
}

/// The result for a page of due replicas. Those that are in neither field wait for a verification.
#[derive(Debug, Default)]
pub(super) struct GateResult {
    pub(super) passed: Vec<DeletedReplica>,
    /// The number of replicas that wait for an operator or for another datanode.
    pub(super) withheld: usize,
}

impl<'a> DeletionGate<'a> {
    pub(super) const fn new(
        ctx: &'a LeaderContext,
        state: &'a dyn View,
        facts: &'a ClusterFacts,
        is_paused: bool,
    ) -> Self {
        Self { ctx, state, facts, is_paused, stripes: BTreeMap::new(), retained: Vec::new() }
    }

    /// Judges the due replicas of a volume, and orders the verifications that they need.
    pub(super) fn filter(&mut self, location: BlockLocation, due: &[DeletedReplica]) -> Result<GateResult, ViewError> {
        let mut result = GateResult::default();
        for removal in due {
            match self.judge(location, *removal)? {
                DeletionVerdict::Delete => result.passed.push(*removal),
                DeletionVerdict::Withhold => result.withheld += 1,
                DeletionVerdict::Verify(_) | DeletionVerdict::Retain(_) => {}
            }
        }
        Ok(result)
    }

    fn judge(&mut self, location: BlockLocation, removal: DeletedReplica) -> Result<DeletionVerdict, ViewError> {
        let DeletedReplica { block, generation, .. } = removal;
        let Some(row) = query::block(self.state, block)? else {
            return Ok(if self.is_paused { DeletionVerdict::Withhold } else { DeletionVerdict::Delete });
        };
        let stripe = match row.stripe.map(|id| self.stripes.entry(id)) {
            Some(Entry::Occupied(known)) => known.into_mut().as_ref(),
            Some(Entry::Vacant(new)) => new.insert(Stripe::of_block(self.state, &row)?).as_ref(),
            None => None,
        };
        let (orders, evidence) = (&self.ctx.status.orders, &self.ctx.status.evidence);
        let now = Instant::now();
        let can_retain = self.ctx.level >= RetainReplica::SINCE;
        let leaving = LeavingReplica { block, location, generation, row: &row, stripe };
        let verdict =
            match deletion::judge(&leaving, self.facts, can_retain, |storage| evidence.get(storage, block, now)) {
                DeletionVerdict::Delete if self.is_paused => DeletionVerdict::Withhold,
                DeletionVerdict::Verify(copy) if self.is_paused && copy != location => DeletionVerdict::Withhold,
                verdict => verdict,
            };
        if verdict == DeletionVerdict::Delete {
            evidence.forget_intact(location.storage, block, now);
            return Ok(verdict);
        }
        // An earlier pass may have ordered the deletion, before the block lost another replica.
        if !self.is_paused && orders.finish_deletions(location.storage, &[removal]) && can_retain {
            orders.cancel_deletion(location, block, &row);
        }
        match verdict {
            DeletionVerdict::Verify(replica)
                if orders.has_check_budget(replica.node, self.ctx.settings.repair.copy_bytes_per_node) =>
            {
                match replica == location {
                    true => orders.cancel_deletion(location, block, &row),
                    false => drop(orders.check(replica, block, row.generation, row.length)),
                }
            }
            DeletionVerdict::Retain(condition) => {
                let generation = row.generation;
                self.retained.push(RetainReplica { block, generation, location, condition, removal: Some(removal) });
            }
            DeletionVerdict::Delete | DeletionVerdict::Verify(_) | DeletionVerdict::Withhold => {}
        }
        Ok(verdict)
    }
}
