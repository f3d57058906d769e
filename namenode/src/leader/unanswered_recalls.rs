//! The lock delegations that were recalled and not yet returned. They are tracked only for `admin doctor` and the metrics.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use namespace::view::ViewError;
use nonpoison::Mutex;
use types::deferred::SILENCE;
use types::{InodeId, SessionId};

/// The maximum number of tracked files, each of which costs a read in every round of the leader.
const MAX_FILES: usize = 100;

/// The time of the first recall, by file and holder.
#[derive(Debug, Default)]
pub(crate) struct UnansweredRecalls(Mutex<BTreeMap<(InodeId, SessionId), Instant>>);

impl UnansweredRecalls {
    pub(crate) fn record(&self, inode: InodeId, holder: SessionId, now: Instant) {
        let mut recalls = self.0.lock();
        if recalls.len() < MAX_FILES {
            recalls.entry((inode, holder)).or_insert(now);
        }
    }

    /// Removes the recalls whose delegations have ended. `delegate_of` returns the current holder for a file.
    pub(super) fn remove_answered(
        &self,
        delegate_of: impl Fn(InodeId) -> Result<Option<SessionId>, ViewError>,
    ) -> Result<(), ViewError> {
        // The reads may wait for the disk, so they run without the mutex.
        let recalled: Vec<_> = self.0.lock().keys().copied().collect();
        for (inode, holder) in recalled {
            if delegate_of(inode)? != Some(holder) {
                self.0.lock().remove(&(inode, holder));
            }
        }
        Ok(())
    }

    /// Removes the recalls of a file that was delegated again, possibly to the same session.
    pub(crate) fn remove_file(&self, inode: InodeId) {
        self.0.lock().retain(|(recalled, _), _| *recalled != inode);
    }

    /// Returns the file, the holder and the age of each recall that a working client would have answered.
    pub(crate) fn overdue(&self, now: Instant) -> Vec<(InodeId, SessionId, Duration)> {
        let recalls = self.0.lock();
        let ages = recalls.iter().map(|(&(inode, holder), &sent_at)| (inode, holder, now - sent_at));
        ages.filter(|(_, _, age)| *age >= SILENCE).collect()
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLDER: SessionId = SessionId::new(1);

    #[test]
    fn recall_is_overdue_until_its_delegation_ends() -> Result<(), ViewError> {
        let recalls = UnansweredRecalls::default();
        let start = Instant::now();
        let [kept, returned, renewed] = [7, 8, 9].map(InodeId::new);
        for inode in [kept, returned, renewed] {
            recalls.record(inode, HOLDER, start);
            recalls.record(inode, HOLDER, start + SILENCE / 2);
        }
        assert_eq!(recalls.overdue(start + SILENCE / 2), []);
        recalls.remove_answered(|inode| Ok((inode != returned).then_some(HOLDER)))?;
        recalls.remove_file(renewed);
        assert_eq!(recalls.overdue(start + SILENCE), [(kept, HOLDER, SILENCE)]);
        Ok(())
    }

    #[test]
    fn number_of_files_is_limited() {
        let recalls = UnansweredRecalls::default();
        let start = Instant::now();
        (1..1000).for_each(|inode| recalls.record(InodeId::new(inode), HOLDER, start));
        assert_eq!(recalls.overdue(start + SILENCE).len(), MAX_FILES);
    }
}
