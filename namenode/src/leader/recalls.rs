//! The delegations that this leader has recalled. They are not replicated: a blocked client retries its request, which
//! repeats the recall.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::delegation::Delegation;
use nonpoison::{Mutex, MutexGuard};
use types::{InodeId, SessionId};

use crate::clients::watches::Watches;

/// How long after a recall its directory is not delegated.
const DIRECTORY_PAUSE: Duration = Duration::from_secs(10);
/// How long after a recall the holder gets no other delegation, which might block the same request. Longer than a
/// client's retry interval.
const SESSION_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Recalls {
    watches: Arc<Watches>,
    recalls: Mutex<HashMap<Delegation, Recall>>,
}

#[derive(Debug)]
struct Recall {
    /// When the recall was first sent, or `None` once the delegation has ended.
    open_since: Option<Instant>,
    last_sent_at: Instant,
}

impl Recalls {
    /// Creates an empty table. Recalls are sent on the streams registered in `watches`.
    pub(super) fn new(watches: Arc<Watches>) -> Self {
        Self { watches, recalls: Mutex::default() }
    }

    fn recalls(&self) -> MutexGuard<'_, HashMap<Delegation, Recall>> {
        self.recalls.lock()
    }

    pub(crate) fn recall(&self, delegations: &[Delegation], now: Instant) {
        for delegation in delegations {
            let mut recalls = self.recalls();
            let since = recalls.get(delegation).and_then(|recall| recall.open_since).unwrap_or(now);
            recalls.insert(*delegation, Recall { open_since: Some(since), last_sent_at: now });
            self.watches.recall(delegation.session, delegation.directory);
        }
    }

    /// Requests a writer to end the open block of a file. Unlike a delegation, the block is not revoked if the writer ignores this.
    pub(super) fn recall_block(&self, writer: SessionId, file: InodeId) {
        self.watches.recall(writer, file);
    }

    /// Returns whether a delegation would conflict with other clients. Watchers of the directory are requested to drop
    /// their watches.
    pub(crate) fn is_contended(&self, directory: InodeId, session: SessionId, now: Instant) -> bool {
        self.is_paused(directory, session, now) || self.watches.request_unwatch(directory, session)
    }

    /// Returns whether a recent recall keeps the session from getting a delegation or a write journal of this inode.
    pub(crate) fn is_paused(&self, inode: InodeId, session: SessionId, now: Instant) -> bool {
        self.recalls().iter().any(|(delegation, Recall { last_sent_at, .. })| {
            delegation.directory == inode || delegation.session == session && now < *last_sent_at + SESSION_PAUSE
        })
    }

    /// Returns the outstanding recalls with their age, and discards completed ones whose pause is over.
    pub(super) fn open(&self, now: Instant) -> Vec<(Delegation, Duration)> {
        let mut recalls = self.recalls();
        recalls.retain(|_, recall| recall.open_since.is_some() || now < recall.last_sent_at + DIRECTORY_PAUSE);
        recalls.iter().filter_map(|(delegation, recall)| Some((*delegation, now - recall.open_since?))).collect()
    }

    pub(super) fn ended(&self, delegation: Delegation) {
        self.recalls().entry(delegation).and_modify(|recall| recall.open_since = None);
    }

    pub(super) fn clear(&self) {
        self.recalls().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recall_pauses_directory_longer_than_holder() {
        let recalls = Recalls::default();
        let start = Instant::now();
        let [directory, other_directory] = [7, 8].map(InodeId::new);
        let [session, other_session] = [1, 2].map(SessionId::new);
        let delegation = Delegation { directory, session };
        recalls.recall(&[delegation], start);
        assert!(
            recalls.is_contended(other_directory, session, start)
                && !recalls.is_contended(other_directory, other_session, start)
        );
        let later = start + SESSION_PAUSE;
        assert!(!recalls.is_contended(other_directory, session, later));
        recalls.recall(&[delegation], later);
        assert_eq!(
            recalls.open(later),
            [(delegation, SESSION_PAUSE)],
            "a repeated recall must not extend the deadline"
        );
        recalls.ended(delegation);
        assert!(recalls.open(later).is_empty() && recalls.is_contended(directory, other_session, later));
        let end = later + DIRECTORY_PAUSE;
        assert!(recalls.open(end).is_empty() && !recalls.is_contended(directory, other_session, end));
    }
}
