//! Derives the candidates for compaction and for erasure coding from the writes of commands.

use std::collections::BTreeSet;

use types::{BlockId, InodeId, Timestamp};

use crate::model::class::ClassTable;
use crate::model::{BlockRow, BlockState, ExtentRow, RowWrite, ViewError, codec, key};
use crate::planning::compaction::{self, SHORT_EXTENT};

/// The files and blocks that some writes may have made ready for background work.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct WorkCandidates {
    /// Files that have gained a short extent, or may have left a block largely unused.
    pub files: BTreeSet<InodeId>,
    /// Replicated blocks, by the time from which their class codes them.
    pub blocks: Vec<(Timestamp, BlockId)>,
}

impl WorkCandidates {
    pub fn written_by(writes: &[RowWrite], classes: &ClassTable) -> Result<Self, ViewError> {
        let with_tag = |tag| writes.iter().filter(move |write| write.key.first() == Some(&tag));
        let mut found = Self::default();
        let mut has_sparse = false;
        for RowWrite { key, value } in with_tag(b'b') {
            let Some(value) = value else { continue };
            let row: BlockRow = codec::decode(key, value)?;
            has_sparse |= compaction::is_sparse(&row);
            if let Some(due) = coding_time(&row, classes) {
                found.blocks.push((due, key::block_of(key)?));
            }
        }
        for RowWrite { key, value } in with_tag(b'e') {
            let extent: Option<ExtentRow> = value.as_ref().map(|value| codec::decode(key, value)).transpose()?;
            // The only extent of a small file is short, too.
            let is_fragment = extent.is_some_and(|extent| extent.length < SHORT_EXTENT) && key::offset_of(key)? > 0;
            if is_fragment || has_sparse {
                found.files.insert(key::owner_of(key)?);
            }
        }
        Ok(found)
    }
}

fn coding_time(row: &BlockRow, classes: &ClassTable) -> Option<Timestamp> {
    let class = classes.get(row.class.unwrap_or(classes.default))?;
    let stage = class.stages.iter().find(|stage| stage.code.is_some())?;
    let due = row.committed_at.map_or(Timestamp::EPOCH, |committed| committed.saturating_add(stage.age));
    (row.state == BlockState::Committed && row.stripe.is_none()).then_some(due)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use types::{BlockOffset, ByteSize, GenStamp, StripeId};

    use super::*;

    const FILE: InodeId = InodeId::new(7);
    const BLOCK: BlockId = BlockId::new(FILE, 0);

    fn block(change: impl FnOnce(&mut BlockRow)) -> RowWrite {
        let new = BlockRow::new(GenStamp::FIRST, BlockState::Committed, 3, Vec::new());
        let mut row =
            BlockRow { length: SHORT_EXTENT, live: SHORT_EXTENT, committed_at: Some(Timestamp::EPOCH), ..new };
        change(&mut row);
        RowWrite { key: key::block(BLOCK), value: Some(codec::encode(&row)) }
    }

    #[test]
    fn file_is_a_candidate_after_a_fragment_or_beside_a_sparse_block() {
        let short = ByteSize::kib(4);
        let is_candidate = |offset, length, live| {
            let extent = ExtentRow { block: BLOCK, length, block_offset: BlockOffset::ZERO };
            let extent = RowWrite { key: key::extent(FILE, offset), value: Some(codec::encode(&extent)) };
            let found = WorkCandidates::written_by(&[block(|row| row.live = live), extent], &ClassTable::default());
            found.expect("readable").files.contains(&FILE)
        };
        assert!(!is_candidate(0, short, SHORT_EXTENT) && !is_candidate(9, SHORT_EXTENT, SHORT_EXTENT));
        assert!(is_candidate(9, short, SHORT_EXTENT) && is_candidate(0, short, short));
    }

    #[test]
    fn replicated_block_is_due_at_the_age_of_its_coded_stage() {
        let mut classes = ClassTable::default();
        let due = |write, classes: &ClassTable| WorkCandidates::written_by(&[write], classes).expect("readable").blocks;
        assert_eq!(due(block(|_| {}), &classes), []);
        classes.default = classes.find("STANDARD_IA").expect("built in");
        assert_eq!(due(block(|_| {}), &classes), [(Timestamp::EPOCH.saturating_add(Duration::from_secs(3600)), BLOCK)]);
        assert_eq!(due(block(|row| row.state = BlockState::Writing), &classes), []);
        assert_eq!(due(block(|row| row.stripe = Some(StripeId::new(9))), &classes), []);
    }
}
