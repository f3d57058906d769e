//! Registers the keys of datanodes that the configuration lists, while the state has none.

use namespace::command::AdoptNodeKeys;
use namespace::identity::{NodeKey, PublicKey};
use namespace::query;
use namespace::view::ViewError;
use tracing::{info, warn};

use super::{LOOK, Next, Task, Timer};
use crate::leader::context::Context;
use crate::leader::events::Events;

pub(super) struct NodeKeys {
    pub(super) look: Timer,
    pub(super) is_done: bool,
}

impl Task for NodeKeys {
    fn runs_while_held(&self) -> bool {
        true
    }

    fn step(&mut self, ctx: &Context, _: &mut Events) -> Result<Next, ViewError> {
        if !self.is_done && self.look.is_due(LOOK) {
            self.is_done = adopt(ctx)?;
        }
        Ok(Next::Wait)
    }
}

/// Returns whether there is nothing left to try.
fn adopt(ctx: &Context) -> Result<bool, ViewError> {
    let listed = ctx.settings.access.node_keys.iter().flatten();
    let nodes: Vec<_> =
        listed.map(|(name, key)| NodeKey { name: name.clone(), key: PublicKey::from_bytes(*key.as_bytes()) }).collect();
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
