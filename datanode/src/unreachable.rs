//! Other datanodes whose machine does not answer this one, such as behind a firewall.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use nonpoison::Mutex;
use tls::reachability;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// How often an address is tried again, and for how long.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
/// More are not tried at a time.
const MOST: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Unreachable {
    tried: Arc<Mutex<BTreeMap<SocketAddr, SuspectedPeer>>>,
}

/// An address to which a connection failed.
#[derive(Debug)]
struct SuspectedPeer {
    /// Why the address does not answer, once that is known.
    reason: Option<String>,
    /// Tries the address until it answers.
    _retries: AbortOnDropHandle<()>,
}

impl Unreachable {
    /// Tries an address to which a connection failed, until it answers.
    pub(crate) fn suspect(&self, address: SocketAddr) {
        let mut tried = self.tried.lock();
        if tried.contains_key(&address) || tried.len() >= MOST {
            return;
        }
        let began = Instant::now();
        let all = Arc::downgrade(&self.tried);
        let retries = async move {
            while began.elapsed() < FORGOTTEN_AFTER
                && let Err(error) = reachability::check(address).await
            {
                let Some(all) = all.upgrade() else { return };
                if let Some(tried) = all.lock().get_mut(&address) {
                    tried.reason = Some(error.to_string());
                }
                drop(all);
                sleep(AGAIN_AFTER).await;
            }
            if let Some(all) = all.upgrade() {
                all.lock().remove(&address);
            }
        };
        tried.insert(address, SuspectedPeer { reason: None, _retries: AbortOnDropHandle::new(tokio::spawn(retries)) });
    }

    /// Those that do not answer, with the reasons.
    pub(crate) fn list(&self) -> Vec<(SocketAddr, String)> {
        self.tried.lock().iter().filter_map(|(address, tried)| Some((*address, tried.reason.clone()?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpSocket, TcpStream};
    use tokio::time::timeout;

    use super::*;

    /// A listener without room for another connection is as silent as a firewall.
    #[tokio::test]
    async fn an_address_is_listed_until_it_answers() {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a free port");
        let listener = socket.listen(0).expect("it listens");
        let address = listener.local_addr().expect("it has an address");
        let mut held = Vec::new();
        while let Ok(Ok(stream)) = timeout(Duration::from_millis(200), TcpStream::connect(address)).await {
            held.push(stream);
        }
        let unreachable = Unreachable::default();
        let until = async |count: usize| {
            while unreachable.list().len() != count {
                sleep(Duration::from_millis(50)).await;
            }
        };
        unreachable.suspect(address);
        unreachable.suspect(address);
        timeout(Duration::from_secs(30), until(1)).await.expect("it is silent");
        assert_eq!(unreachable.list()[0].0, address);
        drop(listener);
        timeout(Duration::from_secs(30), until(0)).await.expect("nobody listens there, which is an answer");
    }
}
