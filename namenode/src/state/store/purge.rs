//! Rewrites the tables of the store without their replaced and deleted values.

use std::path::Path;

use rocksdb::{BottommostLevelCompaction, CompactOptions};

use super::{RAFT, ROWS, StateStore, family};

impl StateStore {
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns a number that grows with each write.
    pub(crate) fn sequence(&self) -> u64 {
        self.state().db().latest_sequence_number()
    }

    /// Returns whether a snapshot of an earlier state is open. A compaction keeps the values that it can see.
    pub(crate) fn has_reader_before(&self, sequence: u64) -> bool {
        // The property is 0 without a snapshot.
        let oldest = self.state().db().property_int_value("rocksdb.oldest-snapshot-sequence");
        oldest.ok().flatten().is_some_and(|oldest| (1..sequence).contains(&oldest))
    }

    /// Rewrites every table, beside the ordinary writes and compactions.
    pub(crate) fn compact(&self) {
        let mut options = CompactOptions::default();
        // By default, a table that has nothing to be merged with is moved as it is.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        options.set_exclusive_manual_compaction(false);
        let state = self.state();
        for name in [ROWS, RAFT] {
            state.db().compact_range_cf_opt(family(state.db(), name), None::<&[u8]>, None::<&[u8]>, &options);
        }
    }
}
