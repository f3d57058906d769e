//! Reads the records of a write journal whose writer is lost.

use std::os::unix::fs::FileExt;

use types::journal::{self, RecordHeader};
use types::{BlockId, GenStamp};

use super::StoreError;
use super::error::io_context;
use super::volume::Volume;

impl Volume {
    /// Returns the complete records after a checkpoint. Call it after [`Volume::end`], which has verified the replica.
    pub(crate) fn journal_records(
        &self,
        block: BlockId,
        generation: GenStamp,
        checkpoint: u64,
    ) -> Result<Vec<RecordHeader>, StoreError> {
        let replica = self.open_replica(block, generation)?;
        journal::records(checkpoint, replica.extent.length, |position| {
            let mut header = [0; RecordHeader::SIZE];
            replica.file.read_exact_at(&mut header, replica.data(position)).map_err(io_context("reading a journal"))?;
            Ok(header)
        })
    }
}
