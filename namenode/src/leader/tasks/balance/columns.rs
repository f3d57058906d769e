//! Tracks the moves of stripe columns during a balance.

use std::time::Instant;

use namespace::balance::BalanceMove;
use namespace::command::MoveColumn;
use namespace::stripe::Stripe;
use namespace::view::ViewError;
use types::StripeId;

use crate::leader::context::LeaderContext;
use crate::leader::tasks::{IntervalTimer, POLL_INTERVAL};

/// The columns that have been assigned a new home but whose blocks have not all moved yet.
#[derive(Debug, Default)]
pub(super) struct ColumnMoves {
    running: Vec<(StripeId, BalanceMove, Instant)>,
    poll: Option<IntervalTimer>,
}

impl ColumnMoves {
    pub(super) fn running(&self) -> impl Iterator<Item = &BalanceMove> {
        self.running.iter().map(|(_, step, _)| step)
    }

    /// Assigns new homes to columns. Returns the number of moves that were refused.
    pub(super) fn begin(&mut self, ctx: &LeaderContext, moves: Vec<(StripeId, BalanceMove)>) -> u64 {
        let command = |(stripe, step): &(StripeId, BalanceMove)| {
            MoveColumn { stripe: *stripe, from: step.source, to: step.target }.into()
        };
        let outcomes = ctx.propose(moves.iter().map(command).collect());
        let planned = moves.len();
        let before = self.running.len();
        let accepted = moves.into_iter().zip(outcomes).filter(|(_, outcome)| outcome.is_ok());
        self.running.extend(accepted.map(|((stripe, step), _)| (stripe, step, Instant::now())));
        (planned - (self.running.len() - before)) as u64
    }

    /// Removes and returns the finished moves, each with whether it succeeded.
    pub(super) fn take_ended(&mut self, ctx: &LeaderContext) -> Result<Vec<(BalanceMove, bool)>, ViewError> {
        let mut ended = Vec::new();
        if !self.poll.get_or_insert_with(|| IntervalTimer(Instant::now())).is_due(POLL_INTERVAL) {
            return Ok(ended);
        }
        let guard = ctx.store.state();
        let state = guard.snapshot();
        for (id, step, started_at) in std::mem::take(&mut self.running) {
            let stripe = Stripe::load(&state, id)?;
            match stripe.iter().flat_map(|stripe| &stripe.columns).find(|column| column.home == step.target) {
                Some(column) if column.blocks.iter().all(|(_, row)| row.replicas == [step.target]) => {
                    ended.push((step, true))
                }
                Some(_) if started_at.elapsed() < ctx.settings.repair.copy_timeout => {
                    self.running.push((id, step, started_at))
                }
                Some(_) | None => ended.push((step, false)),
            }
        }
        Ok(ended)
    }
}
