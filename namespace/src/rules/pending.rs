//! Blocks allocated in advance: of a session, written once, and of no file until a command commits them.
//!
//! Such a block has an `a` row under its session. It ends in one of three ways: committed into a file, released, or freed
//! with the session. Nobody has seen a byte of one that is not committed.

use types::storage_class::ClassId;
use types::{BlockId, ByteSize, SessionId};

use crate::model::limits::{MAX_ALLOCATED, MAX_PENDING};
use crate::model::{
    BlockDone, BlockLocation, BlockRequirements, BlockRow, BlockState, Effect, Error, NewBlock, Outcome, Rows,
    SessionRow, View, ViewError, key,
};
use crate::rules::transaction::Transaction;
use crate::rules::{classes, extents, writer};

/// Allocates one block for each of the chains. Their ids are those of an inode that no file gets.
pub(crate) fn allocate<V: View>(
    txn: &mut Transaction<'_, V>,
    wanted: u8,
    chains: &[Vec<BlockLocation>],
) -> Outcome<Vec<NewBlock>> {
    let session = txn.need_session()?;
    if chains.is_empty() || chains.len() > MAX_ALLOCATED {
        return Err(Error::BadAllocation { count: clamped(chains.len()), limit: clamped(MAX_ALLOCATED) }.into());
    }
    use_allowance(txn, session, clamped(chains.len()))?;
    let inode = txn.next_inode();
    let mut blocks = Vec::new();
    for (number, targets) in (0..).zip(chains) {
        writer::check_targets(inode, targets)?;
        let block = BlockId::new(inode, number);
        let row = BlockRow::new(txn.first_generation(), BlockState::Pending, wanted, targets.clone());
        txn.put_block(block, &row);
        txn.mark(key::pending(session, block));
        txn.system.blocks += 1;
        blocks.push(NewBlock { block, generation: row.generation, targets: row.replicas });
    }
    Ok(blocks)
}

/// Fails unless a session may have `count` more pending blocks.
///
/// Counting them passes over the deleted rows of all its recent blocks, so one count covers as many allocations as possible.
fn use_allowance<V: View>(txn: &mut Transaction<'_, V>, session: SessionId, count: u32) -> Outcome<()> {
    let row: SessionRow = txn.rows.need(&key::session(session))?;
    let limit = clamped(MAX_PENDING);
    let allowance = match row.allowance {
        Some(allowance) if allowance >= count => allowance,
        Some(_) | None => limit - clamped(txn.rows.page(&key::pending_of(session), MAX_PENDING)?.len()),
    };
    let left = allowance.checked_sub(count).ok_or(Error::TooManyPending { session, limit })?;
    if txn.level() >= SessionRow::ALLOWANCE_SINCE {
        txn.put(key::session(session), &SessionRow { allowance: Some(left), ..row });
    }
    Ok(())
}

/// How a block that becomes part of a file must be.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitTerms {
    pub(crate) wanted: BlockRequirements,
    pub(crate) class: Option<ClassId>,
    pub(crate) min_replicas: u8,
    pub(crate) longest: ByteSize,
}

/// Makes a block of the session one of a file, as it was written. Extents that hold it come in the same command.
pub(crate) fn commit<V: View>(txn: &mut Transaction<'_, V>, done: &BlockDone, terms: &CommitTerms) -> Outcome<()> {
    let block = done.block;
    let (key, mut row) = of_session(txn, block)?;
    if row.generation != done.generation {
        return Err(Error::StaleGeneration { block, given: done.generation, current: row.generation }.into());
    }
    if done.length == ByteSize::ZERO || done.length > terms.longest {
        return Err(Error::BlockLength { block, length: done.length, limit: terms.longest }.into());
    }
    let (kept, unfinished) = Transaction::<V>::split(&row, block, &done.replicas)?;
    writer::check_finished(block, kept.len(), terms.min_replicas, terms.wanted.replicas)?;
    classes::mark_committed(txn, &mut row);
    row.class = terms.class;
    row.length = done.length;
    row.set_wanted(terms.wanted);
    row.replicas = kept;
    let generation = row.generation;
    txn.give_up(block, &mut row, generation, unfinished);
    txn.remove(key);
    txn.put_block(block, &row);
    if row.missing() > 0 {
        txn.effect(Effect::ReplicationShort(block));
    }
    Ok(())
}

/// Gives a block back that is not wanted any more.
pub(crate) fn release<V: View>(txn: &mut Transaction<'_, V>, block: BlockId) -> Outcome<()> {
    let row = take(txn, block)?;
    extents::drop_block(txn, block, &row, txn.now);
    Ok(())
}

/// Takes a block from the session, and returns its row. The caller gives it another owner or drops it.
pub(crate) fn take<V: View>(txn: &mut Transaction<'_, V>, block: BlockId) -> Outcome<BlockRow> {
    let (key, row) = of_session(txn, block)?;
    txn.remove(key);
    Ok(row)
}

/// Frees what is left of an ended session's blocks, at most `budget`. True: none is left.
pub(crate) fn free_session<V: View>(
    txn: &mut Transaction<'_, V>,
    session: SessionId,
    budget: &mut usize,
) -> Result<bool, ViewError> {
    let page = txn.rows.page(&key::pending_of(session), *budget + 1)?;
    let all = page.len() <= *budget;
    for (key, _) in page.into_iter().take(*budget) {
        let block = key::pending_block(&key)?;
        let row: BlockRow = txn.rows.need(&key::block(block))?;
        txn.remove(key);
        extents::drop_block(txn, block, &row, txn.now);
        *budget -= 1;
    }
    Ok(all)
}

fn of_session<V: View>(txn: &Transaction<'_, V>, block: BlockId) -> Outcome<(Vec<u8>, BlockRow)> {
    let key = key::pending(txn.need_session()?, block);
    if txn.rows.get(&key)?.is_none() {
        return Err(Error::NotPending { block }.into());
    }
    Ok((key, txn.rows.need(&key::block(block))?))
}

fn clamped(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
