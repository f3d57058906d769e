use minicbor::{Decode, Encode};
use types::{ClusterLevel, InodeId, SnapshotId};

use crate::commands::operation::{Operation, level_3_if, level_4_if};
use crate::model::limits::{MAX_CLONED, MAX_OBJECT_EXTENTS};
use crate::model::{AuditedOperation, ContentTerms, Data, Error, Outcome, Reply, View, Where};
use crate::rules::content::Content;
use crate::rules::transaction::Transaction;
use crate::rules::{extents, source};

/// Has a file share a range of another in place of what it held there; holes are cloned as holes. Where the range has
/// more extents than one step takes, the reply says where to go on; the length to go on with is what is left of the
/// range as the first step found it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CloneRange {
    #[n(0)]
    pub from: Where,
    #[n(1)]
    pub offset: u64,
    #[n(2)]
    pub length: u64,
    #[n(3)]
    pub to: Where,
    #[n(4)]
    pub to_offset: u64,
    #[n(5)]
    pub terms: ContentTerms,
    /// The directory and snapshot in which `from` is resolved, if not in the present.
    #[n(6)]
    pub snapshot: Option<(InodeId, SnapshotId)>,
    /// Asks for the largest possible step, because the source changes between ordinary ones. Never `false`; from level 4 on.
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

    fn apply<V: View>(&self, txn: &mut Transaction<'_, V>) -> Outcome<Reply> {
        let Self { ref from, offset, ref to, to_offset, ref terms, .. } = *self;
        let (past, source) = match self.snapshot {
            Some(snapshot) => {
                source::of_snapshot(&txn.rows, txn.caller, snapshot, from).map(|(view, row)| (Some(view), row))?
            }
            None => (None, Content::to_share(txn, from)?.row),
        };
        let mut target = Content::to_change(txn, to)?;
        let end = offset.saturating_add(self.length).min(source.need_file()?.length.get());
        let length = end.saturating_sub(offset);
        let to_end = target.end(to_offset, length)?;
        let overlap = offset < to_end && to_offset < end;
        if past.is_none() && source.inode == target.row.inode && length > 0 && overlap {
            return Err(Error::RangesOverlap { inode: source.inode }.into());
        }
        if length == 0 {
            drop(past);
            return target.save(txn, terms, (to_offset, None));
        }
        if let Data::Inline { content, .. } = &source.need_file()?.data {
            drop(past);
            let bytes = &content[offset as usize..end as usize];
            clone_bytes(&mut target, bytes, (to_offset, to_end), terms)?;
            return target.save(txn, terms, (to_offset, None));
        }
        // Inline content gives way as a whole: what takes its place is one step. There is at most an extent for each byte.
        let inline = target.inline()?.map_or(0, <[u8]>::len);
        let limit = if self.large_step.is_some() { MAX_OBJECT_EXTENTS } else { MAX_CLONED };
        let most = if to_offset == 0 { limit.max(inline) } else { limit };
        let mut found = match &past {
            Some(view) => extents::within(view, source.inode, (offset, end), most + 1)?,
            None => extents::within(&txn.rows, source.inode, (offset, end), most + 1)?,
        };
        if past.is_some() {
            source::check_committed(&txn.rows, &found)?;
        }
        drop(past);
        // Where this step ends in the target.
        let step = match found.get(most) {
            Some((next, _)) => to_offset + (next - offset),
            None => to_end,
        };
        found.truncate(most);
        target.check_can_hold_extents(if to_offset == 0 { step } else { 0 })?;
        let mut splice = target.splice(txn, terms)?;
        let reached = splice.clear(txn, to_offset, step)?;
        let wanted = target.file()?.wanted();
        for (at, extent) in found {
            let at = to_offset + (at - offset);
            if at + extent.length.get() > reached {
                // The rest is for the next step, which finds the same extent again.
                return finish(txn, target, &splice, terms, (to_offset, at.min(reached), to_end));
            }
            extents::hold(txn, extent.block, extent.length, wanted)?;
            splice.insert(txn, at, extent);
        }
        finish(txn, target, &splice, terms, (to_offset, reached, to_end))
    }
}

fn finish<V: View>(
    txn: &mut Transaction<'_, V>,
    mut target: Content,
    splice: &extents::Splice,
    terms: &ContentTerms,
    (offset, reached, end): (u64, u64, u64),
) -> Outcome<Reply> {
    let length = target.file()?.length.get().max(reached);
    target.store_extents(splice, length)?;
    target.save(txn, terms, (offset, (reached < end).then_some(reached)))
}

fn clone_bytes(target: &mut Content, bytes: &[u8], (start, end): (u64, u64), terms: &ContentTerms) -> Outcome<()> {
    let length = target.file()?.length.get().max(end);
    let mut content = target.inline_of(length, terms)?;
    content[start as usize..end as usize].copy_from_slice(bytes);
    target.store_inline(content)
}
