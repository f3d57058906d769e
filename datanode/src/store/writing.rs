//! The state of a replica that is being written.

use std::fs::File;
use std::sync::Arc;

use nonpoison::Mutex;
use transfer::{Extent, Level};
use types::{ByteSize, GenStamp};

use crate::replica::{Layout, SyncMarks};

/// A replica that is not complete.
#[derive(Debug)]
pub(crate) struct Writing {
    pub(super) generation: GenStamp,
    pub(super) max_length: ByteSize,
    pub(super) layout: Layout,
    pub(super) level: Level,
    /// Open while somebody writes.
    pub(super) file: Option<File>,
    /// There is no file yet: the first packet decides whether the replica goes into a container.
    pub(super) is_deferred: bool,
    /// What is in the file.
    pub(super) written: Extent,
    /// The part of it that this process has synced.
    pub(super) synced: Extent,
    pub(super) acked: Acked,
    /// Up to here, the kernel was asked to write.
    pub(super) behind: u64,
    /// Whether the name of the file outlives a power cut.
    pub(super) named: bool,
    /// Whether this process took all of it, or it was complete: then nothing of it can have been lost.
    pub(super) intact: bool,
    pub(super) zeros: ZerosAhead,
}

impl Writing {
    /// Returns the sync marks for the bytes that are in the file.
    pub(super) fn marks(&self) -> SyncMarks {
        let digest = match &self.zeros {
            ZerosAhead::Off { .. } => None,
            ZerosAhead::On { unsynced, .. } => Some(unsynced.clone().finalize()),
        };
        SyncMarks { previous: self.synced, latest: self.written, digest }
    }
}

/// Tracks whether the file of a replica may have zeros behind its data.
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

/// How much of a replica was acknowledged, and may be read. Apart from the rest, so that a server can note it without
/// waiting for a disk.
#[derive(Debug, Clone)]
pub(crate) struct Acked(Arc<Mutex<Extent>>);

impl Acked {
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
