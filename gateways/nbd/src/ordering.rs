//! Orders a new connection after the requests of earlier ones.
//!
//! A client that has died, or has given up a connection, leaves requests behind. If they ran after the writes of its successor, they
//! would undo them. The server may not know yet that the client is gone, so a new connection waits for the running changes of all others.

use std::sync::{Arc, Weak};

use nonpoison::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::peer::NbdPeer;

/// The connections of one disk, and their running changes.
#[derive(Debug, Default)]
pub(crate) struct ConnectionOrder {
    /// The changes that have started since the latest connection joined.
    changes: Mutex<TaskTracker>,
    connections: Mutex<Vec<(Weak<NbdPeer>, CancellationToken)>>,
}

/// Everything that must end before the first request of a connection.
#[derive(Debug)]
pub(crate) struct Predecessors {
    changes: TaskTracker,
    connections: Vec<(Weak<NbdPeer>, CancellationToken)>,
    /// Makes later connections wait for `changes` too.
    _token: TaskTrackerToken,
}

impl ConnectionOrder {
    /// Adds a connection. The guard must be dropped when its last request has ended.
    pub(crate) fn join(&self, peer: &Arc<NbdPeer>) -> (Predecessors, DropGuard) {
        let next = TaskTracker::new();
        let token = next.token();
        let ended = CancellationToken::new();
        // Hold the lock throughout, so that connections and change trackers are ordered consistently.
        let mut connections = self.connections.lock();
        connections.retain(|(_, ended)| !ended.is_cancelled());
        let changes = std::mem::replace(&mut *self.changes.lock(), next);
        changes.close();
        let predecessors = Predecessors { changes, connections: connections.clone(), _token: token };
        connections.push((Arc::downgrade(peer), ended.clone()));
        (predecessors, ended.drop_guard())
    }

    /// Registers a change, which counts as running until the token is dropped.
    pub(crate) fn begin_change(&self) -> TaskTrackerToken {
        self.changes.lock().token()
    }
}

impl Predecessors {
    pub(crate) async fn wait(self) {
        self.changes.wait().await;
        // A closed socket may hold requests that are not read yet. This check comes second, because the replies to the changes above
        // are what makes the host of a dead TCP client reset the connection.
        for (peer, ended) in &self.connections {
            if peer.upgrade().is_some_and(|peer| peer.has_hung_up()) {
                ended.cancelled().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;
    use std::pin::{Pin, pin};
    use std::task::{Context, Waker};

    use super::*;
    use crate::peer::PeerIdentity;

    /// Returns the server's view of a client, and the client's socket.
    fn connect() -> (Arc<NbdPeer>, UnixStream) {
        let (server, client) = UnixStream::pair().expect("a socket pair");
        (Arc::new(NbdPeer { identity: PeerIdentity::Hidden, socket: server.into() }), client)
    }

    fn is_ready(future: Pin<&mut impl Future>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn connections_wait_only_for_earlier_changes() {
        let order = ConnectionOrder::default();
        let (peer, _client) = connect();
        let earlier = order.begin_change();
        let (first, _first_guard) = order.join(&peer);
        let (second, _second_guard) = order.join(&peer);
        let _later = order.begin_change();
        let mut first = pin!(first.wait());
        let mut second = pin!(second.wait());
        assert!(!is_ready(first.as_mut()) && !is_ready(second.as_mut()));
        drop(earlier);
        assert!(is_ready(first) && is_ready(second));
    }

    #[test]
    fn new_connection_waits_for_closed_predecessor() {
        let order = ConnectionOrder::default();
        let (dead, dead_client) = connect();
        let (_, dead_guard) = order.join(&dead);
        drop(dead_client);
        let (peer, _client) = connect();
        let mut waiting = pin!(order.join(&peer).0.wait());
        assert!(!is_ready(waiting.as_mut()));
        drop(dead_guard);
        assert!(is_ready(waiting));
    }
}
