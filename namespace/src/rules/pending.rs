//! Preallocated blocks, which belong to a session until a command commits them to a file. Each is written once.
//!
//! Such a block has an `a` row under its session. It is eventually committed, released, or freed with the session. Its
//! bytes are invisible until it is committed.

use encryption::KeyId;
use types::storage_class::ClassId;
use types::{BlockId, ByteSize, ClusterLevel, SessionId};

use crate::model::limits::{MAX_ALLOCATED, MAX_PENDING};
use crate::model::{
    BlockDone, BlockLocation, BlockRequirements, BlockRow, BlockState, Effect, Error, NewBlock, Outcome, Rows,
    SessionRow, View, ViewError, key,
};
use crate::rules::transaction::Transaction;
use crate::rules::{classes, extents, key_access, writer};

/// The level from which a named writer commits the blocks of the gateway that relays its command.
const RELAYED_SINCE: ClusterLevel = ClusterLevel::new(4);

/// Returns the gateway whose blocks the command of a named writer may commit.
pub(crate) fn relaying_gateway(txn: &Transaction<'_>) -> Option<SessionId> {
    txn.gateway.filter(|_| txn.level() >= RELAYED_SINCE)
}

/// Allocates one block for each pipeline. The block ids use a fresh inode number that no file gets.
pub(crate) fn allocate(
    txn: &mut Transaction<'_>,
    replication: u8,
    pipelines: &[Vec<BlockLocation>],
) -> Outcome<Vec<NewBlock>> {
    let session = txn.require_session()?;
    if pipelines.is_empty() || pipelines.len() > MAX_ALLOCATED {
        return Err(Error::BadAllocation {
            count: saturating_u32(pipelines.len()),
            limit: saturating_u32(MAX_ALLOCATED),
        }
        .into());
    }
    use_allowance(txn, session, saturating_u32(pipelines.len()))?;
    let inode = txn.next_inode();
    let mut blocks = Vec::new();
    for (number, targets) in (0..).zip(pipelines) {
        writer::check_targets(inode, targets)?;
        let block = BlockId::new(inode, number);
        let row = BlockRow::new(txn.new_generation(), BlockState::Pending, replication, targets.clone());
        let row = BlockRow { cipher: txn.cipher.next_block(), ..row };
        txn.put_block(block, &row);
        txn.mark(key::pending(session, block));
        txn.system.blocks += 1;
        blocks.push(NewBlock::of_row(block, row));
    }
    Ok(blocks)
}

/// Fails unless a session may have `count` more pending blocks.
///
/// Counting scans the tombstones of the session's recent blocks, so one count is reused for as many allocations as
/// possible.
fn use_allowance(txn: &mut Transaction<'_>, session: SessionId, count: u32) -> Outcome<()> {
    let row: SessionRow = txn.rows.require(&key::session(session))?;
    let limit = saturating_u32(MAX_PENDING);
    let allowance = match row.allowance {
        Some(allowance) if allowance >= count => allowance,
        Some(_) | None => limit - saturating_u32(txn.rows.page(&key::pending_of(session), MAX_PENDING)?.len()),
    };
    let remaining = allowance.checked_sub(count).ok_or(Error::TooManyPending { session, limit })?;
    if txn.level() >= SessionRow::ALLOWANCE_SINCE {
        txn.put(key::session(session), &SessionRow { allowance: Some(remaining), ..row });
    }
    Ok(())
}

/// The requirements for committing a preallocated block to a file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitRequirements {
    pub(crate) requirements: BlockRequirements,
    pub(crate) class: Option<ClassId>,
    pub(crate) key: Option<KeyId>,
    pub(crate) min_replicas: u8,
    pub(crate) max_length: ByteSize,
}

/// Commits a preallocated block of the session. The same command must add the extents that refer to it.
pub(crate) fn commit(txn: &mut Transaction<'_>, written_block: &BlockDone, terms: &CommitRequirements) -> Outcome<()> {
    let block = written_block.block;
    let (key, mut row) = require_pending_block(txn, block)?;
    key_access::check_same(&txn.rows, terms.key, row.cipher.map(|cipher| cipher.key), || block.to_string())?;
    if row.generation != written_block.generation {
        return Err(Error::StaleGeneration { block, given: written_block.generation, current: row.generation }.into());
    }
    if written_block.length == ByteSize::ZERO || written_block.length > terms.max_length {
        return Err(Error::BlockLength { block, length: written_block.length, limit: terms.max_length }.into());
    }
    let (finalized_replicas, unfinished_replicas) = Transaction::split(&row, block, &written_block.replicas)?;
    writer::check_finished(block, finalized_replicas.len(), terms.min_replicas, terms.requirements.replicas)?;
    classes::mark_committed(txn, &mut row);
    row.class = terms.class;
    row.length = written_block.length;
    row.set_requirements(terms.requirements);
    row.replicas = finalized_replicas;
    let generation = row.generation;
    txn.discard_replicas(block, &mut row, generation, unfinished_replicas);
    txn.remove(key);
    txn.put_block(block, &row);
    if row.missing() > 0 {
        txn.effect(Effect::ReplicationShort(block));
    }
    Ok(())
}

/// Frees a preallocated block that the session no longer needs.
pub(crate) fn release(txn: &mut Transaction<'_>, block: BlockId) -> Outcome<()> {
    let row = take(txn, block)?;
    extents::drop_block(txn, block, &row, txn.now);
    Ok(())
}

/// Takes a block from the session, and returns its row. The caller gives it another owner or drops it.
pub(crate) fn take(txn: &mut Transaction<'_>, block: BlockId) -> Outcome<BlockRow> {
    let (key, row) = require_pending_block(txn, block)?;
    txn.remove(key);
    Ok(row)
}

/// Frees at most `budget` blocks of an ended session, and reduces `budget`. Returns `true` if none remain.
pub(crate) fn free_session(
    txn: &mut Transaction<'_>,
    session: SessionId,
    budget: &mut usize,
) -> Result<bool, ViewError> {
    let page = txn.rows.page(&key::pending_of(session), *budget + 1)?;
    let is_done = page.len() <= *budget;
    for (key, _) in page.into_iter().take(*budget) {
        let block = key::pending_block(&key)?;
        let row: BlockRow = txn.rows.require(&key::block(block))?;
        txn.remove(key);
        extents::drop_block(txn, block, &row, txn.now);
        *budget -= 1;
    }
    Ok(is_done)
}

fn require_pending_block(txn: &Transaction<'_>, block: BlockId) -> Outcome<(Vec<u8>, BlockRow)> {
    let key = key::pending(relaying_gateway(txn).unwrap_or(txn.require_session()?), block);
    if txn.rows.get(&key)?.is_none() {
        return Err(Error::NotPending { block }.into());
    }
    Ok((key, txn.rows.require(&key::block(block))?))
}

fn saturating_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
