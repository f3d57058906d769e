//! Copies the live rows of a store. Its table files also hold replaced values, until a compaction happens to reach them.

use std::path::Path;

use namespace::view::RowWrite;
use rocksdb::ReadOptions;
use types::ByteSize;

use super::{ROWS, StateStore, StoreError, family, open_read_only, peek, rocks_error};

/// The bytes of rows in one write.
const BATCH_BYTES: usize = 4 << 20;
/// The copy is only written.
const CACHE: ByteSize = ByteSize::mib(8);

/// Returns a new store in `to` with the rows and the applied state of the unused store in `from`. It fails early once `is_cancelled`.
pub(crate) fn copy_live_rows(
    from: &Path,
    to: &Path,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<StateStore, StoreError> {
    let applied = peek(from)?;
    let source = open_read_only(from)?;
    let copy = StateStore::open(to, CACHE)?;
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    let mut rows = source.raw_iterator_cf_opt(family(&source, ROWS), options);
    rows.seek_to_first();
    loop {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some((key, value)) = rows.item().filter(|_| bytes < BATCH_BYTES) {
            bytes += key.len() + value.len();
            batch.push(RowWrite { key: key.to_vec(), value: Some(value.to_vec()) });
            rows.next();
        }
        // An iterator also stops at a damaged file (invariant 5).
        rows.status().map_err(rocks_error("be copied"))?;
        copy.commit(&batch, &applied)?;
        if !rows.valid() {
            return copy.flush().map(|()| copy);
        }
        if is_cancelled() {
            return Err(StoreError::Rocks { action: "be copied", reason: "cancelled".to_owned() });
        }
    }
}
