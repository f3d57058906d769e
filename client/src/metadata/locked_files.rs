//! Tracks the files that this client locks, with their lock delegations, and delivers recalls.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use nonpoison::Mutex;
use tokio::sync::{OnceCell, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use types::InodeId;
use types::lock_delegation::DelegatedLockTable;

/// The number of files at which those without a delegation or a request in progress are forgotten.
const MAX_FILES: usize = 4096;
/// The number of lock requests within [`DEMAND_WINDOW`] at which a delegation is requested.
const DEMAND_THRESHOLD: u32 = 3;
const DEMAND_WINDOW: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct LockedFiles(Mutex<HashMap<InodeId, Arc<LockedFile>>>);

#[derive(Debug, Default)]
pub(crate) struct LockedFile {
    /// Held while a delegation is requested, confirmed or returned. It is fair, so requests keep their order.
    pub(crate) state: Arc<tokio::sync::Mutex<FileLockState>>,
    pub(crate) recalls: watch::Sender<()>,
}

#[derive(Debug, Default)]
pub(crate) struct FileLockState {
    pub(crate) demand: LockDemand,
    pub(crate) delegation: Option<LockDelegation>,
}

#[derive(Debug)]
pub(crate) struct LockDelegation {
    pub(crate) table: DelegatedLockTable,
    /// When the last request that confirmed the session was sent.
    pub(crate) confirmed_at: Instant,
    pub(crate) used_at: Instant,
    /// Set once the caller has refreshed its caches of the file.
    pub(crate) refreshed: Arc<OnceCell<()>>,
    /// Cancelled when the delegation has ended.
    pub(crate) ended: CancellationToken,
}

/// Decides when to request a delegation.
#[derive(Debug, Default)]
pub(crate) struct LockDemand {
    /// The start of the current window, which lies in the future during a pause.
    window_start: Option<Instant>,
    requests: u32,
}

impl LockedFiles {
    pub(crate) fn get(&self, inode: InodeId) -> Arc<LockedFile> {
        let mut files = self.0.lock();
        if files.len() >= MAX_FILES {
            files.retain(|_, file| Arc::strong_count(file) > 1);
        }
        files.entry(inode).or_default().clone()
    }

    /// Delivers a recall. Returns whether the file has a delegation, or is about to get one.
    pub(super) fn recall(&self, inode: InodeId) -> bool {
        self.0.lock().get(&inode).is_some_and(|file| file.recalls.send(()).is_ok())
    }

    pub(super) fn recall_all(&self) {
        self.0.lock().values().for_each(|file| file.recalls.send_replace(()));
    }
}

impl LockDemand {
    /// Counts a lock request, and returns whether a delegation is worthwhile.
    pub(crate) fn record_request(&mut self, now: Instant) -> bool {
        match self.window_start {
            Some(start) if now < start => {}
            Some(start) if now < start + DEMAND_WINDOW => self.requests += 1,
            _ => *self = Self { window_start: Some(now), requests: 1 },
        }
        self.requests >= DEMAND_THRESHOLD
    }

    pub(crate) const fn pause_until(&mut self, end: Instant) {
        *self = Self { window_start: Some(end), requests: 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn third_request_in_a_window_wants_a_delegation() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut demand = LockDemand::default();
        assert_eq!([0, 9, 10, 11, 19].map(|time| demand.record_request(at(time))), [false, false, false, false, true]);
        demand.pause_until(at(30));
        assert_eq!(
            [20, 29, 30, 31, 32].map(|time| demand.record_request(at(time))),
            [false, false, false, false, true]
        );
    }

    #[test]
    fn files_in_use_survive_the_limit() {
        let files = LockedFiles::default();
        let in_use = files.get(InodeId::new(1));
        (0..MAX_FILES as u64).for_each(|index| drop(files.get(InodeId::new(index + 2))));
        assert!(Arc::ptr_eq(&in_use, &files.get(InodeId::new(1))));
        assert_eq!(files.0.lock().len(), 2);
    }
}
