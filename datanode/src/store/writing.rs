//! The state of a replica that is being written.

use std::fs::File;
use std::sync::Arc;

use nonpoison::Mutex;
use transfer::{DurabilityLevel, Extent};
use types::{ByteSize, GenStamp};

use crate::memory::MemoryMonitor;
use crate::replica::{ReplicaLayout, SyncMarks};

/// The state of a block that is being written. Its lock is held during all work on the block's files.
#[derive(Debug, Default)]
pub(super) struct BlockSlot {
    pub(super) writing: SlotState,
    /// Whether the slot has been removed from the map, in which case the lookup must be repeated.
    pub(super) removed: bool,
}

#[derive(Debug, Default)]
pub(super) enum SlotState {
    #[default]
    Empty,
    /// A file that was listed at startup and has not been read yet.
    Unread(GenStamp),
    Writing(IncompleteReplica),
}

impl BlockSlot {
    pub(super) const fn unread(generation: GenStamp) -> Self {
        Self { writing: SlotState::Unread(generation), removed: false }
    }
}

/// A replica that is not complete.
#[derive(Debug)]
pub(crate) struct IncompleteReplica {
    pub(super) generation: GenStamp,
    pub(super) max_length: ByteSize,
    pub(super) layout: ReplicaLayout,
    pub(super) level: DurabilityLevel,
    /// The open file, or `None` if the replica has no writer or is deferred.
    pub(super) file: Option<File>,
    /// Whether the file is yet to be created. The first packet decides whether the replica goes into a container.
    pub(super) is_deferred: bool,
    /// The extent that has been written to the file.
    pub(super) written: Extent,
    /// The extent that this process has synced.
    pub(super) synced: Extent,
    pub(super) acked: AckedExtent,
    /// The offset up to which write-back has been started.
    pub(super) writeback_end: u64,
    /// Whether the directory entry of the file is durable.
    pub(super) name_synced: bool,
    /// Whether no bytes can have been lost, because this process received all of them or the replica was complete.
    pub(super) intact: bool,
    /// Whether the volume has a complete replica of the same generation, which readers get until this one is finished.
    pub(super) is_replacement: bool,
    /// Whether the volume may have complete replicas of earlier generations, which are deleted when this one is finished.
    pub(super) supersedes: bool,
    pub(super) zeros: ZerosAhead,
    /// The monitor that decides whether large packets use the page cache. Only the first replica of a block has one.
    pub(super) cache: Option<Arc<MemoryMonitor>>,
}

impl IncompleteReplica {
    /// Returns the sync marks for the bytes that are in the file.
    pub(super) fn marks(&self) -> SyncMarks {
        let digest = match &self.zeros {
            ZerosAhead::Off { .. } => None,
            ZerosAhead::On { unsynced, .. } => Some(unsynced.clone().finalize()),
        };
        SyncMarks { previous: self.synced, latest: self.written, digest }
    }
}

/// Tracks whether the file of a replica may have preallocated zeros after its data.
#[derive(Debug)]
pub(super) enum ZerosAhead {
    Off {
        small_syncs: u32,
    },
    On {
        /// The CRC-32 of the bytes since the last sync.
        unsynced: crc32fast::Hasher,
        /// The offset in the block at which more zeros are due. It is `None` until marks with a digest are durable.
        end: Option<u64>,
    },
}

impl ZerosAhead {
    pub(super) const OFF: Self = Self::Off { small_syncs: 0 };

    /// Returns the state directly after a sync.
    pub(super) fn on(end: Option<u64>) -> Self {
        Self::On { unsynced: crc32fast::Hasher::new(), end }
    }

    pub(super) const fn is_on(&self) -> bool {
        matches!(self, Self::On { .. })
    }
}

/// The acknowledged, and thus readable, extent of a replica. It has its own lock, so that the server can update it
/// without waiting for the disk.
#[derive(Debug, Clone)]
pub(crate) struct AckedExtent(Arc<Mutex<Extent>>);

impl AckedExtent {
    pub(super) fn new(extent: Extent) -> Self {
        Self(Arc::new(Mutex::new(extent)))
    }

    pub(crate) fn get(&self) -> Extent {
        *self.0.lock()
    }

    pub(crate) fn set(&self, extent: Extent) {
        *self.0.lock() = extent;
    }
}
