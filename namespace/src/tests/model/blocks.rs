//! Blocks, replicas and leases in the reference model.

use super::*;

impl ReferenceModel {
    pub(super) fn finish_block(&mut self, inode: InodeId, written: &BlockDone, min_replicas: u8) -> Outcome<()> {
        let mut row = self.current_block(inode, written.block, Some(written.generation))?;
        if written.length < row.length {
            return Err(Code::InvalidArgument);
        }
        if written.length == ByteSize::ZERO {
            self.file_mut(inode).blocks.remove(&written.block);
            return Ok(());
        }
        discard_others(&mut row, &written.replicas)?;
        if row.replicas.len() < usize::from(min_replicas.min(row.wanted).max(1)) {
            return Err(Code::NoDatanodes);
        }
        self.set_length(inode, written)?;
        row.length = written.length;
        row.live = written.length;
        row.state = BlockState::Committed;
        self.file_mut(inode).blocks.insert(written.block, row);
        Ok(())
    }

    pub(super) fn set_length(&mut self, inode: InodeId, written: &BlockDone) -> Outcome<()> {
        if written.length > self.file(inode).block_size {
            return Err(Code::InvalidArgument);
        }
        let now = self.now;
        let row = self.file_mut(inode).blocks.get_mut(&written.block).expect("the block exists");
        let grown = written.length != row.length;
        row.length = written.length;
        row.live = written.length;
        if grown {
            let object = self.object_mut(inode);
            object.mtime = now;
            object.ctime = now;
        }
        Ok(())
    }

    pub(super) fn begin_block(&mut self, inode: InodeId, targets: &[BlockLocation]) -> NewBlock {
        let file = self.file_mut(inode);
        let block = BlockId::new(inode, file.next_block);
        file.next_block += 1;
        let row = BlockRow {
            generation: GenStamp::FIRST,
            length: ByteSize::ZERO,
            state: BlockState::Writing,
            wanted: file.replication,
            replicas: targets.to_vec(),
            bad: Vec::new(),
            leaving: Vec::new(),
            live: ByteSize::ZERO,
            recovery: None,
            spread: file.spread,
            preserved: None,
            class: None,
            committed_at: None,
            stripe: None,
            dead_at: None,
            delete_at: None,
            was_coded: None,
            described_on: None,
            cipher: None,
            former: None,
        };
        file.blocks.insert(block, row);
        NewBlock { block, generation: GenStamp::FIRST, targets: targets.to_vec(), cipher: None }
    }

    pub(super) fn current_block(
        &self,
        inode: InodeId,
        block: BlockId,
        generation: Option<GenStamp>,
    ) -> Outcome<BlockRow> {
        let file = self.file(inode);
        if file.open_block() != Some(block) {
            return Err(Code::NoSuchBlock);
        }
        let row = file.blocks[&block].clone();
        match generation {
            Some(generation) if generation != row.generation => Err(Code::StaleGeneration),
            _ => Ok(row),
        }
    }

    pub(super) fn committed(&mut self, block: BlockId, generation: GenStamp) -> Outcome<&mut BlockRow> {
        let object = self.objects.get_mut(&block.inode()).ok_or(Code::NoSuchBlock)?;
        let ModelBody::File(file) = &mut object.body else { return Err(Code::NoSuchBlock) };
        let row = file.blocks.get_mut(&block).ok_or(Code::NoSuchBlock)?;
        if row.generation != generation {
            return Err(Code::StaleGeneration);
        }
        if row.state == BlockState::Writing { Err(Code::InvalidArgument) } else { Ok(row) }
    }

    pub(super) fn check_writer(&self, inode: InodeId, session: Option<SessionId>) -> Outcome<()> {
        let session = session.ok_or(Code::InvalidArgument)?;
        if self.writer(inode) == Some(session) { Ok(()) } else { Err(Code::LeaseLost) }
    }

    pub(super) fn check_replaceable(&self, inode: InodeId, session: Option<SessionId>) -> Outcome<()> {
        let writer = self.writer(inode);
        if writer.is_some() && writer != session { Err(Code::LeaseHeld) } else { Ok(()) }
    }

    /// Records that the replica of `block` was deleted from `storage`.
    pub(crate) fn deleted(&mut self, storage: StorageId, block: BlockId) {
        if let Some(ModelInode { body: ModelBody::File(file), .. }) = self.objects.get_mut(&block.inode())
            && let Some(row) = file.blocks.get_mut(&block)
        {
            row.leaving.retain(|replica| replica.storage != storage);
        }
    }

    /// Removes an inode and its subtree, and marks them as doomed.
    pub(super) fn doom(&mut self, inode: InodeId) {
        self.doomed.insert(inode);
        if let Some(ModelInode { body: ModelBody::Directory(children), .. }) = self.objects.remove(&inode) {
            children.iter().for_each(|(name, child)| self.unlink(*child, inode, name));
        }
    }
}

pub(super) fn discard_others(row: &mut BlockRow, kept: &[StorageId]) -> Outcome<()> {
    if kept.iter().any(|storage| row.replicas.iter().all(|replica| replica.storage != *storage)) {
        return Err(Code::InvalidArgument);
    }
    row.leaving.extend(row.replicas.iter().copied().filter(|replica| !kept.contains(&replica.storage)));
    row.replicas.retain(|replica| kept.contains(&replica.storage));
    Ok(())
}

pub(super) fn drop_bad(row: &mut BlockRow) {
    if !row.replicas.is_empty() && row.replicas.len() >= usize::from(row.wanted) {
        row.leaving.append(&mut row.bad);
    }
}
