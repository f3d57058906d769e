//! The steps that the creation, the retirement and the adoption of stripes share.

use std::collections::BTreeSet;

use types::{BlockId, StripeId, Timestamp};

use crate::model::margin;
use crate::model::stripe::{CAUCHY_MATRIX, MAX_COLUMN, MAX_MEMBERS, Stripe, StripeRow, padded};
use crate::model::{BlockRow, Error, Outcome, Rows, StripeError, key};
use crate::rules::extents;
use crate::rules::transaction::Transaction;

/// Removes a stripe and its parity, and returns its members. The parity stays on disk as long as a dead member, and until `earliest`.
pub(crate) fn dissolve(txn: &mut Transaction<'_>, id: StripeId, earliest: Timestamp) -> Outcome<Vec<BlockId>> {
    let stripe = Stripe::load(&txn.rows, id)?.ok_or(Error::from(StripeError::NotFound(id)))?;
    let due = stripe.members().filter_map(|(_, row)| row.delete_at).fold(earliest, Ord::max);
    let members = stripe.members().map(|(block, _)| *block).collect();
    for (block, mut row) in stripe.columns.into_iter().flat_map(|column| column.blocks) {
        row.stripe = None;
        if id.has_parity(block) {
            extents::drop_block(txn, block, &row, due);
        } else {
            row.was_coded = (txn.level() >= margin::SINCE).then_some(true);
            txn.put_block(block, &row);
        }
    }
    txn.remove(key::stripe(id));
    Ok(members)
}

/// Drops the dead members of dissolved stripes, and returns the live ones that are in no new stripe and lack replicas.
///
/// A dead member is deleted when it would have been without the stripe, but not before `earliest`, if that is given.
pub(crate) fn release(
    txn: &mut Transaction<'_>,
    members: Vec<BlockId>,
    earliest: Option<Timestamp>,
) -> Outcome<Vec<BlockId>> {
    let mut short = Vec::new();
    for block in members {
        let row: BlockRow = txn.rows.require(&key::block(block))?;
        match row.delete_at {
            _ if row.stripe.is_some() => {}
            Some(due) => extents::drop_block(txn, block, &row, due.max(earliest.unwrap_or_default())),
            None if row.missing() > 0 => short.push(block),
            None => {}
        }
    }
    Ok(short)
}

pub(crate) fn is_well_formed(row: &StripeRow) -> bool {
    let nodes: BTreeSet<_> = row.homes.iter().map(|home| home.node).collect();
    row.matrix == CAUCHY_MATRIX
        && nodes.len() == row.homes.len()
        && row.column_length <= MAX_COLUMN
        && padded(row.column_length) == row.column_length.get()
        && row.members.iter().all(|members| !members.is_empty())
        && row.members.iter().map(Vec::len).sum::<usize>() <= MAX_MEMBERS
}
