//! Detects that a peer's host has become unreachable without closing its connections.

use std::future::pending;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::{resolver, tcp};

/// The time within which a live host accepts a connection. The kernel does so however busy the process is, and one lost
/// packet is retransmitted within this time.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

async fn connect_probe(address: &str) -> io::Result<TcpStream> {
    // A slow name server does not mean that the host is down.
    let resolve_timeout = |_| io::Error::other(format!("{address} is not resolved yet"));
    let addresses = timeout(PROBE_TIMEOUT, resolver::resolve(address)).await.map_err(resolve_timeout)??;
    let connect_timeout = |_| io::Error::new(ErrorKind::TimedOut, format!("no answer within {PROBE_TIMEOUT:?}"));
    timeout(PROBE_TIMEOUT, tcp::connect_to_any(addresses)).await.map_err(connect_timeout)?
}

/// Probes a host with a TCP connection. Fails only if the attempt times out or there is no route, as with a dead or
/// firewalled host.
pub async fn check(address: impl ToString) -> io::Result<()> {
    use ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    match connect_probe(&address.to_string()).await {
        Err(error) if matches!(error.kind(), TimedOut | HostUnreachable | NetworkUnreachable) => Err(error),
        // A refused connection proves that the host is up, and a local error proves nothing about it.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Probes the host of a peer while a reply from it is outstanding.
#[derive(Debug)]
pub struct PeerWatch {
    address: SocketAddr,
    /// How long the peer may be silent before it is probed.
    probe_delay: Duration,
    /// The time of the last successful probe.
    last_success: Option<Instant>,
    /// The start time and the task of the probe in flight. The task returns whether the host is reachable.
    probe: Option<(Instant, AbortOnDropHandle<bool>)>,
}

impl PeerWatch {
    pub fn new(address: SocketAddr, probe_delay: Duration) -> Self {
        Self { address, probe_delay, last_success: None, probe: None }
    }

    /// Waits until a probe fails. `silent_since` is when the peer fell silent; `None` means that no reply is
    /// outstanding, so nothing is probed and this never returns. Cancel safe.
    pub async fn gone(&mut self, silent_since: Option<Instant>) {
        let Some(silent_since) = silent_since else {
            self.probe = None;
            return pending().await;
        };
        loop {
            // Data received after the probe started makes its result obsolete.
            if self.probe.as_ref().is_some_and(|(started, _)| *started < silent_since) {
                self.probe = None;
            }
            if self.probe.is_none() {
                sleep_until(
                    self.last_success.map_or(silent_since, |last_success| last_success.max(silent_since))
                        + self.probe_delay,
                )
                .await;
            }
            let address = self.address;
            let (_, probe) = self.probe.get_or_insert_with(|| {
                let probe = async move { check(address).await.is_ok() };
                (Instant::now(), AbortOnDropHandle::new(tokio::spawn(probe)))
            });
            let is_reachable = probe.await;
            self.probe = None;
            // A probe that panicked is not evidence against the peer.
            if let Ok(false) = is_reachable {
                return;
            }
            self.last_success = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    const PROBE_DELAY: Duration = Duration::from_millis(10);

    /// Returns a listener with the given `backlog` that never accepts.
    fn listener(backlog: u32) -> (tokio::net::TcpListener, SocketAddr) {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a free port");
        let listener = socket.listen(backlog).expect("listen succeeds");
        let address = listener.local_addr().expect("the listener is bound");
        (listener, address)
    }

    #[tokio::test]
    async fn host_with_silent_process_is_reachable() {
        let (_listener, address) = listener(64);
        // Probe rarely enough that the backlog does not fill up.
        let mut watch = PeerWatch::new(address, PROBE_DELAY * 10);
        let silent_since = Instant::now();
        let result = timeout(PROBE_TIMEOUT * 2, watch.gone(Some(silent_since))).await;
        assert!(result.is_err() && watch.last_success.is_some(), "a probe succeeded");
    }

    /// The kernel ignores connection attempts when the backlog is full, which simulates a dead host.
    #[tokio::test]
    async fn dead_host_is_detected_only_while_a_reply_is_due() {
        let (_listener, address) = listener(0);
        let mut backlog = Vec::new();
        while let Ok(stream) = connect_probe(&address.to_string()).await {
            backlog.push(stream);
        }
        let mut watch = PeerWatch::new(address, PROBE_DELAY);
        assert!(timeout(PROBE_TIMEOUT * 2, watch.gone(None)).await.is_err(), "no reply is outstanding");
        // The probe must complete even though the future is cancelled repeatedly.
        let silent_since = Instant::now();
        while timeout(PROBE_DELAY, watch.gone(Some(silent_since))).await.is_err() {
            assert!(silent_since.elapsed() < PROBE_TIMEOUT * 20, "the dead host was not detected");
        }
        assert!(silent_since.elapsed() >= PROBE_TIMEOUT);
    }
}
