//! Keeps the requests of a session in order across its streams.
//!
//! After a partition, the network can still deliver what a client has sent on a stream that it has dropped. Such a request has timed
//! out, or was sent again. Applied now, it would follow later ones, such as the release of the lock under which it was made.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use nonpoison::Mutex;
use types::SessionId;

/// The sessions that have streams on this member. Only the leader proposes, so no other member needs to know them.
#[derive(Debug, Default)]
pub(crate) struct StreamOrder(Mutex<HashMap<SessionId, Weak<SessionStreams>>>);

/// The state that the streams of one session share.
#[derive(Debug)]
pub(crate) struct SessionStreams {
    order: Arc<StreamOrder>,
    session: SessionId,
    /// The highest id of a stream that has carried a request. A hello does not count: a client may dial several at once.
    newest: Mutex<u64>,
}

impl StreamOrder {
    pub(crate) fn join(self: &Arc<Self>, session: SessionId) -> Arc<SessionStreams> {
        let mut sessions = self.0.lock();
        sessions.get(&session).and_then(Weak::upgrade).unwrap_or_else(|| {
            let streams = Arc::new(SessionStreams { order: Arc::clone(self), session, newest: Mutex::default() });
            sessions.insert(session, Arc::downgrade(&streams));
            streams
        })
    }
}

impl SessionStreams {
    /// Runs `start` for the requests of a stream, unless a newer stream has carried any. No other stream can overtake it.
    pub(crate) fn admit<T>(&self, stream: u64, start: impl FnOnce() -> T) -> Option<T> {
        let mut newest = self.newest.lock();
        *newest = stream.max(*newest);
        (*newest == stream).then(start)
    }
}

impl Drop for SessionStreams {
    fn drop(&mut self) {
        let mut sessions = self.order.0.lock();
        // Another stream may have joined since the last one ended.
        if sessions.get(&self.session).is_some_and(|streams| streams.strong_count() == 0) {
            sessions.remove(&self.session);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_on_a_newer_stream_ends_the_older_ones() {
        let order = Arc::<StreamOrder>::default();
        let [old, new, other] = [1, 1, 2].map(|session| order.join(SessionId::new(session)));
        assert!(old.admit(5, || ()).is_some(), "a hello alone supersedes nothing");
        assert!(new.admit(6, || ()).is_some());
        drop(new);
        assert!(old.admit(5, || ()).is_none());
        assert!(other.admit(4, || ()).is_some());
        drop((old, other));
        assert!(order.0.lock().is_empty());
    }
}
