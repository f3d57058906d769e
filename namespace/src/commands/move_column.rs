use minicbor::{Decode, Encode};
use types::StripeId;

use crate::commands::operation::Operation;
use crate::model::stripe::StripeRow;
use crate::model::{AuditedOperation, BlockLocation, Effect, Error, Outcome, Reply, Rows, StripeError, key};
use crate::rules::transaction::Transaction;

/// Gives a column another home. No replica changes: repair copies or rebuilds the blocks there. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct MoveColumn {
    #[n(0)]
    pub stripe: StripeId,
    #[n(1)]
    pub from: BlockLocation,
    #[n(2)]
    pub to: BlockLocation,
}

impl Operation for MoveColumn {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("MoveColumn")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { stripe, from, to } = *self;
        let key = key::stripe(stripe);
        let mut row: StripeRow = txn.rows.row(&key)?.ok_or(Error::from(StripeError::NotFound(stripe)))?;
        if row.homes.iter().any(|home| *home != from && home.node == to.node) {
            return Err(Error::from(StripeError::Malformed(stripe)).into());
        }
        let home = row.homes.iter_mut().find(|home| **home == from);
        *home.ok_or(Error::from(StripeError::HomesChanged(stripe)))? = to;
        txn.put(key, &row);
        txn.effect(Effect::ReplicationShort(stripe.parity_block(0)));
        Ok(Reply::Done)
    }
}
