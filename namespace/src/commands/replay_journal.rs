use std::time::Duration;

use minicbor::{Decode, Encode};
use types::journal::{MAX_LENGTH, MAX_UNCOMMITTED, RecordHeader, is_valid_range};
use types::{BlockOffset, ByteSize, Timestamp};

use crate::commands::operation::Operation;
use crate::model::{
    AuditedOperation, BlockDone, BlockRow, ContentTerms, Error, ExtentRow, JournalError, JournalRecord, LeaseRow,
    Outcome, Reply, Rows, key,
};
use crate::rules::content::ContentEditor;
use crate::rules::transaction::Transaction;
use crate::rules::{classes, extents, journals, outcomes, replicas};

/// Ends the recovery of a write journal: the records behind its checkpoint become extents of the file. They were acknowledged, so no
/// quota or permission refuses them. Issued by the leader.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReplayJournal {
    /// The journal block, whose replicas are complete under the generation of the recovery attempt. It is dropped if
    /// there are no records.
    #[n(0)]
    pub recovered: BlockDone,
    /// The records to replay, in journal order.
    #[n(1)]
    pub records: Vec<JournalRecord>,
    /// The time of the last record.
    #[n(2)]
    pub mtime: Timestamp,
    /// The time for which the replicas of overwritten blocks stay on disk.
    #[n(3)]
    pub grace_nanos: u64,
}

impl Operation for ReplayJournal {
    fn audit(&self) -> AuditedOperation {
        AuditedOperation::internal("ReplayJournal").on(self.recovered.block.inode())
    }

    fn apply(&self, txn: &mut Transaction<'_>) -> Outcome<Reply> {
        let BlockDone { block, generation: given, .. } = self.recovered;
        let journal = journals::held_by(&txn.rows, block, LeaseRow::RECOVERY)?;
        let row: BlockRow = txn.rows.require(&key::block(block))?;
        if row.recovery != Some(given) {
            return Err(Error::StaleGeneration { block, given, current: row.newest_generation() }.into());
        }
        match journals::target(&txn.rows, &journal)?.filter(|_| !self.records.is_empty()) {
            None => journals::discard(txn, &journal)?,
            Some(content) => {
                let extents = self.extents(journal.checkpoint)?;
                // The class of the file may have changed since the journal was opened.
                self.commit_block(txn, BlockRow { class: content.file()?.class, ..row })?;
                self.insert(txn, content, &extents)?;
                journals::remove(txn, &journal);
            }
        }
        if let Some(content) = journals::target(&txn.rows, &journal)? {
            let replayed: u64 =
                self.records.iter().map(|record| RecordHeader::SIZE as u64 + u64::from(record.length)).sum();
            let attributes = content.row.attributes(None);
            outcomes::keep_replay(
                txn,
                block,
                &Reply::Written { attributes, offset: journal.checkpoint + replayed, next: None },
            );
        }
        Ok(Reply::Done)
    }
}

impl ReplayJournal {
    /// Returns the extent of each record, with its offset in the file.
    fn extents(&self, checkpoint: u64) -> Outcome<Vec<(u64, ExtentRow)>> {
        let BlockDone { block, length: available, .. } = self.recovered;
        let mut end = checkpoint;
        let extent = |record: &JournalRecord| {
            let start = end + RecordHeader::SIZE as u64;
            let length = u64::from(record.length);
            end = start + length;
            let extent = ExtentRow { block, length: ByteSize::new(length), block_offset: BlockOffset::new(start) };
            (is_valid_range(record.offset, record.length) && end <= available.get()).then_some((record.offset, extent))
        };
        let extents: Option<Vec<_>> = self.records.iter().map(extent).collect();
        let is_bounded = self.records.len() <= MAX_UNCOMMITTED && available <= MAX_LENGTH;
        Ok(extents.filter(|_| is_bounded).ok_or(JournalError::BadRecords { inode: block.inode() })?)
    }

    fn commit_block(&self, txn: &mut Transaction<'_>, row: BlockRow) -> Outcome<()> {
        let BlockDone { block, generation, length, ref replicas } = self.recovered;
        let (replicas, left_out) = Transaction::split(&row, block, replicas)?;
        if replicas.is_empty() {
            return Err(Error::NotEnoughReplicas { block, finished: 0, needed: 1 }.into());
        }
        let mut row = BlockRow { generation, length, replicas, recovery: None, ..row };
        classes::mark_committed(txn, &mut row);
        replicas::leave_out(txn, (block, &mut row), left_out, true);
        txn.put_block(block, &row);
        Ok(())
    }

    fn insert(
        &self,
        txn: &mut Transaction<'_>,
        mut content: ContentEditor,
        extents: &[(u64, ExtentRow)],
    ) -> Outcome<()> {
        let requirements = content.file()?.requirements();
        let mut length = content.file()?.length.get();
        let mut splice = content.splice_after(txn, Duration::from_nanos(self.grace_nanos))?.without_limit();
        for (offset, extent) in extents {
            // First: a record may replace all earlier ones, which would drop the block.
            extents::add_reference(txn, extent.block, extent.length, requirements)?;
            splice.clear(txn, *offset, offset + extent.length.get())?;
            splice.insert(txn, *offset, *extent);
            length = length.max(offset + extent.length.get());
        }
        content.store_extents(&splice, length)?;
        let terms = ContentTerms {
            mtime: Some(self.mtime),
            clear_suid: true,
            grace_nanos: self.grace_nanos,
            inline_max: ByteSize::ZERO,
        };
        content.save(txn, &terms, (0, None)).map(drop)
    }
}
