use std::collections::BTreeSet;
use std::time::Duration;

use minicbor::{Decode, Encode};
use types::{BlockId, BlockOffset, ByteSize, InodeId};

use crate::commands::operation::Operation;
use crate::model::backup::{BackupsRow, RETAINED};
use crate::model::limits::{MAX_EXTENTS, MAX_JOINED};
use crate::model::margin;
use crate::model::{
    AuditedOperation, BlockDone, BlockRow, Error, ExtentRow, JoinedExtent, Outcome, PathRef, Reply, Rows, key,
};
use crate::rules::content::ContentEditor;
use crate::rules::extents::{self, Splice};
use crate::rules::transaction::Transaction;
use crate::rules::{classes, pending};

/// Replaces extents of a file with one block that the leader's session preallocated. The content and times of the file
/// do not change. Issued by the leader.
///
/// Blocks are immutable, so a piece is still valid if the file maps to the same range of the same block. Ranges that
/// were overwritten since they were read are left alone.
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
    /// The time for which the replicas of freed blocks stay on disk. It is longer if a backup needs them.
    #[n(4)]
    pub grace_nanos: u64,
}

impl Operation for JoinExtents {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("JoinExtents").on(self.inode)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let inode = self.inode;
        let mut content = ContentEditor::load_for_change(txn, &PathRef { base: inode, path: Vec::new() })?;
        self.check_pieces(txn.level() >= margin::SINCE)?;
        let valid_ranges = unchanged_ranges(txn, inode, &self.pieces)?;
        let bytes: u64 = valid_ranges.iter().map(|(_, length, _)| length).sum();
        // If less than half of the block is still valid, it would waste more space than it compacts.
        if bytes.saturating_mul(2) < self.block.length.get() {
            return Err(Error::ExtentsReplaced { inode }.into());
        }
        let file = content.file()?;
        let requirements = file.requirements();
        let max_length = file.block_size;
        let length = file.length.get();
        let is_in_backup = BackupsRow::load(&txn.rows)?.covers_file(file, txn.now);
        let commit_requirements = pending::CommitRequirements {
            requirements,
            class: file.class,
            min_replicas: self.min_replicas,
            max_length,
            key: file.key,
        };
        pending::commit(txn, &self.block, &commit_requirements)?;
        self.inherit_from_sources(txn)?;
        let grace = if is_in_backup { RETAINED } else { Duration::from_nanos(self.grace_nanos) };
        let mut splice = content.splice_after(txn, grace)?;
        for (offset, length, block_offset) in valid_ranges {
            replace_range(txn, &content, &mut splice, offset, new_extent(&self.block, length, block_offset))?;
            extents::add_reference(txn, self.block.block, ByteSize::new(length), requirements)?;
        }
        content.store_extents(&splice, length)?;
        content.save_unchanged(txn);
        Ok(Reply::Done)
    }
}

impl JoinExtents {
    /// Gives the block the age of its youngest source, so that a compaction does not return old data to the first stage of its class.
    /// A block with coded bytes keeps the margin of the code.
    fn inherit_from_sources(&self, txn: &mut Transaction<'_>) -> Outcome<()> {
        let sources: BTreeSet<BlockId> = self.pieces.iter().map(|piece| piece.block).collect();
        let mut row: BlockRow = txn.rows.require(&key::block(self.block.block))?;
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
    fn check_pieces(&self, allows_gaps: bool) -> Outcome<()> {
        let invalid = || Error::BadJoin { inode: self.inode, limit: MAX_JOINED as u32 };
        let mut end = self.pieces.first().filter(|_| self.pieces.len() <= MAX_JOINED).ok_or_else(invalid)?.offset;
        let mut bytes = 0;
        for piece in &self.pieces {
            if piece.offset < end || (piece.offset > end && !allows_gaps) || piece.length == ByteSize::ZERO {
                return Err(invalid().into());
            }
            end = piece.offset.checked_add(piece.length.get()).ok_or_else(invalid)?;
            bytes += piece.length.get();
        }
        if bytes != self.block.length.get() {
            return Err(invalid().into());
        }
        Ok(())
    }
}

/// Returns the ranges of `pieces` that were not overwritten, as (file offset, length, offset in the new block).
/// Adjacent ranges are merged.
fn unchanged_ranges(txn: &Transaction<'_>, inode: InodeId, pieces: &[JoinedExtent]) -> Outcome<Vec<(u64, u64, u64)>> {
    let mut valid_ranges: Vec<(u64, u64, u64)> = Vec::new();
    let mut block_offset = 0;
    for piece in pieces {
        let end = piece.offset + piece.length.get();
        for (offset, extent) in extents::within(&txn.rows, inode, (piece.offset, end), MAX_EXTENTS as usize)? {
            let offset_in_piece = offset - piece.offset;
            if extent.block != piece.block || extent.block_offset.get() != piece.block_offset.get() + offset_in_piece {
                continue;
            }
            match valid_ranges.last_mut() {
                Some((previous_offset, length, _)) if *previous_offset + *length == offset => {
                    *length += extent.length.get()
                }
                _ => valid_ranges.push((offset, extent.length.get(), block_offset + offset_in_piece)),
            }
        }
        block_offset += piece.length.get();
    }
    Ok(valid_ranges)
}

fn new_extent(block: &BlockDone, length: u64, block_offset: u64) -> ExtentRow {
    ExtentRow { block: block.block, length: ByteSize::new(length), block_offset: BlockOffset::new(block_offset) }
}

fn replace_range(
    txn: &mut Transaction<'_>,
    content: &ContentEditor,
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
