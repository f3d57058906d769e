//! Divides the memory for data in flight equally among the readers or the writers of a client.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use transfer::frame::MAX_DATA;
use types::ByteSize;
use types::checksum::CHUNK;

/// The number of pieces that fit in one share.
const PIECES_PER_SHARE: usize = 4;
/// The minimum size of a piece in bytes. Smaller pieces cost more in overhead than they save in memory.
const MIN_PIECE: usize = 64 << 10;

/// A memory limit that is divided equally among its users. Clones refer to the same limit.
#[derive(Debug, Clone)]
pub(crate) struct SharedMemoryLimit(Arc<SharedMemoryState>);

#[derive(Debug)]
struct SharedMemoryState {
    bytes: usize,
    users: AtomicUsize,
}

/// One user's share of a [`SharedMemoryLimit`]. Dropping it enlarges the other shares.
#[derive(Debug)]
pub(crate) struct MemoryShare(SharedMemoryLimit);

impl SharedMemoryLimit {
    pub(crate) fn new(bytes: ByteSize) -> Self {
        Self(Arc::new(SharedMemoryState {
            bytes: usize::try_from(bytes.get()).unwrap_or(usize::MAX),
            users: AtomicUsize::new(0),
        }))
    }

    pub(crate) fn join(&self) -> MemoryShare {
        self.0.users.fetch_add(1, Ordering::Relaxed);
        MemoryShare(self.clone())
    }
}

impl MemoryShare {
    /// Returns the current size of the share in bytes. It shrinks when others join, and the user then drains its
    /// excess.
    pub(crate) fn bytes(&self) -> usize {
        let SharedMemoryState { bytes, users } = &*self.0.0;
        bytes / users.load(Ordering::Relaxed).max(1)
    }
}

impl MemoryShare {
    /// Returns the number of bytes to buffer before sending.
    ///
    /// It is a whole number of chunks and only part of the share, so that other pieces can be in flight.
    pub(crate) fn piece(&self) -> usize {
        (self.bytes() / PIECES_PER_SHARE / CHUNK * CHUNK).clamp(MIN_PIECE, MAX_DATA)
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.0.0.users.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_equal_and_grow_when_users_leave() {
        let budget = SharedMemoryLimit::new(ByteSize::new(100));
        let first = budget.join();
        assert_eq!(first.bytes(), 100);
        let others = [budget.join(), budget.clone().join()];
        assert_eq!((first.bytes(), others[1].bytes()), (33, 33));
        drop(others);
        assert_eq!(first.bytes(), 100);
    }

    #[test]
    fn piece_size_is_chunk_aligned_and_clamped() {
        let piece_size = |bytes| SharedMemoryLimit::new(ByteSize::new(bytes)).join().piece();
        assert_eq!(piece_size(64 << 20), MAX_DATA);
        assert_eq!(piece_size((1 << 20) + 5), 256 << 10);
        assert_eq!(piece_size(0), MIN_PIECE);
    }
}
