//! The orders and limits that the tasks for coding, repairing and scrubbing stripes share.

use std::time::{Duration, Instant};

use namespace::background_task::BackgroundTask;
use namespace::command::PauseTask;
use namespace::repair::ClusterFacts;
use namespace::row::BlockLocation;
use namespace::stripe::Stripe;
use types::StripeId;

use super::context::LeaderContext;
use crate::wire;

/// The limit on concurrent stripes in a small cluster. A larger one allows one per [`VOLUMES_PER_STRIPE`] volumes.
const MIN_RUNNING: usize = 4;
const VOLUMES_PER_STRIPE: usize = 4;
/// The maximum number of stripes in progress. Their parity must fit into the pending blocks of one session.
pub(super) const MAX_RUNNING: usize = namespace::MAX_PENDING / types::storage_class::ErasureCode::MAX_PARITY;

/// Returns the number of stripes that are encoded or checked at a time.
pub(super) fn max_running_stripes(facts: &ClusterFacts) -> usize {
    (facts.members.len() / VOLUMES_PER_STRIPE).clamp(MIN_RUNNING, MAX_RUNNING)
}

/// Returns the volume whose datanode checks a stripe. It holds a column, and is not the encoder's.
pub(super) fn checker(stripe: &Stripe) -> BlockLocation {
    stripe.parity().get(1).unwrap_or(&stripe.data()[0]).home
}

/// Counts a parity mismatch and pauses the task `coding`. A committed stripe is also marked for retirement.
pub(super) fn pause_for_wrong_parity(ctx: &LeaderContext, committed: Option<StripeId>) {
    ctx.status.stripes.record_mismatch(committed);
    let by = "the leader, because of wrong parity".to_owned();
    ctx.propose(vec![PauseTask { task: BackgroundTask::Coding, paused: true, by }.into()]);
}

/// Returns the deadline of an order. It allows for the datanode sharing its rate among several stripes.
pub(super) fn deadline(ctx: &LeaderContext, stripe: &Stripe) -> Instant {
    let bytes = MIN_RUNNING as u64 * stripe.code.width() as u64 * stripe.column_length.get();
    let paced = Duration::from_secs(bytes.checked_div(ctx.settings.coding.coding_rate.get()).unwrap_or(0));
    Instant::now() + ctx.settings.repair.copy_timeout + paced
}

/// Orders the descriptions that the parity of a stripe lacks.
pub(super) fn order_descriptions(ctx: &LeaderContext, stripe: &Stripe, facts: &ClusterFacts) {
    for (parity, home) in stripe.undescribed().filter(|(_, home)| facts.live(home).is_some()) {
        ctx.status.orders.describe(parity, home, || wire::describe_order(stripe, parity, home));
    }
}
