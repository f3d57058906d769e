//! Recalls the delegations of directories whose encryption key was disabled. Their holders would go on creating files.

use std::sync::Arc;

use namespace::command::PathRef;
use namespace::named_key::{NamedKeyState, NamedKeyTable};
use namespace::view::ViewError;
use namespace::{AccessContext, QueryError, delegation, directory_policy, query};

use super::{IntervalTimer, LeaderTask, NextStep, POLL_INTERVAL};
use crate::leader::context::LeaderContext;
use crate::leader::events::RoundEvents;

/// The number of scans after each change of the keys. A delegation that was proposed before the change may be granted after it.
const SCANS: u32 = 30;

pub(super) struct DisabledKeys {
    poll: IntervalTimer,
    table: Arc<NamedKeyTable>,
    remaining_scans: u32,
}

impl DisabledKeys {
    pub(super) fn new(poll: IntervalTimer) -> Self {
        Self { poll, table: Arc::default(), remaining_scans: 0 }
    }

    fn recall(&self, ctx: &LeaderContext) -> Result<(), ViewError> {
        let guard = ctx.store.state();
        let state = guard.snapshot();
        for delegation in delegation::granted_until(&state, query::time(&state)?)? {
            let place = PathRef { base: delegation.directory, path: Vec::new() };
            let key = match directory_policy::in_force(&state, AccessContext::SYSTEM, &place) {
                Ok(policy) => policy.key.and_then(|(key, _)| self.table.keys.get(&key)),
                // The directory was removed.
                Err(QueryError::Refused(_)) => None,
                Err(QueryError::View(error)) => return Err(error),
            };
            if key.is_some_and(|key| key.state != NamedKeyState::Enabled) {
                ctx.status.recalls.recall(&[delegation], ctx.sessions.clock.now());
            }
        }
        Ok(())
    }
}

impl LeaderTask for DisabledKeys {
    fn step(&mut self, ctx: &LeaderContext, _: &mut RoundEvents) -> Result<NextStep, ViewError> {
        let table = ctx.datanodes.keyring.table();
        if !Arc::ptr_eq(&table, &self.table) {
            let are_all_enabled = table.keys.values().all(|key| key.state == NamedKeyState::Enabled);
            self.remaining_scans = if are_all_enabled { 0 } else { SCANS };
            self.table = table;
        }
        if self.remaining_scans > 0 && self.poll.is_due(POLL_INTERVAL) {
            self.remaining_scans -= 1;
            self.recall(ctx)?;
        }
        Ok(NextStep::Wait)
    }
}
