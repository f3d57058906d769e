use std::collections::BTreeSet;

use minicbor::{Decode, Encode};
use types::{BlockId, StripeId};

use crate::commands::operation::Operation;
use crate::model::margin;
use crate::model::stripe::Stripe;
use crate::model::{AuditedOperation, BlockLocation, Error, Outcome, Reply, StripeError};
use crate::rules::transaction::Transaction;

/// Removes the replicas of blocks of a stripe that are not at their homes. It is the only command that removes a good replica of such
/// a block, and it is refused unless every column is complete at its home. From level 4 on the parity must also describe
/// the stripe, because a backup may still list the removed replicas. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TrimStripe {
    #[n(0)]
    pub stripe: StripeId,
    /// The homes that the leader has found alive.
    #[n(1)]
    pub homes: Vec<BlockLocation>,
    #[n(2)]
    pub blocks: Vec<BlockId>,
}

impl Operation for TrimStripe {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("TrimStripe")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let stripe = Stripe::load(&txn.rows, self.stripe)?.ok_or(Error::from(StripeError::NotFound(self.stripe)))?;
        if stripe.homes() != self.homes {
            return Err(Error::from(StripeError::HomesChanged(self.stripe)).into());
        }
        if let Some((parity, _)) = stripe.undescribed().next().filter(|_| txn.level() >= margin::SINCE) {
            return Err(Error::from(StripeError::Undescribed(parity)).into());
        }
        let trimmed: BTreeSet<&BlockId> = self.blocks.iter().collect();
        for column in stripe.columns {
            for (block, mut row) in column.blocks {
                if !row.replicas.contains(&column.home) {
                    return Err(Error::from(StripeError::NotAtHome(block)).into());
                }
                if trimmed.contains(&block) {
                    let replicas = std::mem::replace(&mut row.replicas, vec![column.home]);
                    let generation = row.generation;
                    txn.discard_replicas(
                        block,
                        &mut row,
                        generation,
                        replicas.into_iter().filter(|at| *at != column.home),
                    );
                    txn.put_block(block, &row);
                }
            }
        }
        Ok(Reply::Done)
    }
}
