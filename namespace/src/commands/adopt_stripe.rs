use std::collections::BTreeSet;

use minicbor::{Decode, Encode};
use types::{BlockId, GenStamp, StripeId};

use crate::commands::operation::Operation;
use crate::model::description::{DescribedBlock, DescribedColumn, StripeDescription};
use crate::model::stripe::{StripeRow, padded, parity_length};
use crate::model::{
    AuditedOperation, BlockDone, BlockRow, BlockState, Effect, Error, Outcome, Reply, Rows, StripeError, View, key,
};
use crate::rules::stripes;
use crate::rules::transaction::Transaction;
use crate::rules::writer::FileUnderLease;

/// No clock yields a generation this high, and a block that had one could run out of them.
const END_OF_GENERATIONS: u64 = 1 << 62;

/// Adds a stripe that was created after the backup from which the state was restored. Issued by the leader.
///
/// Members that the state does not know become dead members. New rows list no replicas: the comparison of the disks adds those that exist.
/// An older stripe with a common member is dissolved, because the member can only have left it by its retirement.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AdoptStripe {
    #[n(0)]
    pub description: StripeDescription,
}

impl Operation for AdoptStripe {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("AdoptStripe")
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let id = self.description.id;
        if txn.rows.get(&key::stripe(id))?.is_some() {
            return Ok(Reply::Done);
        }
        let mut stripe = self.row(txn).ok_or(Error::from(StripeError::Malformed(id)))?;
        let (data, parity) = self.description.columns.split_at(stripe.members.len());
        let members = || data.iter().flat_map(|column| &column.blocks);
        for member in members() {
            commit_if_open(txn, member)?;
        }
        let mut released = Vec::new();
        for older in self.predecessors(txn, members())? {
            released.extend(stripes::dissolve(txn, older, txn.now)?);
        }
        for (member, listed) in members().zip(stripe.members.iter_mut().flatten()) {
            *listed = add_member(txn, id, member)?;
        }
        for described in parity.iter().flat_map(|column| &column.blocks) {
            if txn.rows.block(described.block)?.is_some() {
                return Err(Error::from(StripeError::Malformed(id)).into());
            }
            add_row(txn, described.block, new_row(id, described));
        }
        txn.put(key::stripe(id), &stripe);
        for block in stripes::release(txn, released, None)? {
            txn.effect(Effect::ReplicationShort(block));
        }
        Ok(Reply::Done)
    }
}

impl AdoptStripe {
    /// Returns the row of the stripe, unless the description is malformed or not from before the restore.
    fn row(&self, txn: &Transaction<'_>) -> Option<StripeRow> {
        let StripeDescription { id, matrix, column_length, ref columns, ref checksums } = self.description;
        let (data, parity) = columns.split_at(columns.len().checked_sub(checksums.len())?);
        let blocks = || columns.iter().flat_map(|column| &column.blocks);
        let ids = |column: &DescribedColumn| column.blocks.iter().map(|described| described.block).collect();
        let row = StripeRow {
            matrix,
            column_length,
            homes: columns.iter().map(|column| column.home).collect(),
            members: data.iter().map(ids).collect(),
            checksums: checksums.clone(),
        };
        let code = row.code().filter(|_| stripes::is_well_formed(&row))?;
        let is_from_before = |described: &DescribedBlock| {
            txn.system.is_restored(&new_row(id, described))
                && described.generation.get() < END_OF_GENERATIONS
                && described.block.inode() < txn.system.next_inode
        };
        let is_data = |column: &DescribedColumn| {
            column.blocks.iter().all(|member| member.length <= column_length && !id.has_parity(member.block))
                && column.blocks.iter().map(|member| padded(member.length)).sum::<u64>() <= column_length.get()
        };
        let is_parity = |(index, column): (usize, &DescribedColumn)| {
            let expected = (id.parity_block(index), parity_length(code, column_length));
            matches!(column.blocks[..], [only] if (only.block, only.length) == expected)
        };
        let distinct: BTreeSet<BlockId> = blocks().map(|described| described.block).collect();
        let is_valid = blocks().all(is_from_before)
            && distinct.len() == blocks().count()
            && data.iter().all(is_data)
            && parity.iter().enumerate().all(is_parity);
        is_valid.then_some(row)
    }

    /// Returns the stripes that this one has replaced. Fails if it protects nothing, or was replaced itself.
    fn predecessors<'a>(
        &self,
        txn: &Transaction<'_>,
        members: impl Iterator<Item = &'a DescribedBlock>,
    ) -> Outcome<BTreeSet<StripeId>> {
        let id = self.description.id;
        let mut others = BTreeSet::new();
        let mut is_needed = false;
        for member in members {
            if let Some(row) = txn.rows.block(member.block)?.filter(|row| is_same(row, member)) {
                is_needed |= row.dead_at.is_none();
                others.extend(row.stripe);
            }
        }
        if !is_needed || others.last().is_some_and(|newest| *newest > id) {
            return Err(Error::from(StripeError::Obsolete(id)).into());
        }
        Ok(others)
    }
}

/// Returns whether a row has the content from which the parity was computed, and can be a member.
fn is_same(row: &BlockRow, member: &DescribedBlock) -> bool {
    row.state == BlockState::Committed
        && (row.generation, row.length) == (member.generation, member.length)
        && row.stripe.is_none_or(|stripe| !stripe.has_parity(member.block))
}

/// Closes a file that was being written at the time of the backup. Its writer has committed the member since, and a recovery would give it
/// another generation.
fn commit_if_open(txn: &mut Transaction<'_>, member: &DescribedBlock) -> Outcome<()> {
    let DescribedBlock { block, generation, length } = *member;
    let is_earlier = |row: &BlockRow| row.is_readable() && row.generation <= generation && row.length <= length;
    let lease = txn.rows.lease(block.inode())?.filter(|lease| lease.block == Some(block.number()));
    let Some((lease, row)) = lease.zip(txn.rows.block(block)?.filter(is_earlier)) else { return Ok(()) };
    let replicas = row.replicas.iter().map(|location| location.storage).collect();
    let mut file = FileUnderLease::load(txn, block.inode(), lease)?;
    file.finish_recovered(txn, &BlockDone { block, generation, length, replicas }, row)?;
    file.close(txn)?;
    txn.waive_quotas();
    Ok(())
}

/// Returns the id under which the stripe lists a member.
fn add_member(txn: &mut Transaction<'_>, stripe: StripeId, member: &DescribedBlock) -> Outcome<BlockId> {
    let now = Some(txn.now);
    let dead = BlockRow { dead_at: now, delete_at: now, ..new_row(stripe, member) };
    match txn.rows.block(member.block)? {
        // A former replica may have become the only one since the backup. As an orphan, it is adopted or deleted.
        Some(row) if is_same(&row, member) => {
            txn.put_block(member.block, &BlockRow { stripe: Some(stripe), former: None, ..row })
        }
        None => add_row(txn, member.block, dead),
        // Another block has the id. A member that no disk has keeps the positions of those behind it.
        Some(_) => {
            let gap = BlockId::new(txn.next_inode(), 0);
            add_row(txn, gap, BlockRow { generation: GenStamp::FIRST, ..dead });
            return Ok(gap);
        }
    }
    Ok(member.block)
}

fn new_row(stripe: StripeId, described: &DescribedBlock) -> BlockRow {
    let row = BlockRow::new(described.generation, BlockState::Committed, 1, Vec::new());
    BlockRow { length: described.length, stripe: Some(stripe), ..row }
}

fn add_row(txn: &mut Transaction<'_>, block: BlockId, row: BlockRow) {
    txn.put_block(block, &row);
    txn.system.blocks += 1;
}
