use minicbor::{Decode, Encode};
use types::{BlockOffset, ByteSize};

use crate::commands::operation::Operation;
use crate::model::limits::MAX_EDITS;
use crate::model::{
    AuditedOperation, BlockDone, ContentRevision, ContentTerms, Edit, Error, ExtentRow, InlineContent, Outcome,
    PathRef, Reply, StreamPosition, StreamSection,
};
use crate::rules::content::ContentEditor;
use crate::rules::transaction::Transaction;
use crate::rules::{extents, pending};

/// Applies edits to a file atomically. It needs write permission but no lease.
///
/// A named writer needs its lease instead, and can add blocks only at the end of the file.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct WriteExtents {
    #[n(0)]
    pub place: PathRef,
    /// The preallocated blocks to commit. Each must be used by an edit.
    #[n(1)]
    pub blocks: Vec<BlockDone>,
    /// The edits. They must be sorted by offset, disjoint, and all of the same kind.
    #[n(2)]
    pub edits: Vec<Edit>,
    /// Whether the offsets are relative to the end of the file at the time of the command.
    #[n(3)]
    pub append: bool,
    #[n(4)]
    pub min_replicas: u8,
    #[n(5)]
    pub terms: ContentTerms,
    /// The inline content that the blocks replace. The command is refused if the file has other content.
    #[n(6)]
    #[cbor(with = "minicbor::bytes")]
    pub inline: Option<Vec<u8>>,
    /// The revision of an encrypted inline file whose bytes the write keeps, as the leader has verified. `inline` is then
    /// empty. From level 4 on.
    #[n(7)]
    pub verified: Option<ContentRevision>,
}

impl Operation for WriteExtents {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("WriteExtents").on(&self.place)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let mut content = ContentEditor::load_for_change(txn, &self.place)?;
        let length = content.file()?.length.get();
        if self.blocks.is_empty() || self.inline.is_some() {
            txn.cipher.check(content.file()?.key)?;
        }
        if let Some(inline) = &self.inline {
            content.check_inline(inline, self.verified)?;
        }
        let base = if self.append { length } else { 0 };
        let ranges = self.edit_ranges(&content, base)?;
        let (Some(first), Some(last)) = (ranges.first(), ranges.last()) else {
            return Err(invalid_edits(&content).into());
        };
        let start = first.0;
        let end = length.max(last.1);
        if self.blocks.is_empty() {
            self.put_bytes(&mut content, &ranges, end, txn.cipher.stream(StreamSection::Content))?;
        } else if pending::relaying_gateway(txn).is_some() && start != length {
            // The writer has continued at another gateway while this one stored the blocks.
            return Err(Error::LeaseLost { inode: content.row.inode }.into());
        } else {
            self.put_blocks(txn, &mut content, &ranges, end)?;
        }
        content.save(txn, &self.terms, (start, None))
    }
}

impl WriteExtents {
    /// Returns the file ranges of the edits. Fails unless they are non-empty, sorted, disjoint and of the same kind.
    fn edit_ranges(&self, content: &ContentEditor, base: u64) -> Outcome<Vec<(u64, u64)>> {
        let mut ranges: Vec<(u64, u64)> = Vec::with_capacity(self.edits.len().min(MAX_EDITS));
        if self.edits.len() > MAX_EDITS || self.blocks.len() > MAX_EDITS {
            return Err(invalid_edits(content).into());
        }
        for edit in &self.edits {
            let (offset, length, is_block) = match edit {
                Edit::Block { offset, length, .. } => (*offset, length.get(), true),
                Edit::Bytes { offset, content } => (*offset, content.len() as u64, false),
            };
            let start = content.end(base, offset)?;
            let end = content.end(start, length)?;
            let is_in_order = ranges.last().is_none_or(|(_, previous_end)| *previous_end <= start);
            if length == 0 || !is_in_order || is_block == self.blocks.is_empty() {
                return Err(invalid_edits(content).into());
            }
            ranges.push((start, end));
        }
        Ok(ranges)
    }

    fn put_bytes(
        &self,
        content: &mut ContentEditor,
        ranges: &[(u64, u64)],
        length: u64,
        mut stream: Option<StreamPosition>,
    ) -> Outcome<()> {
        let mut bytes = content.resized_inline(length, &self.terms)?;
        for (edit, (start, _)) in self.edits.iter().zip(ranges) {
            if let Edit::Bytes { content, .. } = edit {
                bytes.overwrite(*start as usize, &InlineContent::new(content.clone(), stream));
                stream = stream.map(|stream| stream.advanced(content.len()));
            }
        }
        content.keep_bytes_of(self.verified)?;
        content.store_inline(bytes)
    }

    fn put_blocks(
        &self,
        txn: &mut Transaction<'_>,
        content: &mut ContentEditor,
        ranges: &[(u64, u64)],
        length: u64,
    ) -> Outcome<()> {
        let file = content.file()?;
        let requirements = file.requirements();
        let class = file.class;
        let key = file.key;
        let min_replicas = self.min_replicas;
        let max_length = file.block_size;
        content.check_can_hold_extents(covered_prefix_length(ranges))?;
        for written_block in &self.blocks {
            pending::commit(
                txn,
                written_block,
                &pending::CommitRequirements { requirements, class, key, min_replicas, max_length },
            )?;
        }
        let mut unused_blocks: Vec<_> = self.blocks.iter().map(|written_block| written_block.block).collect();
        let mut splice = content.splice(txn, &self.terms)?;
        for (edit, (start, end)) in self.edits.iter().zip(ranges) {
            let Edit::Block { block, block_offset, length, .. } = edit else { continue };
            let written_block = self
                .blocks
                .iter()
                .find(|written_block| written_block.block == *block)
                .ok_or_else(|| invalid_edits(content))?;
            if !is_within(*block_offset, *length, written_block.length) {
                return Err(invalid_edits(content).into());
            }
            if splice.clear(txn, *start, *end)? < *end {
                return Err(content.too_many_extents().into());
            }
            extents::add_reference(txn, *block, *length, requirements)?;
            splice.insert(txn, *start, ExtentRow { block: *block, length: *length, block_offset: *block_offset });
            unused_blocks.retain(|other| other != block);
        }
        if !unused_blocks.is_empty() {
            return Err(invalid_edits(content).into());
        }
        content.store_extents(&splice, length)
    }
}

/// Returns the length of the prefix of the file that the ranges cover without a gap.
fn covered_prefix_length(ranges: &[(u64, u64)]) -> u64 {
    ranges.iter().fold(0, |length, (start, end)| if *start <= length { *end } else { length })
}

fn is_within(offset: BlockOffset, length: ByteSize, block_length: ByteSize) -> bool {
    offset.get().checked_add(length.get()).is_some_and(|end| end <= block_length.get())
}

fn invalid_edits(content: &ContentEditor) -> Error {
    Error::BadEdits { inode: content.row.inode, limit: MAX_EDITS as u32 }
}
