//! The files whose lock delegations this leader has recently recalled. Unlike other delegations, they are never revoked.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use nonpoison::Mutex;
use types::InodeId;

/// The delay between a recall and the next lock delegation of the same file.
const PAUSE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct LockRecalls(Mutex<HashMap<InodeId, LockRecall>>);

#[derive(Debug)]
struct LockRecall {
    first_sent_at: Instant,
    pause_end: Instant,
}

impl LockRecalls {
    /// Records a recall, and returns how long it has been repeated.
    pub(crate) fn record(&self, inode: InodeId, now: Instant) -> Duration {
        let mut recalls = self.0.lock();
        if recalls.len() == recalls.capacity() {
            recalls.retain(|_, recall| now < recall.pause_end);
        }
        let earlier = recalls.get(&inode).filter(|recall| now < recall.pause_end);
        let first_sent_at = earlier.map_or(now, |recall| recall.first_sent_at);
        recalls.insert(inode, LockRecall { first_sent_at, pause_end: now + PAUSE });
        now - first_sent_at
    }

    pub(crate) fn is_paused(&self, inode: InodeId, now: Instant) -> bool {
        self.0.lock().get(&inode).is_some_and(|recall| now < recall.pause_end)
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recall_ages_until_its_pause_ends() {
        let recalls = LockRecalls::default();
        let inode = InodeId::new(7);
        let start = Instant::now();
        assert_eq!(recalls.record(inode, start), Duration::ZERO);
        assert_eq!(recalls.record(inode, start + PAUSE / 2), PAUSE / 2);
        assert!(recalls.is_paused(inode, start + PAUSE));
        assert!(!recalls.is_paused(inode, start + 2 * PAUSE));
        assert_eq!(recalls.record(inode, start + 2 * PAUSE), Duration::ZERO);
    }
}
