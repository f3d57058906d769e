//! Verifies the checksums of table files by reading their rows. The C interface of RocksDB has no call for this.

use rocksdb::{ColumnFamily, DB, ErrorKind, ReadOptions};

use super::StoreError;

/// Reads about `bytes` of rows, beginning with the key `from`. Returns the next key, or `None` at the end.
pub(super) fn verify_page(
    db: &DB,
    family: &ColumnFamily,
    from: &[u8],
    bytes: usize,
) -> Result<Option<Vec<u8>>, StoreError> {
    let read = || {
        let mut options = ReadOptions::default();
        options.set_verify_checksums(true);
        options.fill_cache(false);
        let mut rows = db.raw_iterator_cf_opt(family, options);
        rows.seek(from);
        let mut bytes_read = 0;
        while let Some((key, value)) = rows.item() {
            if bytes_read >= bytes {
                return Ok(Some(key.to_vec()));
            }
            bytes_read += key.len() + value.len();
            rows.next();
        }
        rows.status().map(|()| None)
    };
    // A read error may be transient.
    read().or_else(|_| read()).map_err(|error| match error.kind() {
        // All table files are open already, so an IO error comes from the disk.
        ErrorKind::Corruption | ErrorKind::IOError => StoreError::Damaged(error.into_string()),
        _ => StoreError::Rocks { action: "be verified", reason: error.into_string() },
    })
}
