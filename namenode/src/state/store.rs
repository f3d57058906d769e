//! The state store: RocksDB without its write-ahead log, whose role the Raft log takes.
//!
//! Invariants, cited by tests:
//! 1. The rows of a batch and the applied index that covers them are one write: a crash loses both or neither, and what
//!    is lost is replayed from the Raft log.
//! 2. All column families are flushed together (`atomic_flush`): what is on disk is the state as of one applied index.
//! 3. The log is truncated only up to the index that [`StateStore::persisted`] read from disk.
//! 4. The database is replaced only under the write lock, which excludes all readers; see `raft::snapshot`.
//! 5. The status of every iterator is checked at its end. It stops at a damaged file, which would silently truncate a
//!    listing.
//! 6. A copy of the state is read in full before it is used, and a store that is known to be damaged is not copied.

mod bounded;
mod copy;
mod purge;
mod recent;
mod scan;
#[cfg(test)]
mod tests;
mod view;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use consensus::AppliedState;
use namespace::view::RowWrite;
use nonpoison::{Mutex, RwLock, RwLockReadGuard};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::perf::{PerfStatsLevel, set_perf_stats};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType,
    ErrorKind, FlushOptions, Options, ReadOptions, ReadTier, WriteBatch, WriteOptions,
};
use types::ByteSize;

use crate::machine;
use bounded::BoundedSnapshot;
pub(crate) use copy::copy_live_rows;
pub(crate) use recent::RowCache;
pub(crate) use view::StoreSnapshot;

/// The column family of the rows of the namespace.
const ROWS: &str = "default";
/// The column family that holds the applied state.
const RAFT: &str = "raft";
const APPLIED: &[u8] = b"applied";
/// The size of one write buffer in bytes. Up to [`WRITE_BUFFERS`] of them can await a flush.
const WRITE_BUFFER: usize = 64 << 20;
const WRITE_BUFFERS: i32 = 3;
/// The first level holds about four flushes. Each flush spans all keys, and one with many deletions rewrites that whole level at once.
const FIRST_LEVEL: u64 = 64 << 20;
const MAX_BACKGROUND_JOBS: usize = 8;
/// The size of one file of RocksDB's info log, which holds about 700 flushes.
const INFO_LOG_BYTES: usize = 8 << 20;
/// The share of a write buffer for its Bloom filter. Most rows that a command looks up are not in the buffer, and searching it is slow.
const WRITE_BUFFER_FILTER: f64 = 0.02;
/// The size of a partition of an index or filter, the unit in which they are cached.
const INDEX_PARTITION: usize = 4 << 10;
/// The number of deletions within a window of rows that triggers the early compaction of a file, because scans must
/// skip each tombstone.
const DELETION_TRIGGER: (usize, usize) = (512, 1024);
/// The ratio of deletions in a whole file that also triggers it.
const DELETION_RATIO: f64 = 0.5;
/// The bytes of rows in one step of a full scan, and the size of its cache.
const SCAN_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the state store cannot {action}: {reason}")]
    Rocks { action: &'static str, reason: String },
    #[error("the applied index in the state store cannot be read: {0}")]
    Applied(String),
    #[error("the state is damaged: {0}")]
    Damaged(String),
}

pub(crate) struct StateStore {
    dir: PathBuf,
    cache: Cache,
    /// The database. `None` only during a replacement under the write lock (invariant 4), or after a failed one.
    db: RwLock<Option<DB>>,
    write: WriteOptions,
    /// The first damage that a scan has found. It is known until the process ends or the database is replaced.
    damage: Mutex<Option<String>>,
    changes: AtomicU64,
}

/// A guard that prevents the replacement of the database. It should be held for one query only.
pub(crate) struct StoreGuard<'a>(RwLockReadGuard<'a, Option<DB>>);

impl StoreGuard<'_> {
    /// Returns a view of the current state that later commits do not affect.
    pub(crate) fn snapshot(&self) -> StoreSnapshot<'_> {
        StoreSnapshot { rows: self.db().snapshot(), caches_ranges: true }
    }

    /// Like [`Self::snapshot`], but for background scans, whose pages must not evict cached rows.
    pub(crate) fn snapshot_for_scan(&self) -> StoreSnapshot<'_> {
        StoreSnapshot { caches_ranges: false, ..self.snapshot() }
    }

    /// Like [`Self::snapshot`], but for threads that must not block.
    pub(crate) fn bounded_snapshot(&self) -> BoundedSnapshot<'_> {
        BoundedSnapshot::new(self.db().snapshot())
    }

    fn db(&self) -> &DB {
        self.0.as_ref().expect("a store that could not be replaced ends the process")
    }
}

impl std::fmt::Debug for StateStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateStore").field("dir", &self.dir).finish_non_exhaustive()
    }
}

fn rocks_error(action: &'static str) -> impl FnOnce(rocksdb::Error) -> StoreError {
    move |error| StoreError::Rocks { action, reason: error.into_string() }
}

impl StateStore {
    pub(crate) fn open(dir: &Path, cache: ByteSize) -> Result<Self, StoreError> {
        let cache = Cache::new_lru_cache(usize::try_from(cache.get()).unwrap_or(usize::MAX));
        let db = RwLock::new(Some(open(dir, &cache)?));
        let mut write = WriteOptions::default();
        write.disable_wal(true);
        Ok(Self { dir: dir.to_owned(), cache, db, write, damage: Mutex::default(), changes: AtomicU64::new(0) })
    }

    /// Returns a guard from which snapshots are taken.
    pub(crate) fn state(&self) -> StoreGuard<'_> {
        // This is a setting of the calling thread. By default, RocksDB counts every key comparison.
        set_perf_stats(PerfStatsLevel::Disable);
        StoreGuard(self.db.read())
    }

    /// Returns the number of commits and replacements that have ended. A commit is counted just after its rows become visible, and before any reply.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Closes the database, calls `replace` to exchange its directory, and reopens it (invariant 4).
    pub(crate) fn replace<E: From<StoreError>>(&self, replace: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        let mut db = self.db.write();
        if let Some(old_db) = db.take() {
            old_db.cancel_all_background_work(true);
        }
        replace()?;
        *db = Some(open(&self.dir, &self.cache)?);
        *self.damage.lock() = None;
        self.changes.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Returns the description of the known damage, if any (invariant 6).
    pub(crate) fn damage(&self) -> Option<String> {
        self.damage.lock().clone()
    }

    /// Records the error of a scan of this store or of one of its checkpoints, if it means damage.
    pub(crate) fn record_error(&self, error: &StoreError) {
        if let StoreError::Damaged(reason) = error {
            self.damage.lock().get_or_insert_with(|| {
                tracing::error!(reason, "the state of this namenode is damaged; see ashlar admin doctor");
                reason.clone()
            });
        }
    }

    /// Verifies about `bytes` of rows, beginning with the key `from`. Returns the next key, or `None` at the end.
    pub(crate) fn scrub(&self, from: &[u8], bytes: usize) -> Result<Option<Vec<u8>>, StoreError> {
        let state = self.state();
        scan::verify_page(state.db(), family(state.db(), ROWS), from, bytes)
            .inspect_err(|error| self.record_error(error))
    }

    /// Creates a consistent, hard-linked copy of the state in `dir`, which must not exist.
    pub(crate) fn checkpoint(&self, dir: &Path) -> Result<(), StoreError> {
        let state = self.state();
        let checkpoint = Checkpoint::new(state.db()).map_err(rocks_error("make a checkpoint"))?;
        checkpoint.create_checkpoint(dir).map_err(rocks_error("make a checkpoint"))
    }

    /// Returns the applied state, or `None` for a new store.
    pub(crate) fn applied(&self) -> Result<Option<AppliedState>, StoreError> {
        self.read_applied(ReadTier::All)
    }

    /// Returns the applied index that is flushed to disk, or 0 (invariant 3).
    pub(crate) fn persisted(&self) -> Result<u64, StoreError> {
        Ok(self.read_applied(ReadTier::Persisted)?.map_or(0, |applied| applied.index))
    }

    /// Returns the size of the table files, or 0 if RocksDB does not report it.
    pub(crate) fn bytes_on_disk(&self) -> u64 {
        self.state().db().property_int_value(rocksdb::properties::LIVE_SST_FILES_SIZE).ok().flatten().unwrap_or(0)
    }

    fn read_applied(&self, tier: ReadTier) -> Result<Option<AppliedState>, StoreError> {
        read_applied(self.state().db(), tier)
    }

    /// Atomically stores the writes of committed entries and the resulting applied state (invariant 1).
    pub(crate) fn commit(&self, writes: &[RowWrite], applied: &AppliedState) -> Result<(), StoreError> {
        let mut batch = WriteBatch::default();
        for RowWrite { key, value } in writes {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let state = self.state();
        batch.put_cf(family(state.db(), RAFT), APPLIED, applied.encode());
        state.db().write_opt(batch, &self.write).map_err(rocks_error("write"))?;
        self.changes.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Flushes everything committed so far to disk.
    pub(crate) fn flush(&self) -> Result<(), StoreError> {
        let state = self.state();
        let families = [family(state.db(), ROWS), family(state.db(), RAFT)];
        let mut options = FlushOptions::default();
        options.set_wait(true);
        state.db().flush_cfs_opt(&[&families[0], &families[1]], &options).map_err(rocks_error("flush"))
    }
}

/// The store as the apply thread uses it. That thread is the only writer, so its cache stays valid across batches.
impl RowCache<Arc<StateStore>> {
    /// Calls [`StateStore::commit`], and updates the cache.
    pub(crate) fn commit(&mut self, writes: &[RowWrite], applied: &AppliedState) -> Result<(), StoreError> {
        self.view.commit(writes, applied)?;
        self.update(writes);
        Ok(())
    }

    /// Clears the cache, and calls [`StateStore::replace`].
    pub(crate) fn replace<E: From<StoreError>>(&mut self, replace: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        self.clear();
        self.view.replace(replace)
    }

    pub(crate) fn applied(&self) -> Result<Option<AppliedState>, StoreError> {
        self.view.applied()
    }
}

fn family<'a>(db: &'a DB, name: &'static str) -> &'a ColumnFamily {
    db.cf_handle(name).expect("opened with the store")
}

fn open(dir: &Path, cache: &Cache) -> Result<DB, StoreError> {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // The column families must be flushed together (invariant 2).
    options.set_atomic_flush(true);
    options.set_max_background_jobs(machine::threads(MAX_BACKGROUND_JOBS) as i32);
    // RocksDB's info log grows with each flush, and by default is rotated only at a start.
    options.set_max_log_file_size(INFO_LOG_BYTES);
    options.set_keep_log_file_num(4);
    options.set_max_total_wal_size(0);
    let families = [ROWS, RAFT].map(|name| ColumnFamilyDescriptor::new(name, family_options(cache)));
    DB::open_cf_descriptors(&options, dir, families).map_err(rocks_error("open"))
}

/// Opens a store that is not in use for a scan.
fn open_read_only(dir: &Path) -> Result<DB, StoreError> {
    let cache = Cache::new_lru_cache(SCAN_BYTES);
    let families = [ROWS, RAFT].map(|name| ColumnFamilyDescriptor::new(name, family_options(&cache)));
    DB::open_cf_descriptors_read_only(&Options::default(), dir, families, false).map_err(|error| {
        // An IO error may only mean a lack of descriptors here.
        if error.kind() == ErrorKind::Corruption {
            StoreError::Damaged(error.into_string())
        } else {
            rocks_error("open")(error)
        }
    })
}

/// Reads all rows of a store that is not in use, with their checksums (invariant 6). It fails early once `is_cancelled`.
pub(crate) fn verify(dir: &Path, is_cancelled: &dyn Fn() -> bool) -> Result<(), StoreError> {
    let db = open_read_only(dir)?;
    for name in [ROWS, RAFT] {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            if is_cancelled() {
                return Err(StoreError::Rocks { action: "be verified", reason: "cancelled".to_owned() });
            }
            next = scan::verify_page(&db, family(&db, name), &from, SCAN_BYTES)?;
        }
    }
    Ok(())
}

/// Reads the applied state of a store that is not in use, without changing it.
pub(crate) fn peek(dir: &Path) -> Result<AppliedState, StoreError> {
    let db = DB::open_cf_for_read_only(&Options::default(), dir, [ROWS, RAFT], false).map_err(rocks_error("open"))?;
    read_applied(&db, ReadTier::All)?.ok_or_else(|| StoreError::Applied("it is missing".to_owned()))
}

fn read_applied(db: &DB, tier: ReadTier) -> Result<Option<AppliedState>, StoreError> {
    let mut options = ReadOptions::default();
    options.set_read_tier(tier);
    let Some(bytes) = db.get_cf_opt(family(db, RAFT), APPLIED, &options).map_err(rocks_error("read"))? else {
        return Ok(None);
    };
    AppliedState::decode(&bytes).map(Some).map_err(StoreError::Applied)
}

fn family_options(cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_bloom_filter(10.0, false);
    // The indexes and filters of a large namespace do not fit in memory. They are therefore cached in small partitions
    // like the rows, and only their top level, a few KiB per file, is pinned.
    table.set_cache_index_and_filter_blocks(true);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(INDEX_PARTITION);
    table.set_pin_top_level_index_and_filter(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_format_version(5);
    let mut options = Options::default();
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(WRITE_BUFFER);
    options.set_max_bytes_for_level_base(FIRST_LEVEL);
    options.set_max_write_buffer_number(WRITE_BUFFERS);
    options.set_memtable_prefix_bloom_ratio(WRITE_BUFFER_FILTER);
    options.set_memtable_whole_key_filtering(true);
    options.add_compact_on_deletion_collector_factory(DELETION_TRIGGER.1, DELETION_TRIGGER.0, DELETION_RATIO);
    options
}
