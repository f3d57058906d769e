//! Registers the keys of datanodes that the configuration lists, while the state has none.

use namespace::command::AdoptNodeKeys;
use namespace::identity::{NodeKey, PublicKey};
use namespace::query;
use namespace::view::ViewError;
use tracing::{info, warn};

use super::{IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

pub(super) struct NodeKeys {
    pub(super) poll: IntervalTimer,
    pub(super) is_done: bool,
}

impl LeaderTask for NodeKeys {
    fn runs_while_suspended(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        if !self.is_done && self.poll.is_due(POLL_INTERVAL) {
            self.is_done = adopt_configured_keys(ctx)?;
        }
        Ok(NextStep::Wait)
    }
}

/// Proposes the configured keys if the state has none. Returns `false` if the proposal must be retried.
fn adopt_configured_keys(ctx: &LeaderContext) -> Result<bool, ViewError> {
    let configured_keys = ctx.settings.access.node_keys.iter().flatten();
    let nodes: Vec<_> = configured_keys
        .map(|(name, key)| NodeKey { name: name.clone(), key: PublicKey::from_bytes(*key.as_bytes()) })
        .collect();
    if nodes.is_empty() || !query::keyed_nodes(&*ctx.store)?.is_empty() {
        return Ok(true);
    }
    match ctx.propose(vec![AdoptNodeKeys { nodes }.into()]).pop() {
        Some(Ok(_)) => info!("keys in node_keys registered"),
        Some(Err(error)) => warn!(%error, "keys in node_keys refused"),
        None => return Ok(false),
    }
    Ok(true)
}
