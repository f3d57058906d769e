//! Tracks the datanodes whose host does not respond to this one, for example because of a firewall.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use nonpoison::Mutex;
use tls::reachability;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// The interval between two checks of an address.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The time after which an address is no longer checked or listed.
const MAX_CHECK_TIME: Duration = Duration::from_secs(600);
/// The maximum number of addresses that are checked concurrently.
const MAX_SUSPECTS: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct UnreachablePeers {
    suspects: Arc<Mutex<BTreeMap<SocketAddr, SuspectedPeer>>>,
}

/// An address to which a connection failed.
#[derive(Debug)]
struct SuspectedPeer {
    /// The error of the last check, or `None` until the first check has failed.
    reason: Option<String>,
    /// The task that checks the address until it responds.
    _retries: AbortOnDropHandle<()>,
}

impl UnreachablePeers {
    /// Starts checking an address in the background, until it responds or `MAX_CHECK_TIME` has passed.
    pub(crate) fn suspect(&self, address: SocketAddr) {
        let mut suspects = self.suspects.lock();
        if suspects.contains_key(&address) || suspects.len() >= MAX_SUSPECTS {
            return;
        }
        let started = Instant::now();
        let shared_suspects = Arc::downgrade(&self.suspects);
        let retries = async move {
            while started.elapsed() < MAX_CHECK_TIME
                && let Err(error) = reachability::check(address).await
            {
                let Some(shared_suspects) = shared_suspects.upgrade() else { return };
                if let Some(peer) = shared_suspects.lock().get_mut(&address) {
                    peer.reason = Some(error.to_string());
                }
                drop(shared_suspects);
                sleep(RETRY_INTERVAL).await;
            }
            if let Some(shared_suspects) = shared_suspects.upgrade() {
                shared_suspects.lock().remove(&address);
            }
        };
        suspects
            .insert(address, SuspectedPeer { reason: None, _retries: AbortOnDropHandle::new(tokio::spawn(retries)) });
    }

    /// Returns the addresses that do not respond, each with its error.
    pub(crate) fn list(&self) -> Vec<(SocketAddr, String)> {
        self.suspects.lock().iter().filter_map(|(address, peer)| Some((*address, peer.reason.clone()?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpSocket, TcpStream};
    use tokio::time::timeout;

    use super::*;

    /// A listener with a full backlog drops connection attempts, like a firewall.
    #[tokio::test]
    async fn address_is_listed_until_it_responds() {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a free port");
        let listener = socket.listen(0).expect("listens");
        let address = listener.local_addr().expect("the listener is bound");
        let mut backlog = Vec::new();
        while let Ok(Ok(stream)) = timeout(Duration::from_millis(200), TcpStream::connect(address)).await {
            backlog.push(stream);
        }
        let peers = UnreachablePeers::default();
        let wait_for_count = async |count: usize| {
            while peers.list().len() != count {
                sleep(Duration::from_millis(50)).await;
            }
        };
        peers.suspect(address);
        peers.suspect(address);
        timeout(Duration::from_secs(30), wait_for_count(1)).await.expect("the address is listed as unreachable");
        assert_eq!(peers.list()[0].0, address);
        drop(listener);
        timeout(Duration::from_secs(30), wait_for_count(0)).await.expect("a refused connection counts as a response");
    }
}
