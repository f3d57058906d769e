//! Divides the memory for data in flight equally among the users of a client, and each user's part among its readers or writers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use nonpoison::Mutex;
use transfer::frame::MAX_DATA;
use types::ByteSize;
use types::checksum::CHUNK;

/// The number of pieces that fit in one share.
const PIECES_PER_SHARE: usize = 4;
/// The minimum size of a piece in bytes. Smaller pieces cost more in overhead than they save in memory.
const MIN_PIECE: usize = 64 << 10;

/// A memory limit that transfers share. Clones refer to the same limit.
#[derive(Debug, Clone)]
pub(crate) struct SharedMemoryLimit(Arc<SharedMemoryState>);

#[derive(Debug)]
struct SharedMemoryState {
    bytes: usize,
    /// The number of shares of each user who has any.
    users: Mutex<BTreeMap<u32, Arc<AtomicUsize>>>,
    /// The length of `users`, which is read for every packet.
    user_count: AtomicUsize,
}

/// One transfer's share of a [`SharedMemoryLimit`]. Dropping it enlarges the other shares.
#[derive(Debug)]
pub(crate) struct MemoryShare {
    limit: Arc<SharedMemoryState>,
    user: u32,
    shares_of_user: Arc<AtomicUsize>,
}

impl SharedMemoryLimit {
    pub(crate) fn new(bytes: ByteSize) -> Self {
        let bytes = usize::try_from(bytes.get()).unwrap_or(usize::MAX);
        Self(Arc::new(SharedMemoryState { bytes, users: Mutex::default(), user_count: AtomicUsize::new(0) }))
    }

    pub(crate) fn join(&self, user: u32) -> MemoryShare {
        let mut users = self.0.users.lock();
        let shares_of_user = Arc::clone(users.entry(user).or_default());
        shares_of_user.fetch_add(1, Ordering::Relaxed);
        self.0.user_count.store(users.len(), Ordering::Relaxed);
        MemoryShare { limit: Arc::clone(&self.0), user, shares_of_user }
    }
}

impl MemoryShare {
    /// Returns the current size of the share in bytes. It shrinks when others join, and the transfer then drains its
    /// excess.
    pub(crate) fn bytes(&self) -> usize {
        let count = |counter: &AtomicUsize| counter.load(Ordering::Relaxed).max(1);
        self.limit.bytes / count(&self.limit.user_count) / count(&self.shares_of_user)
    }

    /// Returns the number of bytes to buffer before sending.
    ///
    /// It is a whole number of chunks and only part of the share, so that other pieces can be in flight.
    pub(crate) fn piece(&self) -> usize {
        (self.bytes() / PIECES_PER_SHARE / CHUNK * CHUNK).clamp(MIN_PIECE, MAX_DATA)
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        let mut users = self.limit.users.lock();
        if self.shares_of_user.fetch_sub(1, Ordering::Relaxed) == 1 {
            users.remove(&self.user);
            self.limit.user_count.store(users.len(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_equal_and_grow_when_users_leave() {
        let budget = SharedMemoryLimit::new(ByteSize::new(100));
        let first = budget.join(1);
        assert_eq!(first.bytes(), 100);
        let others = [budget.join(1), budget.clone().join(1)];
        assert_eq!((first.bytes(), others[1].bytes()), (33, 33));
        drop(others);
        assert_eq!(first.bytes(), 100);
    }

    #[test]
    fn many_transfers_of_one_user_leave_another_its_half() {
        let budget = SharedMemoryLimit::new(ByteSize::new(100));
        let light = budget.join(1);
        let heavy: Vec<_> = (0..10).map(|_| budget.join(2)).collect();
        assert_eq!((light.bytes(), heavy[0].bytes()), (50, 5));
        drop(heavy);
        assert_eq!(light.bytes(), 100);
    }

    #[test]
    fn piece_size_is_chunk_aligned_and_clamped() {
        let piece_size = |bytes| SharedMemoryLimit::new(ByteSize::new(bytes)).join(1).piece();
        assert_eq!(piece_size(64 << 20), MAX_DATA);
        assert_eq!(piece_size((1 << 20) + 5), 256 << 10);
        assert_eq!(piece_size(0), MIN_PIECE);
    }
}
