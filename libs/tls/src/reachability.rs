//! Finds out that the machine of a peer is gone, although no connection was closed.

use std::future::pending;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::{resolver, tcp};

/// A machine that accepts no connection for so long is gone. Its kernel does that, however busy its programs are, and one lost
/// packet is sent again within this time.
const ANSWERS_WITHIN: Duration = Duration::from_millis(1500);

async fn open(address: &str) -> io::Result<TcpStream> {
    // A slow name server is no evidence against the machine.
    let unresolved = |_| io::Error::other(format!("{address} is not resolved yet"));
    let addresses = timeout(ANSWERS_WITHIN, resolver::resolve(address)).await.map_err(unresolved)??;
    let silent = |_| io::Error::new(ErrorKind::TimedOut, format!("no answer within {ANSWERS_WITHIN:?}"));
    timeout(ANSWERS_WITHIN, tcp::connect_to_any(addresses)).await.map_err(silent)?
}

/// Whether a machine accepts connections; the reason if it seems not to be there, or behind a firewall.
pub async fn check(address: impl ToString) -> io::Result<()> {
    use ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    match open(&address.to_string()).await {
        Err(error) if matches!(error.kind(), TimedOut | HostUnreachable | NetworkUnreachable) => Err(error),
        // Its kernel has said that nobody listens, or this machine lacks something, which says nothing about the other.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Watches the machine of a peer while that owes an answer.
#[derive(Debug)]
pub struct PeerWatch {
    address: SocketAddr,
    /// Silence that is no reason to ask.
    patience: Duration,
    /// When the machine last answered.
    answered: Option<Instant>,
    /// An attempt to connect, since when, and whether there was an answer.
    attempt: Option<(Instant, AbortOnDropHandle<bool>)>,
}

impl PeerWatch {
    pub fn new(address: SocketAddr, patience: Duration) -> Self {
        Self { address, patience, answered: None, attempt: None }
    }

    /// Waits until the machine does not answer any more. Without a time since when the peer has been silent, it owes nothing, and
    /// nobody is asked. May be given up and called again at any time.
    pub async fn gone(&mut self, silent_since: Option<Instant>) {
        let Some(silent_since) = silent_since else {
            self.attempt = None;
            return pending().await;
        };
        loop {
            // What it said since then is an answer, too.
            if self.attempt.as_ref().is_some_and(|(began, _)| *began < silent_since) {
                self.attempt = None;
            }
            if self.attempt.is_none() {
                sleep_until(self.answered.map_or(silent_since, |answered| answered.max(silent_since)) + self.patience)
                    .await;
            }
            let address = self.address;
            let (_, attempt) = self.attempt.get_or_insert_with(|| {
                let attempt = async move { check(address).await.is_ok() };
                (Instant::now(), AbortOnDropHandle::new(tokio::spawn(attempt)))
            });
            let answers = attempt.await;
            self.attempt = None;
            // A panic of the attempt says nothing about the peer.
            if let Ok(false) = answers {
                return;
            }
            self.answered = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    const PATIENCE: Duration = Duration::from_millis(10);

    /// A listener that takes `room` more connections, which nobody accepts.
    fn listener(room: u32) -> (tokio::net::TcpListener, SocketAddr) {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a free port");
        let listener = socket.listen(room).expect("it listens");
        let address = listener.local_addr().expect("it has an address");
        (listener, address)
    }

    #[tokio::test]
    async fn a_machine_that_takes_connections_is_there_however_silent_its_program() {
        let (_listener, address) = listener(64);
        // So seldom that there is room for all attempts.
        let mut watch = PeerWatch::new(address, PATIENCE * 10);
        let since = Instant::now();
        let gone = timeout(ANSWERS_WITHIN * 2, watch.gone(Some(since))).await;
        assert!(gone.is_err() && watch.answered.is_some(), "it has answered");
    }

    /// The kernel ignores who wants to connect to a listener without room, as if it were not there.
    #[tokio::test]
    async fn a_machine_that_takes_no_connection_is_gone_unless_it_owes_nothing() {
        let (_listener, address) = listener(0);
        let mut held = Vec::new();
        while let Ok(stream) = open(&address.to_string()).await {
            held.push(stream);
        }
        let mut watch = PeerWatch::new(address, PATIENCE);
        assert!(timeout(ANSWERS_WITHIN * 2, watch.gone(None)).await.is_err(), "it owes nothing");
        // Given up again and again, it comes to an end all the same.
        let since = Instant::now();
        while timeout(PATIENCE, watch.gone(Some(since))).await.is_err() {
            assert!(since.elapsed() < ANSWERS_WITHIN * 20, "nobody noticed");
        }
        assert!(since.elapsed() >= ANSWERS_WITHIN);
    }
}
