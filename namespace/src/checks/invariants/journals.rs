//! The invariants of write journals.

use std::collections::BTreeSet;

use types::BlockId;

use super::decoded_rows::decode;
use crate::model::{BlockState, JournalRow, LeaseRow, MemoryView, Rows, key};

/// Checks the journals, and returns their blocks.
pub(super) fn check(state: &MemoryView) -> BTreeSet<BlockId> {
    let tagged = |tag: u8| state.rows().range(vec![tag]..vec![tag + 1]);
    let mut marks = BTreeSet::new();
    let mut blocks = BTreeSet::new();
    for (key, value) in tagged(b'L') {
        let JournalRow { session, block, checkpoint, .. } = decode(key, value);
        assert_eq!(*key, key::journal(block.inode()));
        let is_held = state.session(session).expect("readable").is_some_and(|row| !row.ending);
        assert!(is_held || (session == LeaseRow::RECOVERY && checkpoint > 0), "the journal {block} has no holder");
        let row = state.block(block).expect("readable").expect("a journal has a block");
        assert_eq!(
            (row.state, row.length.get()),
            (BlockState::Writing, 0),
            "unexpected block state of journal {block}"
        );
        marks.insert(key::journal_of_session(session, block.inode()));
        blocks.insert(block);
    }
    assert_eq!(marks, tagged(b'G').map(|(key, _)| key.clone()).collect(), "the journal index differs");
    let counted = state.system().expect("readable").expect("formatted").journals;
    assert_eq!(counted, Some(blocks.len() as u64).filter(|count| *count > 0));
    blocks
}
