use std::collections::BTreeSet;
use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{BlockId, BlockOffset, ByteSize, InodeId};

use crate::commands::operation::Operation;
use crate::model::backup::{BackupsRow, RETAINED};
use crate::model::limits::{MAX_EXTENTS, MAX_JOINED};
use crate::model::margin;
use crate::model::{
    AuditedOperation, BlockDone, BlockRow, Error, ExtentRow, JoinedExtent, Outcome, Reply, Rows, View, Where, key,
};
use crate::rules::content::Content;
use crate::rules::extents::{self, Splice};
use crate::rules::transaction::Transaction;
use crate::rules::{classes, pending};

/// Puts one block, allocated in advance by the leader's own session, in place of extents. No byte of the file
/// changes, nor any of its times. Blocks never change, so the same part of the same block is still the same bytes,
/// whatever else was done to the file since they were read; what was written over meanwhile stays. Issued by the
/// leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct JoinExtents {
    #[n(0)]
    pub inode: InodeId,
    #[n(1)]
    pub block: BlockDone,
    #[n(2)]
    pub pieces: Vec<JoinedExtent>,
    #[n(3)]
    pub min_replicas: u8,
    /// The replicas of blocks that die leave the disks so much later, unless a backup needs them.
    #[n(4)]
    pub grace_nanos: u64,
}

impl Operation for JoinExtents {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("JoinExtents").on(self.inode)
    }

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let inode = self.inode;
        let mut content = Content::to_change(txn, &Where { base: inode, path: Vec::new() })?;
        self.check(txn.level() >= margin::SINCE)?;
        let left = left(txn, inode, &self.pieces)?;
        let bytes: u64 = left.iter().map(|(_, length, _)| length).sum();
        // Less would leave more waste than it joins.
        if bytes.saturating_mul(2) < self.block.length.get() {
            return Err(Error::ExtentsReplaced { inode }.into());
        }
        let file = content.file()?;
        let wanted = file.wanted();
        let longest = file.block_size;
        let length = file.length.get();
        // A program can set the modification time to the future, and a change of attributes advances the other one.
        let is_in_backup = BackupsRow::load(&txn.rows)?.covers(file.mtime.min(file.ctime), txn.now);
        let terms = pending::CommitTerms { wanted, class: file.class, min_replicas: self.min_replicas, longest };
        pending::commit(txn, &self.block, &terms)?;
        self.inherit_from_sources(txn)?;
        let grace = if is_in_backup { RETAINED } else { Duration::from_nanos(self.grace_nanos) };
        let mut splice = content.splice_after(txn, grace)?;
        for (offset, length, block_offset) in left {
            replace(txn, &content, &mut splice, offset, extent(&self.block, length, block_offset))?;
            extents::hold(txn, self.block.block, ByteSize::new(length), wanted)?;
        }
        content.store_extents(&splice, length)?;
        content.save_unchanged(txn);
        Ok(Reply::Done)
    }
}

impl JoinExtents {
    /// Gives the block the age of its youngest source, so that a compaction does not return old data to the first stage of its class.
    /// A block with coded bytes keeps the margin of the code.
    fn inherit_from_sources<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<()> {
        let sources: BTreeSet<BlockId> = self.pieces.iter().map(|piece| piece.block).collect();
        let mut row: BlockRow = txn.rows.need(&key::block(self.block.block))?;
        row.committed_at = classes::latest_commit(&txn.rows, sources.iter().copied())?;
        if txn.level() >= margin::SINCE {
            for source in sources {
                if txn.rows.block(source)?.is_some_and(|source| source.has_been_coded()) {
                    row.was_coded = Some(true);
                }
            }
        }
        txn.put_block(self.block.block, &row);
        Ok(())
    }

    /// Checks that the pieces are in the order of the file, and together as long as the block.
    fn check(&self, allows_gaps: bool) -> Outcome<()> {
        let bad = || Error::BadJoin { inode: self.inode, limit: MAX_JOINED as u32 };
        let mut end = self.pieces.first().filter(|_| self.pieces.len() <= MAX_JOINED).ok_or_else(bad)?.offset;
        let mut bytes = 0;
        for piece in &self.pieces {
            if piece.offset < end || (piece.offset > end && !allows_gaps) || piece.length == ByteSize::ZERO {
                return Err(bad().into());
            }
            end = piece.offset.checked_add(piece.length.get()).ok_or_else(bad)?;
            bytes += piece.length.get();
        }
        if bytes != self.block.length.get() {
            return Err(bad().into());
        }
        Ok(())
    }
}

/// What is as it was: where in the file, how long, where in the new block. Neighbours are one.
fn left<V: View>(txn: &Transaction<'_, V>, inode: InodeId, pieces: &[JoinedExtent]) -> Outcome<Vec<(u64, u64, u64)>> {
    let mut left: Vec<(u64, u64, u64)> = Vec::new();
    let mut at = 0;
    for piece in pieces {
        let end = piece.offset + piece.length.get();
        for (offset, extent) in extents::within(&txn.rows, inode, (piece.offset, end), MAX_EXTENTS as usize)? {
            let into = offset - piece.offset;
            if extent.block != piece.block || extent.block_offset.get() != piece.block_offset.get() + into {
                continue;
            }
            match left.last_mut() {
                Some((before, length, _)) if *before + *length == offset => *length += extent.length.get(),
                _ => left.push((offset, extent.length.get(), at + into)),
            }
        }
        at += piece.length.get();
    }
    Ok(left)
}

fn extent(block: &BlockDone, length: u64, block_offset: u64) -> ExtentRow {
    ExtentRow { block: block.block, length: ByteSize::new(length), block_offset: BlockOffset::new(block_offset) }
}

fn replace<V: View>(
    txn: &mut Transaction<'_, V>,
    content: &Content,
    splice: &mut Splice,
    offset: u64,
    extent: ExtentRow,
) -> Outcome<()> {
    let end = offset + extent.length.get();
    if splice.clear(txn, offset, end)? < end {
        return Err(content.too_many_extents().into());
    }
    splice.insert(txn, offset, extent);
    Ok(())
}
