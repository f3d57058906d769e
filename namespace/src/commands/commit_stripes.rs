use std::time::Duration;

use minicbor::{Decode, Encode};
use types::storage_class::ErasureCode;
use types::{BlockId, StripeId};

use crate::commands::operation::Operation;
use crate::model::margin;
use crate::model::stripe::{StripeRow, padded, parity_length};
use crate::model::{AuditedOperation, BlockLocation, BlockState, Error, Outcome, Reply, Rows, StripeError, key};
use crate::rules::transaction::Transaction;
use crate::rules::{classes, pending, stripes};

/// A replaced stripe stays on disk for this long. A restore needs it until its successors are described, which takes seconds.
const DESCRIPTION_TIME: Duration = Duration::from_secs(60);

/// Creates, retires or replaces stripes. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct CommitStripes {
    /// Stripes of committed blocks, whose parity the session has allocated, written and checked. All replicas stay.
    #[n(0)]
    pub add: Vec<(StripeId, StripeRow)>,
    /// Stripes whose live members are in an added stripe or have all their replicas. Each dead member is deleted when it would have
    /// been without the stripe, and the parity with the last of them.
    #[n(1)]
    pub retire: Vec<StripeId>,
}

impl Operation for CommitStripes {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("CommitStripes")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let is_replacement = !self.add.is_empty() && txn.level() >= margin::SINCE;
        let earliest = is_replacement.then(|| txn.now.saturating_add(DESCRIPTION_TIME));
        let mut released = Vec::new();
        for stripe in &self.retire {
            released.extend(stripes::dissolve(txn, *stripe, earliest.unwrap_or(txn.now))?);
        }
        for (stripe, row) in &self.add {
            create(txn, *stripe, row)?;
        }
        match stripes::release(txn, released, earliest)?.first() {
            Some(block) => Err(Error::from(StripeError::Unprotected(*block)).into()),
            None => Ok(Reply::Done),
        }
    }
}

fn create(txn: &mut Transaction<'_>, stripe: StripeId, row: &StripeRow) -> Outcome<()> {
    let malformed = || Error::from(StripeError::Malformed(stripe));
    let code = row.code().filter(|_| stripes::is_well_formed(row)).ok_or_else(malformed)?;
    for (members, home) in row.members.iter().zip(&row.homes) {
        let mut length = 0;
        for block in members {
            length += add_member(txn, stripe, code, *block, *home)?;
        }
        if length > row.column_length.get() {
            return Err(malformed().into());
        }
    }
    for (index, home) in row.homes[code.data()..].iter().enumerate() {
        let block = stripe.parity_block(index);
        let mut parity = pending::take(txn, block)?;
        if parity.replicas != [*home] {
            return Err(Error::from(StripeError::NotAtHome(block)).into());
        }
        classes::mark_committed(txn, &mut parity);
        parity.length = parity_length(code, row.column_length);
        parity.stripe = Some(stripe);
        txn.put_block(block, &parity);
    }
    txn.put(key::stripe(stripe), row);
    Ok(())
}

/// Returns the bytes that the block occupies in its column.
fn add_member(
    txn: &mut Transaction<'_>,
    stripe: StripeId,
    code: ErasureCode,
    block: BlockId,
    home: BlockLocation,
) -> Outcome<u64> {
    let mut row = txn.rows.block(block)?.ok_or(Error::NoSuchBlock { block })?;
    let refusal = match row.state {
        BlockState::Writing | BlockState::Pending => Error::BlockOpen { block },
        _ if row.stripe.is_some() => StripeError::InStripe(block).into(),
        _ if !row.replicas.contains(&home) => StripeError::NotAtHome(block).into(),
        _ if !row.is_protected_by(code) => StripeError::Unprotected(block).into(),
        BlockState::Committed => {
            row.stripe = Some(stripe);
            // The parity replaces them, and the repair of stripes would never remove them.
            let (generation, former) = (row.generation, row.former.take());
            txn.discard_replicas(block, &mut row, generation, former.into_iter().flatten());
            txn.put_block(block, &row);
            return Ok(padded(row.length));
        }
    };
    Err(refusal.into())
}
