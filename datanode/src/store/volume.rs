//! One volume: its state and its space.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use nix::sys::statvfs::{FsFlags, statvfs};
use nonpoison::Mutex;
use tokio::sync::Notify;
use tracing::{error, warn};
use types::{BlockId, ByteSize, ClusterId, ClusterLevel, GenStamp, NodeId, StorageId, reserve};

use super::StoreError;
use super::containers::Containers;
use super::deleted::RecentDeletions;
use super::directories::{DirectorySyncer, Fsync, SyncDirectory};
use super::error::{io_context, is_disk_failure};
use super::inventory::VolumeInventory;
use super::read_mode::supports_cached_reads;
use super::scrubbing::{ScrubState, VolumeScrubProgress, load_record};
use super::write_check::WriteCheck;
use super::writing::BlockSlot;
use crate::disk::DiskPool;
use crate::identity::{self, IdentityError, VolumeIdentity, VolumeUsage};
use crate::replica::{WRITING, final_directory, parse_name};

/// A directory in which a datanode stores replicas, with its IO threads and in-memory state.
#[derive(Debug)]
pub(crate) struct Volume {
    pub(crate) storage: StorageId,
    pub(crate) root: PathBuf,
    pub(super) cluster: ClusterId,
    pub(crate) disk: DiskPool,
    pub(super) directories: DirectorySyncer,
    pub(super) containers: Containers,
    reserve: ByteSize,
    identity: VolumeIdentity,
    failure: OnceLock<String>,
    /// Notified when the volume fails.
    failure_signal: Arc<Notify>,
    pub(super) blocks: Mutex<BTreeMap<BlockId, Arc<Mutex<BlockSlot>>>>,
    pub(super) inventory: VolumeInventory,
    pub(super) scrubbing: ScrubState,
    /// The recovery generation of each block that is being recovered. Older generations cannot write it.
    fences: Mutex<BTreeMap<BlockId, GenStamp>>,
    deleted: Mutex<RecentDeletions>,
    /// The sorted blocks with a description, between the pages of a listing.
    pub(super) described: Mutex<Option<Vec<BlockId>>>,
    writers: AtomicU32,
    pub(super) write_check: WriteCheck,
    /// Whether the cluster level allows zeros ahead of replicas.
    pub(super) zeros_allowed: AtomicBool,
    /// It is set until the cluster level is known.
    keeps_work_reserve: AtomicBool,
    /// Whether the settings and the file system allow direct writes.
    pub(super) direct_allowed: AtomicBool,
    pub(super) supports_cached_reads: bool,
    /// An id that is equal for volumes on the same file system, or 0 if it is unknown.
    pub(crate) disk_id: u64,
}

/// The space and the health of a volume. Sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VolumeReport {
    pub(crate) storage: StorageId,
    pub(crate) capacity: u64,
    pub(crate) used: u64,
    /// The free space, excluding the configured reserve and the work reserve.
    pub(crate) free: u64,
    /// The part of the work reserve that is free.
    pub(crate) work_reserve: u64,
    pub(crate) replicas: u64,
    pub(crate) failed: bool,
    /// The reason why the volume accepts no new replicas although its disk has free space. `free` is 0 then.
    pub(crate) obstacle: Option<String>,
    /// Whether a test write or a probe is hanging.
    pub(crate) stalled: bool,
    pub(crate) scrub: VolumeScrubProgress,
}

impl Volume {
    /// Opens a formatted volume. Reads only the names of incomplete replicas and the indexes of containers.
    pub(crate) fn open(
        root: &Path,
        cluster: ClusterId,
        threads: usize,
        reserve: ByteSize,
        failure_signal: Arc<Notify>,
    ) -> Result<Self, IdentityError> {
        Self::open_with(root, cluster, threads, reserve, failure_signal, Box::new(Fsync))
    }

    pub(super) fn open_with(
        root: &Path,
        cluster: ClusterId,
        threads: usize,
        reserve: ByteSize,
        failure_signal: Arc<Notify>,
        sync: Box<dyn SyncDirectory>,
    ) -> Result<Self, IdentityError> {
        let identity = VolumeIdentity::open(root, cluster)?;
        let io_error = |reason| IdentityError::Io { path: root.to_owned(), reason };
        let storage = identity.storage;
        let disk = DiskPool::new(&storage.to_string()[..8], threads, QUEUE_CAPACITY).map_err(io_error)?;
        let saved_usage = identity::read_usage(root).unwrap_or_else(|error| {
            warn!(%storage, %error, "volume usage unknown until the inventory finishes");
            None
        });
        identity::make_replica_directories(root).map_err(io_error)?;
        let containers = Containers::open(root).map_err(io_error)?;
        identity::restrict_permissions(root);
        // The process that created the subdirectories may have stopped before it synced them.
        fs::File::open(root).and_then(|root| root.sync_all()).map_err(io_error)?;
        let mut blocks: BTreeMap<BlockId, GenStamp> = BTreeMap::new();
        for (block, generation) in list_replicas(&root.join(WRITING)).map_err(io_error)? {
            let newest = blocks.entry(block).or_insert(generation);
            *newest = generation.max(*newest);
        }
        let slot = |generation| Arc::new(Mutex::new(BlockSlot::unread(generation)));
        Ok(Self {
            storage,
            root: root.to_owned(),
            cluster,
            disk,
            directories: DirectorySyncer::new(sync),
            containers,
            reserve,
            identity,
            failure: OnceLock::new(),
            failure_signal,
            blocks: Mutex::new(blocks.into_iter().map(|(block, generation)| (block, slot(generation))).collect()),
            inventory: VolumeInventory::new(saved_usage),
            scrubbing: ScrubState::new(load_record(root, storage)),
            fences: Mutex::default(),
            deleted: Mutex::default(),
            described: Mutex::default(),
            writers: AtomicU32::new(0),
            write_check: WriteCheck::new(),
            zeros_allowed: AtomicBool::new(false),
            keeps_work_reserve: AtomicBool::new(true),
            direct_allowed: AtomicBool::new(false),
            supports_cached_reads: supports_cached_reads(root),
            disk_id: disk_id(root).unwrap_or(0),
        })
    }

    /// Returns the datanode under which the volume was registered when it was opened.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.identity.node
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.get().is_some()
    }

    /// Returns the reason why the volume has failed, or `None` if it is in service.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    pub(crate) fn check_alive(&self) -> Result<(), StoreError> {
        match self.failure.get() {
            None => Ok(()),
            Some(reason) => Err(StoreError::Volume { reason: reason.clone() }),
        }
    }

    /// Takes the volume out of service until the process restarts. Its replicas count as lost.
    pub(crate) fn fail(&self, reason: &str) {
        if self.failure.set(reason.to_owned()).is_ok() {
            error!(
                storage = %self.storage, path = %self.root.display(), reason,
                "the volume has failed and is out of service"
            );
            self.failure_signal.notify_waiters();
            self.failure_signal.notify_one();
        }
    }

    /// Converts the error of a write. Fails the volume if the disk is broken, and otherwise requests a test write.
    pub(super) fn write_failed(&self, action: &'static str, source: io::Error) -> StoreError {
        if is_disk_failure(&source) {
            self.fail(&format!("{action}: {source}"));
        } else {
            self.request_write_check();
        }
        StoreError::Io { action, source }
    }

    /// Refuses a new replica on a volume that is nearly full. Clients must also leave the work reserve.
    pub(super) fn check_space(&self, is_client: bool) -> Result<(), StoreError> {
        let stats = statvfs(&self.root).map_err(|errno| io_context("querying free space")(errno.into()))?;
        let free = ByteSize::new(stats.blocks_available() * stats.fragment_size());
        let work_reserve = if is_client { self.work_reserve(free.get()) } else { 0 };
        let reserve = ByteSize::new(self.reserve.get().saturating_add(work_reserve));
        if free < reserve { Err(StoreError::NoSpace { free, reserve }) } else { Ok(()) }
    }

    /// Returns the size of the work reserve, given the free space of the file system.
    fn work_reserve(&self, free: u64) -> u64 {
        let total = free.saturating_sub(self.reserve.get()).saturating_add(self.usage().bytes);
        if self.keeps_work_reserve.load(Ordering::Relaxed) { reserve::work_reserve(total) } else { 0 }
    }

    /// Applies the work reserve only from its level on, so that a full cluster accepts the same writes throughout its upgrade.
    pub(crate) fn set_cluster_level(&self, level: ClusterLevel) {
        self.keeps_work_reserve.store(level >= reserve::SINCE, Ordering::Relaxed);
    }

    /// Returns the current report. Fails the volume if it has vanished or become read-only.
    pub(crate) fn probe(&self) -> VolumeReport {
        let mut report = self.report_failed();
        if self.has_failed() {
            return report;
        }
        match identity::check_present(&self.root, self.storage) {
            Ok(()) | Err(IdentityError::Io { .. }) => {}
            Err(error) => {
                self.fail(&error.to_string());
                return VolumeReport { failed: true, ..report };
            }
        }
        match statvfs(&self.root) {
            Ok(stats) if stats.flags().contains(FsFlags::ST_RDONLY) => self.fail("it is mounted read-only"),
            Ok(stats) => {
                report.capacity = stats.blocks() * stats.fragment_size();
                // Placement must not count on the reserves.
                let free = stats.blocks_available() * stats.fragment_size();
                let usable = free.saturating_sub(self.reserve.get());
                report.work_reserve = self.work_reserve(free).min(usable);
                report.free = usable - report.work_reserve;
                // File systems that allocate inodes on demand report none at all.
                let lacks_inodes = stats.files() > 0 && stats.files_available() < MIN_INODES;
                let no_inodes = lacks_inodes.then(|| "its file system has no free inodes".to_owned());
                report.obstacle = no_inodes.or_else(|| self.write_check.error());
                report.stalled = self.write_check.is_stalled();
                if report.obstacle.is_some() {
                    report.free = 0;
                    report.work_reserve = 0;
                }
            }
            Err(errno) => self.fail(&format!("querying free space: {}", io::Error::from(errno))),
        }
        report.failed = self.has_failed();
        report
    }

    /// Returns a report that marks the volume as failed, without accessing the disk.
    pub(crate) fn report_failed(&self) -> VolumeReport {
        let VolumeUsage { replicas, bytes } = self.usage();
        VolumeReport {
            storage: self.storage,
            capacity: 0,
            used: bytes,
            free: 0,
            work_reserve: 0,
            replicas,
            failed: true,
            obstacle: None,
            stalled: false,
            scrub: self.scrub_progress(),
        }
    }

    pub(crate) fn writers(&self) -> u32 {
        self.writers.load(Ordering::Relaxed)
    }

    pub(crate) fn count_writer(&self, change: i32) {
        self.writers.fetch_add(change as u32, Ordering::Relaxed);
    }

    /// Saves the usage for the next start. Does nothing on a failed volume.
    pub(crate) fn save_usage(&self) -> io::Result<()> {
        if self.has_failed() {
            return Ok(());
        }
        self.check_present()?;
        identity::record_usage(&self.root, self.usage())
    }

    /// Checks that the disk is still mounted. Nothing may be written to the empty mount point of a removed disk.
    pub(crate) fn check_present(&self) -> io::Result<()> {
        identity::check_present(&self.root, self.storage).map_err(io::Error::other)
    }

    /// Stops the disk threads and waits for them.
    pub(crate) fn stop(&self) {
        self.disk.stop();
    }

    /// Rejects a writer that a recovery has fenced. The caller holds the lock of the block.
    pub(super) fn check_fence(&self, block: BlockId, generation: GenStamp) -> Result<(), StoreError> {
        let fences = self.fences.lock();
        match fences.get(&block) {
            Some(current) if *current > generation => Err(StoreError::Stale { current: *current }),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn raise_fence(&self, block: BlockId, generation: GenStamp) {
        self.fences.lock().insert(block, generation);
    }

    /// Removes a fence at or below `generation`, once the replica has that generation or is deleted.
    pub(super) fn lift_fence(&self, block: BlockId, generation: GenStamp) {
        let mut fences = self.fences.lock();
        if fences.get(&block).is_some_and(|fence| *fence <= generation) {
            fences.remove(&block);
        }
    }

    /// Rejects a writer whose replica was deleted before the write started. The caller holds the lock of the block.
    pub(super) fn check_not_deleted(&self, block: BlockId, generation: GenStamp) -> Result<(), StoreError> {
        match self.deleted.lock().contains(block, generation) {
            true => Err(StoreError::NoSuchReplica { reason: "it was already deleted" }),
            false => Ok(()),
        }
    }

    pub(super) fn record_deleted(&self, block: BlockId, generation: GenStamp) {
        self.deleted.lock().record(block, generation);
    }

    /// Allows a recently deleted block to be written again, because the leader has ordered a new replica.
    pub(crate) fn forget_deleted(&self, block: BlockId) {
        self.deleted.lock().forget(block);
    }

    /// Returns the generations of the complete replicas of a block.
    pub(super) fn final_generations(&self, block: BlockId) -> Result<BTreeSet<GenStamp>, StoreError> {
        let files = match list_replicas(&final_directory(&self.root, block)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            result => result.map_err(|error| self.write_failed("listing a directory", error))?,
        };
        let in_files = files.into_iter().filter(|(name, _)| *name == block).map(|(_, generation)| generation);
        Ok(in_files.chain(self.containers.generations(block)).collect())
    }
}

/// The capacity of a disk's job queue. Further callers wait.
const QUEUE_CAPACITY: usize = 256;
/// The number of free inodes required for a new replica, which needs a file and possibly directories.
const MIN_INODES: u64 = 8;

/// Identifies a file system uniquely across all machines.
fn disk_id(root: &Path) -> io::Result<u64> {
    let boot = u128::from_be_bytes(crate::boot::boot_id()?);
    Ok((boot >> 64) as u64 ^ boot as u64 ^ fs::metadata(root)?.dev())
}

/// Returns the blocks and generations of the replica files in a directory.
fn list_replicas(directory: &Path) -> io::Result<Vec<(BlockId, GenStamp)>> {
    let mut replicas = Vec::new();
    for entry in fs::read_dir(directory)? {
        replicas.extend(entry?.file_name().to_str().and_then(parse_name));
    }
    Ok(replicas)
}
