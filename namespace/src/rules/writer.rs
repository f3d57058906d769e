//! A file under a writer's lease, and the one block of it that can change (invariant 5).

use std::collections::BTreeSet;

use types::{BlockId, BlockOffset, ByteSize, GenStamp, InodeId, SessionId};

use crate::model::limits::{MAX_FILE, MAX_REPLICATION};
use crate::model::{
    BlockDone, BlockLocation, BlockRow, BlockState, DeletedReplica, Effect, Error, ExtentRow, FileBody, FileData,
    InodeRow, LeaseRow, NewBlock, ObservedLeaseHolder, Outcome, PathRef, Rows, UnderReplicatedBlock, UsageChange,
    ViewError, key, path, rows,
};
use crate::rules::home::InodeLocation;
use crate::rules::transaction::Transaction;
use crate::rules::{accounting, classes, garbage, replicas, xattr};

/// A leased file that is loaded for a change.
pub(crate) struct FileUnderLease {
    pub(crate) row: InodeRow,
    pub(crate) lease: LeaseRow,
    pub(crate) home: InodeLocation,
    /// The usage of the file that its ancestors currently include.
    accounted_usage: UsageChange,
}

impl FileUnderLease {
    /// Wraps a new file that has not been stored yet.
    pub(crate) fn create(row: InodeRow, lease: LeaseRow) -> Result<Self, ViewError> {
        let accounted_usage = UsageChange::file(row.require_file()?);
        Ok(Self { row, lease, home: InodeLocation::Shared, accounted_usage })
    }

    /// Loads a file whose lease the requesting session holds. Fails with `LeaseLost` otherwise.
    pub(crate) fn of_session(txn: &Transaction<'_>, inode: InodeId) -> Outcome<Self> {
        let session = txn.require_session()?;
        match txn.rows.lease(inode)? {
            Some(lease) if lease.session == session => Ok(Self::load(txn, inode, lease)?),
            _ => Err(Error::LeaseLost { inode }.into()),
        }
    }

    /// Loads the file of a lost writer, and the row of the block that is being recovered.
    pub(crate) fn of_recovery(txn: &Transaction<'_>, block: BlockId) -> Outcome<(Self, BlockRow)> {
        let lease = txn.rows.lease(block.inode())?.filter(LeaseRow::is_recovering);
        let lease = lease.ok_or(Error::LeaseLost { inode: block.inode() })?;
        let leased_file = Self::load(txn, block.inode(), lease)?;
        let row = leased_file.writing_block(txn, block)?;
        Ok((leased_file, row))
    }

    /// Loads the file of a lease that the caller has already read.
    pub(crate) fn load(txn: &Transaction<'_>, inode: InodeId, lease: LeaseRow) -> Result<Self, ViewError> {
        let (home, row) = InodeLocation::require(&txn.rows, inode)?;
        let accounted_usage = UsageChange::file(row.require_file()?);
        Ok(Self { row, lease, home, accounted_usage })
    }

    pub(crate) fn has_name(&self) -> bool {
        self.row.links() > 0
    }

    pub(crate) const fn inode(&self) -> InodeId {
        self.row.inode
    }

    /// Returns the block that is being written, if any.
    pub(crate) fn open_block(&self) -> Option<BlockId> {
        self.lease.block.map(|number| BlockId::new(self.inode(), number))
    }

    /// Stores the file and updates the usage of its ancestors. Stores the lease too, or removes it if the file is
    /// closed.
    pub(crate) fn save(self, txn: &mut Transaction<'_>) -> Result<(), ViewError> {
        let file = self.row.require_file()?;
        if file.writing {
            txn.put_lease(self.inode(), &self.lease);
        } else {
            txn.remove_lease(self.inode(), self.lease.session);
        }
        let change = UsageChange::between(self.accounted_usage, UsageChange::file(file));
        self.home.put(txn, &self.row);
        if let Some(directory) = self.home.counted_in(&txn.rows, self.inode())? {
            accounting::account_change(txn, directory, change)?;
        }
        Ok(())
    }

    /// Allocates the next block for these targets.
    pub(crate) fn begin_block(&mut self, txn: &mut Transaction<'_>, targets: &[BlockLocation]) -> Outcome<NewBlock> {
        if let Some(block) = self.open_block() {
            return Err(Error::BlockOpen { block }.into());
        }
        let inode = self.inode();
        check_targets(inode, targets)?;
        let file = self.row.require_file_mut()?;
        let too_large = Error::FileTooLarge { inode, limit: MAX_FILE };
        let (number, start) = match &mut file.data {
            FileData::Blocks { next_block, extents } => {
                let number = *next_block;
                *next_block = number.checked_add(1).ok_or(too_large)?;
                *extents += 1;
                (number, file.length.get())
            }
            FileData::Inline { next_block, .. } => {
                let number = next_block.unwrap_or(0);
                *next_block = Some(number.checked_add(1).ok_or(too_large)?);
                (number, 0)
            }
        };
        let block = BlockId::new(inode, number);
        let row = add_block(txn, block, file, targets)?;
        let extent = ExtentRow { block, length: ByteSize::ZERO, block_offset: BlockOffset::ZERO };
        txn.put(key::extent(inode, start), &extent);
        self.lease.block = Some(number);
        Ok(NewBlock::of_row(block, row))
    }

    /// Returns the row of `block`. Fails unless it is the open block.
    pub(crate) fn writing_block(&self, txn: &Transaction<'_>, block: BlockId) -> Outcome<BlockRow> {
        if self.open_block() != Some(block) {
            return Err(Error::NotLastBlock { block }.into());
        }
        Ok(txn.rows.require(&key::block(block))?)
    }

    /// Returns the row of `block`. Fails unless it is the open block and has `generation`.
    pub(crate) fn current_block(
        &self,
        txn: &Transaction<'_>,
        block: BlockId,
        generation: GenStamp,
    ) -> Outcome<BlockRow> {
        let row = self.writing_block(txn, block)?;
        if row.generation != generation {
            return Err(Error::StaleGeneration { block, given: generation, current: row.generation }.into());
        }
        Ok(row)
    }

    /// Raises the visible length of the open block. A shorter length comes from a delayed flush and is ignored.
    pub(crate) fn extend(&mut self, txn: &mut Transaction<'_>, written: &BlockDone) -> Outcome<()> {
        let mut row = self.current_block(txn, written.block, written.generation)?;
        let (reported_replicas, _) = Transaction::split(&row, written.block, &written.replicas)?;
        if reported_replicas.is_empty() {
            return Err(Error::NotEnoughReplicas { block: written.block, finished: 0, needed: 1 }.into());
        }
        self.check_min_replicas(txn)?;
        if written.length > row.length && !self.is_covered_inline(written.length)? {
            self.extend_file(txn, written, &row)?;
            row.length = written.length;
            row.live = written.length;
            txn.put_block(written.block, &row);
        }
        Ok(())
    }

    /// Returns whether the first `length` bytes of the open block are still served from the inline content.
    pub(crate) fn is_covered_inline(&self, length: ByteSize) -> Result<bool, ViewError> {
        Ok(match &self.row.require_file()?.data {
            FileData::Blocks { .. } => false,
            FileData::Inline { content, .. } => length.get() <= content.len() as u64,
        })
    }

    /// Fails while a block from [`Self::finish_block_degraded`] has fewer than its minimum number of replicas.
    pub(crate) fn check_min_replicas(&self, txn: &Transaction<'_>) -> Outcome<()> {
        for UnderReplicatedBlock { number, needed } in self.lease.short.iter().flatten() {
            let block = BlockId::new(self.inode(), *number);
            // It may have been overwritten since.
            let Some(row) = txn.rows.block(block)? else { continue };
            if row.replicas.len() < usize::from(*needed).min(row.copies()) {
                let finished = replica_count(row.replicas.len());
                let needed = u32::from(*needed);
                return Err(Error::NotEnoughReplicas { block, finished, needed }.into());
            }
        }
        Ok(())
    }

    /// Like [`Self::finish_block`], but accepts a single replica, so that the writer can continue on other datanodes
    /// while this block is repaired. The file cannot be closed until then.
    pub(crate) fn finish_block_degraded(
        &mut self,
        txn: &mut Transaction<'_>,
        written: &BlockDone,
        min_replicas: u8,
    ) -> Outcome<()> {
        let needed = min_replicas.min(self.row.require_file()?.replication).max(1);
        let finished = written.replicas.iter().collect::<BTreeSet<_>>().len();
        self.finish_block(txn, written, 1)?;
        if finished < usize::from(needed) {
            let degraded_block = UnderReplicatedBlock { number: written.block.number(), needed };
            self.lease.short.get_or_insert_default().push(degraded_block);
        }
        Ok(())
    }

    /// Commits the open block as reported by its writer, or drops it if it is empty.
    pub(crate) fn finish_block(
        &mut self,
        txn: &mut Transaction<'_>,
        written: &BlockDone,
        min_replicas: u8,
    ) -> Outcome<()> {
        let block = written.block;
        let mut row = self.current_block(txn, block, written.generation)?;
        if written.length < row.length {
            return Err(Error::BlockVisible { block, length: row.length }.into());
        }
        if written.length == ByteSize::ZERO {
            return Ok(self.drop_block(txn, block, &row)?);
        }
        let (reported_replicas, unfinished_replicas) = Transaction::split(&row, block, &written.replicas)?;
        check_finished(block, reported_replicas.len(), min_replicas, row.wanted)?;
        self.extend_file(txn, written, &row)?;
        let is_acknowledged = row.length > ByteSize::ZERO;
        row.length = written.length;
        row.live = written.length;
        row.replicas = reported_replicas;
        replicas::leave_out(txn, (block, &mut row), unfinished_replicas, is_acknowledged);
        self.commit_block(txn, block, row)?;
        Ok(())
    }

    /// Commits the last block, marks the file as closed, and updates its times.
    pub(crate) fn finish_content(
        &mut self,
        txn: &mut Transaction<'_>,
        last: Option<&BlockDone>,
        min_replicas: u8,
    ) -> Outcome<()> {
        match (last, self.open_block()) {
            (Some(written), _) => self.finish_block(txn, written, min_replicas)?,
            (None, Some(block)) => return Err(Error::BlockOpen { block }.into()),
            (None, None) => {}
        }
        self.check_min_replicas(txn)?;
        let file = self.row.require_file_mut()?;
        file.writing = false;
        file.mtime = txn.now;
        file.ctime = txn.now;
        Ok(())
    }

    /// Revokes the lease. Returns `true` if a block is open, which the leader must recover before the file is closed.
    pub(crate) fn take_over(self, txn: &mut Transaction<'_>) -> Result<bool, ViewError> {
        if revoke_lease(txn, self.inode(), self.lease.clone()) {
            return Ok(true);
        }
        self.close(txn)?;
        Ok(false)
    }

    /// Takes the lease from a session that no longer writes. It returns to its named writer, if it has one, and ends
    /// otherwise. Returns `true` if a block is open, which the leader must recover first.
    pub(crate) fn release(mut self, txn: &mut Transaction<'_>) -> Result<bool, ViewError> {
        let Some(writer) = self.lease.writer else { return self.take_over(txn) };
        let is_open = self.lease.block.is_some();
        self.move_lease(txn, if is_open { LeaseRow::RECOVERY } else { writer });
        self.save(txn)?;
        Ok(is_open)
    }

    /// Gives the lease of a named writer to another session. The caller saves the file.
    pub(crate) fn move_lease(&mut self, txn: &mut Transaction<'_>, session: SessionId) {
        txn.remove(key::open_file(self.lease.session, self.inode()));
        txn.mark(key::open_file(session, self.inode()));
        self.lease.session = session;
    }

    /// Ends the lease. Also frees the file if it has no name and no open handle.
    pub(crate) fn close(mut self, txn: &mut Transaction<'_>) -> Result<(), ViewError> {
        let inode = self.inode();
        if !self.has_name() && !rows::is_open(&txn.rows, inode)? {
            txn.remove(key::shared(inode));
            txn.remove_lease(inode, self.lease.session);
            xattr::drop_all(txn, &self.row);
            garbage::add_file_garbage(txn, inode, self.row.require_file()?, false);
            return Ok(());
        }
        self.row.require_file_mut()?.writing = false;
        self.save(txn)
    }

    /// Removes a file without a name; its blocks become garbage.
    pub(crate) fn abandon(&self, txn: &mut Transaction<'_>) -> Result<(), ViewError> {
        let inode = self.inode();
        txn.remove(key::shared(inode));
        xattr::drop_all(txn, &self.row);
        txn.remove_lease(inode, self.lease.session);
        garbage::add_file_garbage(txn, inode, self.row.require_file()?, true);
        Ok(())
    }

    /// Commits the open block with the length and the replicas that a recovery agreed on, which may be former ones.
    pub(crate) fn finish_recovered(
        &mut self,
        txn: &mut Transaction<'_>,
        recovered: &BlockDone,
        mut row: BlockRow,
    ) -> Outcome<()> {
        let BlockDone { block, generation, length, .. } = *recovered;
        let completed: Vec<_> = recovered.replicas.iter().filter_map(|storage| row.take_former(*storage)).collect();
        row.replicas.extend(completed);
        let (reported_replicas, stale_replicas) = Transaction::split(&row, block, &recovered.replicas)?;
        if reported_replicas.is_empty() {
            return Err(Error::NotEnoughReplicas { block, finished: 0, needed: 1 }.into());
        }
        self.extend_file(txn, recovered, &row)?;
        let is_acknowledged = row.length > ByteSize::ZERO;
        row.length = length;
        row.live = length;
        row.generation = generation;
        row.recovery = None;
        row.replicas = reported_replicas;
        replicas::leave_out(txn, (block, &mut row), stale_replicas, is_acknowledged);
        Ok(self.commit_block(txn, block, row)?)
    }

    /// Drops the open block, which must have no visible bytes.
    pub(crate) fn drop_block(
        &mut self,
        txn: &mut Transaction<'_>,
        block: BlockId,
        row: &BlockRow,
    ) -> Result<(), ViewError> {
        debug_assert_eq!(row.length, ByteSize::ZERO, "visible bytes are never dropped (invariant 5)");
        let removal = DeletedReplica { due: txn.now, block, generation: row.newest_generation() };
        for location in &row.replicas {
            txn.schedule_removal(*location, &removal, Some(row.length));
        }
        txn.remove(key::block(block));
        let inode = self.inode();
        let start = match &mut self.row.require_file_mut()?.data {
            FileData::Blocks { extents, .. } => {
                *extents -= 1;
                None
            }
            FileData::Inline { .. } => Some(0),
        };
        let start = start.unwrap_or(self.row.require_file()?.length.get());
        txn.remove(key::extent(inode, start));
        txn.system.blocks -= 1;
        self.lease.block = None;
        Ok(())
    }

    fn commit_block(&mut self, txn: &mut Transaction<'_>, block: BlockId, mut row: BlockRow) -> Result<(), ViewError> {
        classes::mark_committed(txn, &mut row);
        let start = self.row.require_file()?.length.get() - row.length.get();
        let extent = ExtentRow { block, length: row.length, block_offset: BlockOffset::ZERO };
        txn.put(key::extent(self.inode(), start), &extent);
        txn.put_block(block, &row);
        if row.missing() > 0 {
            txn.effect(Effect::ReplicationShort(block));
        }
        self.lease.block = None;
        Ok(())
    }

    /// Extends the file to the new end of its last block.
    fn extend_file(&mut self, txn: &Transaction<'_>, written: &BlockDone, row: &BlockRow) -> Outcome<()> {
        let inode = self.inode();
        let file = self.row.require_file_mut()?;
        if written.length > file.block_size {
            let block = written.block;
            let length = written.length;
            let limit = file.block_size;
            return Err(Error::BlockLength { block, length, limit }.into());
        }
        let start = match &file.data {
            FileData::Blocks { .. } => file.length.get() - row.length.get(),
            FileData::Inline { content, .. } if written.length.get() < content.len() as u64 => {
                return Err(Error::BlockVisible { block: written.block, length: file.length }.into());
            }
            FileData::Inline { next_block, .. } => {
                let next_block = next_block.expect("an inline file with an open block has next_block");
                file.data = FileData::Blocks { next_block, extents: 1 };
                0
            }
        };
        let new_length = ByteSize::new(start + written.length.get());
        if new_length > MAX_FILE {
            return Err(Error::FileTooLarge { inode, limit: MAX_FILE }.into());
        }
        if new_length != file.length {
            file.length = new_length;
            file.changes += 1;
            file.changed_at = txn.content_time();
            file.mtime = txn.now;
            file.ctime = txn.now;
        }
        Ok(())
    }
}

/// Stores the row of an empty block that is about to be written for a file.
pub(crate) fn add_block(
    txn: &mut Transaction<'_>,
    block: BlockId,
    file: &FileBody,
    targets: &[BlockLocation],
) -> Outcome<BlockRow> {
    txn.cipher.check(file.key)?;
    let row = BlockRow::new(txn.new_generation(), BlockState::Writing, file.replication, targets.to_vec());
    let row = BlockRow { spread: file.spread, class: file.class, cipher: txn.cipher.next_block(), ..row };
    txn.put_block(block, &row);
    txn.system.blocks += 1;
    Ok(row)
}

/// Fails if a pipeline is empty, too long, or contains a datanode twice.
pub(crate) fn check_targets(inode: InodeId, targets: &[BlockLocation]) -> Outcome<()> {
    let is_unique = |index: usize| targets[..index].iter().all(|target| target.node != targets[index].node);
    if targets.is_empty() || targets.len() > usize::from(MAX_REPLICATION) || !(0..targets.len()).all(is_unique) {
        return Err(Error::BadTargets { inode, limit: u32::from(MAX_REPLICATION) }.into());
    }
    Ok(())
}

/// Fails if a block has too few finalized replicas to be committed.
pub(crate) fn check_finished(block: BlockId, finished: usize, min_replicas: u8, replication: u8) -> Outcome<()> {
    let needed = usize::from(min_replicas.min(replication).max(1));
    if finished < needed {
        let finished = replica_count(finished);
        let needed = replica_count(needed);
        return Err(Error::NotEnoughReplicas { block, finished, needed }.into());
    }
    Ok(())
}

/// Takes a lease from its holder. Returns `true` if a block is open, in which case the lease passes to recovery.
pub(crate) fn revoke_lease(txn: &mut Transaction<'_>, inode: InodeId, mut lease: LeaseRow) -> bool {
    txn.remove_lease(inode, lease.session);
    if lease.block.is_none() {
        return false;
    }
    (lease.session, lease.writer) = (LeaseRow::RECOVERY, None);
    txn.mark(key::open_file(LeaseRow::RECOVERY, inode));
    txn.put_lease(inode, &lease);
    true
}

/// Fails unless the soft limit of the current lease holder has passed.
pub(crate) fn check_soft_limit(
    txn: &Transaction<'_>,
    place: &PathRef,
    lease: &LeaseRow,
    holder: Option<ObservedLeaseHolder>,
) -> Outcome<()> {
    let soft_limit = holder.filter(|holder| holder.session == lease.owner()).map(|holder| holder.soft_limit);
    match soft_limit {
        Some(end) if end <= txn.now => Ok(()),
        _ => Err(Error::LeaseHeld { place: path::show(place), holder: lease.owner(), soft_limit }.into()),
    }
}

fn replica_count(replicas: usize) -> u32 {
    u32::try_from(replicas).expect("the replica count fits in u32")
}
