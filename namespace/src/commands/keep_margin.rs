use minicbor::{Decode, Encode};

use crate::commands::commit_stripes::CommitStripes;
use crate::commands::join_extents::JoinExtents;
use crate::commands::move_replica::MoveReplica;
use crate::commands::operation::Operation;
use crate::commands::remove_replica::RemoveReplica;
use crate::commands::trim_stripe::TrimStripe;
use crate::model::margin::Outages;
use crate::model::{AuditedOperation, Outcome, Reply, SpreadRule};
use crate::rules::margins::{self, Rewrite};
use crate::rules::transaction::Transaction;

/// Applies a background step, unless a block would end below both its old and its wanted margin (invariant 15). Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct KeepMargin {
    #[n(0)]
    pub step: RemovingStep,
    /// The state does not know which volumes are running.
    #[n(1)]
    pub outages: Outages,
    /// The leader's rule for blocks without one of their own.
    #[n(2)]
    pub rule: SpreadRule,
}

/// A command by which background work gives up replicas, parity or blocks that files still need.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum RemovingStep {
    #[n(0)]
    RemoveReplica(#[n(0)] RemoveReplica),
    #[n(1)]
    MoveReplica(#[n(0)] MoveReplica),
    #[n(2)]
    TrimStripe(#[n(0)] TrimStripe),
    #[n(3)]
    CommitStripes(#[n(0)] CommitStripes),
    #[n(4)]
    JoinExtents(#[n(0)] JoinExtents),
}

impl Operation for KeepMargin {
    fn audit(&self) -> AuditedOperation {
        match &self.step {
            RemovingStep::RemoveReplica(step) => step.audit(),
            RemovingStep::MoveReplica(step) => step.audit(),
            RemovingStep::TrimStripe(step) => step.audit(),
            RemovingStep::CommitStripes(step) => step.audit(),
            RemovingStep::JoinExtents(step) => step.audit(),
        }
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut rewrite = None;
        let reply = match &self.step {
            RemovingStep::RemoveReplica(step) => step.apply(txn),
            RemovingStep::MoveReplica(step) => step.apply(txn),
            RemovingStep::TrimStripe(step) => step.apply(txn),
            RemovingStep::CommitStripes(step) => step.apply(txn),
            RemovingStep::JoinExtents(step) => {
                let sources = step.pieces.iter().map(|piece| piece.block).collect();
                rewrite = Some(Rewrite { block: step.block.block, sources });
                step.apply(txn)
            }
        }?;
        margins::check_writes(txn, (&self.outages, self.rule), rewrite.as_ref())?;
        Ok(reply)
    }
}
