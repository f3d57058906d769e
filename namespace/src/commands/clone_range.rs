use minicbor::{Decode, Encode};
use types::{ClusterLevel, InodeId, SnapshotId};

use crate::commands::operation::{Operation, level_3_if, level_4_if};
use crate::model::limits::{MAX_CLONED, MAX_OBJECT_EXTENTS};
use crate::model::{AuditedOperation, ContentTerms, Error, InlineContent, Outcome, PathRef, Reply, path};
use crate::rules::content::ContentEditor;
use crate::rules::transaction::Transaction;
use crate::rules::{extents, key_access, source};

/// Replaces a range of a file with shared extents from another file, preserving holes.
///
/// If the range has too many extents for one step, the reply has the offset at which to resume. Later steps must use
/// the remainder of the range as the first step determined it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CloneRange {
    #[n(0)]
    pub from: PathRef,
    #[n(1)]
    pub offset: u64,
    #[n(2)]
    pub length: u64,
    #[n(3)]
    pub to: PathRef,
    #[n(4)]
    pub to_offset: u64,
    #[n(5)]
    pub terms: ContentTerms,
    /// The directory and snapshot in which `from` is resolved, or `None` for the live tree.
    #[n(6)]
    pub snapshot: Option<(InodeId, SnapshotId)>,
    /// Requests the largest possible step, for a source that keeps changing between ordinary steps. Never `false`; from
    /// level 4 on.
    #[n(7)]
    pub large_step: Option<bool>,
}

impl Operation for CloneRange {
    fn since_fields(&self) -> ClusterLevel {
        level_3_if(self.snapshot.is_some()).max(level_4_if(self.large_step.is_some()))
    }

    fn audit(&self) -> AuditedOperation {
        AuditedOperation::change("CloneRange").on(&self.from).and(&self.to)
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let Self { ref from, offset, ref to, to_offset, ref terms, .. } = *self;
        let (snapshot_view, source) = match self.snapshot {
            Some(snapshot) => {
                source::of_snapshot(&txn.rows, txn.caller, snapshot, from).map(|(view, row)| (Some(view), row))?
            }
            None => (None, ContentEditor::load_for_sharing(txn, from)?.row),
        };
        let mut target = ContentEditor::load_for_change(txn, to)?;
        let end = offset.saturating_add(self.length).min(source.require_file()?.length.get());
        let length = end.saturating_sub(offset);
        let to_end = target.end(to_offset, length)?;
        let ranges_overlap = offset < to_end && to_offset < end;
        if snapshot_view.is_none() && source.inode == target.row.inode && length > 0 && ranges_overlap {
            return Err(Error::RangesOverlap { inode: source.inode }.into());
        }
        if length == 0 {
            drop(snapshot_view);
            return target.save(txn, terms, (to_offset, None));
        }
        key_access::check_same(&txn.rows, target.file()?.key, source.encryption_key(), || path::show(to))?;
        if let Some(content) = source.require_file()?.data.inline_content() {
            drop(snapshot_view);
            let bytes = &content.slice(offset as usize..end as usize);
            clone_inline_bytes(&mut target, bytes, (to_offset, to_end), terms)?;
            return target.save(txn, terms, (to_offset, None));
        }
        // Inline content must be replaced in a single step, which needs at most one extent for each of its bytes.
        let inline_length = target.inline()?.map_or(0, <[u8]>::len);
        let limit = if self.large_step.is_some() { MAX_OBJECT_EXTENTS } else { MAX_CLONED };
        let max_extents = if to_offset == 0 { limit.max(inline_length) } else { limit };
        let mut source_extents = match &snapshot_view {
            Some(view) => extents::within(view, source.inode, (offset, end), max_extents + 1)?,
            None => extents::within(&txn.rows, source.inode, (offset, end), max_extents + 1)?,
        };
        if snapshot_view.is_some() {
            source::check_committed(&txn.rows, &source_extents)?;
        }
        drop(snapshot_view);
        // The target offset at which this step ends.
        let step_end = match source_extents.get(max_extents) {
            Some((next_offset, _)) => to_offset + (next_offset - offset),
            None => to_end,
        };
        source_extents.truncate(max_extents);
        target.check_can_hold_extents(if to_offset == 0 { step_end } else { 0 })?;
        let mut splice = target.splice(txn, terms)?;
        let cleared_end = splice.clear(txn, to_offset, step_end)?;
        let requirements = target.file()?.requirements();
        for (position, extent) in source_extents {
            let position = to_offset + (position - offset);
            if position + extent.length.get() > cleared_end {
                // The rest is for the next step, which finds the same extent again.
                return finish_step(txn, target, &splice, terms, (to_offset, position.min(cleared_end), to_end));
            }
            extents::add_reference(txn, extent.block, extent.length, requirements)?;
            splice.insert(txn, position, extent);
        }
        finish_step(txn, target, &splice, terms, (to_offset, cleared_end, to_end))
    }
}

/// Stores the extents of one step. The reply has the offset at which to resume, if the range is incomplete.
fn finish_step(
    txn: &mut Transaction<'_>,
    mut target: ContentEditor,
    splice: &extents::Splice,
    terms: &ContentTerms,
    (offset, step_end, end): (u64, u64, u64),
) -> Outcome<Reply> {
    let length = target.file()?.length.get().max(step_end);
    target.store_extents(splice, length)?;
    target.save(txn, terms, (offset, (step_end < end).then_some(step_end)))
}

fn clone_inline_bytes(
    target: &mut ContentEditor,
    bytes: &InlineContent,
    (start, end): (u64, u64),
    terms: &ContentTerms,
) -> Outcome<()> {
    let length = target.file()?.length.get().max(end);
    let mut content = target.resized_inline(length, terms)?;
    content.overwrite(start as usize, bytes);
    target.store_inline(content)
}
