//! Fences all open files of a mount with `lost_locks=mount`, when a session has ended with locks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fuser::Errno;

/// Separates the handles that were open when locks were lost from later ones. Handles are numbered in ascending order.
#[derive(Debug)]
pub(crate) struct MountFence {
    next_handle: Arc<AtomicU64>,
    first_valid: AtomicU64,
}

impl MountFence {
    pub(super) fn new(next_handle: Arc<AtomicU64>) -> Self {
        Self { next_handle, first_valid: AtomicU64::new(0) }
    }

    /// Fences all handles that are open, until they are closed.
    pub(super) fn raise(&self) {
        self.first_valid.fetch_max(self.next_handle.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    pub(super) fn check(&self, handle: u64) -> Result<(), Errno> {
        if handle < self.first_valid.load(Ordering::Relaxed) { Err(Errno::EIO) } else { Ok(()) }
    }
}
