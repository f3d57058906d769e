//! Computes the usage of each storage class stage, including the bytes that still await a move or coding.

use namespace::class;
use namespace::query::FileBlocks;
use namespace::repair::{self, ClusterFacts};
use namespace::row::{BlockRow, BlockState};
use proto::v1;
use types::storage_class::StorageClass;
use types::{BlockId, ByteSize};

/// Returns all classes with the usage of these blocks.
pub(crate) fn usage_by_class(blocks: &[(BlockId, BlockRow)], facts: &ClusterFacts) -> Vec<v1::ClassState> {
    let empty = |class: &StorageClass| v1::ClassState {
        class: Some(class.clone().into()),
        stages: vec![v1::StageUsage::default(); class.stages.len()],
        young: Some(v1::StageUsage::default()),
    };
    let mut states: Vec<_> = facts.classes.classes.iter().map(empty).collect();
    for (_, row) in blocks.iter().filter(|(block, row)| holds_data(*block, row)) {
        let id = facts.goal(row).class;
        let Some(definition) = facts.classes.get(id) else { continue };
        let state = &mut states[usize::from(id.get())];
        let usage = match definition.stage_index(class::age(row.committed_at, facts.now)) {
            Some(index) => &mut state.stages[index],
            None => state.young.get_or_insert_default(),
        };
        add(usage, row.length, row, facts);
    }
    states
}

/// Returns the storage class progress for one page of a file's extents.
pub(crate) fn file_progress(page: &FileBlocks, facts: &ClusterFacts) -> v1::ClassProgress {
    let mut usage = v1::StageUsage::default();
    page.extents.iter().for_each(|(length, row)| add(&mut usage, *length, row, facts));
    let v1::StageUsage { bytes, coded_bytes, waiting_bytes, .. } = usage;
    v1::ClassProgress { bytes, coded_bytes, waiting_bytes, next: page.next }
}

fn holds_data(block: BlockId, row: &BlockRow) -> bool {
    let is_parity = row.stripe.is_some_and(|stripe| stripe.has_parity(block));
    row.state == BlockState::Committed && row.dead_at.is_none() && !is_parity
}

fn add(usage: &mut v1::StageUsage, length: ByteSize, row: &BlockRow, facts: &ClusterFacts) {
    let bytes_if = |condition: bool| if condition { length.get() } else { 0 };
    let is_coded = row.stripe.is_some();
    let wants_code = facts.goal(row).stage.code.is_some();
    let is_misplaced = repair::is_misplaced(row, facts);
    usage.blocks += 1;
    usage.bytes += length.get();
    usage.coded_bytes += bytes_if(is_coded);
    usage.waiting_bytes += bytes_if(is_misplaced || is_coded != wants_code);
    usage.misplaced_bytes += bytes_if(is_misplaced);
    usage.uncoded_bytes += bytes_if(wants_code && !is_coded);
}

#[cfg(test)]
mod tests {
    use types::storage_class::ClassId;
    use types::{GenStamp, InodeId, StripeId, Timestamp};

    use super::*;

    #[test]
    fn only_live_members_of_a_stripe_count() {
        let stripe = StripeId::new(9);
        let row = BlockRow::new(GenStamp::FIRST, BlockState::Committed, 3, Vec::new());
        let member =
            BlockRow { length: ByteSize::new(10), class: Some(ClassId::STANDARD_IA), stripe: Some(stripe), ..row };
        let block = |number| BlockId::new(InodeId::new(5), number);
        let blocks = [
            (block(0), member.clone()),
            (block(1), BlockRow { dead_at: Some(Timestamp::EPOCH), ..member.clone() }),
            (block(2), BlockRow { state: BlockState::Writing, stripe: None, ..member.clone() }),
            (block(3), BlockRow { class: None, ..member.clone() }),
            (stripe.parity_block(0), member),
        ];
        let states = usage_by_class(&blocks, &ClusterFacts::default());
        let coded = v1::StageUsage { blocks: 1, bytes: 10, coded_bytes: 10, ..Default::default() };
        assert_eq!(states[1].stages, [coded]);
        assert_eq!(states[0].stages, [v1::StageUsage { waiting_bytes: 10, ..coded }], "STANDARD requests replicas");
    }
}
