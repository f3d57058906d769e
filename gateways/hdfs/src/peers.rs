//! The other gateways, which are listed as further locations of blocks while they reply.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use nonpoison::RwLock;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub(crate) const PROBE_PATH: &str = "/-/peer";
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPLY: u64 = 4096;

/// The reply of a gateway to a probe.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct GatewayDescription {
    /// Random for each start, so that a gateway recognizes itself among its peers.
    pub(crate) instance: String,
    pub(crate) host: String,
    pub(crate) key_fingerprint: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GatewayAddress {
    pub(crate) address: SocketAddr,
    pub(crate) host: String,
}

/// The peers that cannot be used, by their configured names.
#[derive(Debug, Default)]
pub(crate) struct UnusablePeers {
    pub(crate) unreachable: Vec<String>,
    pub(crate) with_other_key: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct PeerGateways {
    pub(crate) own: GatewayDescription,
    alive: RwLock<Vec<GatewayAddress>>,
}

impl PeerGateways {
    pub(crate) fn new(own: GatewayDescription) -> Self {
        Self { own, alive: RwLock::default() }
    }

    /// Returns this gateway, at the address that a client has reached it at, and then its live peers.
    pub(crate) fn all(&self, own_address: SocketAddr) -> Vec<GatewayAddress> {
        let address = SocketAddr::new(own_address.ip().to_canonical(), own_address.port());
        let alive = self.alive.read();
        [GatewayAddress { address, host: self.own.host.clone() }].into_iter().chain(alive.iter().cloned()).collect()
    }

    /// Probes all peers once.
    pub(crate) async fn refresh(&self, peers: &[String]) -> UnusablePeers {
        let replies = join_all(peers.iter().map(|peer| tokio::time::timeout(PROBE_TIMEOUT, probe(peer)))).await;
        let mut alive = Vec::new();
        let mut unusable = UnusablePeers::default();
        for (peer, reply) in peers.iter().zip(replies) {
            match reply.ok().flatten() {
                None => unusable.unreachable.push(peer.clone()),
                Some((_, found)) if found.instance == self.own.instance => {}
                Some((_, found)) if found.key_fingerprint != self.own.key_fingerprint => {
                    unusable.with_other_key.push(peer.clone())
                }
                Some((address, found)) => alive.push(GatewayAddress { address, host: found.host }),
            }
        }
        *self.alive.write() = alive;
        unusable
    }
}

async fn probe(peer: &str) -> Option<(SocketAddr, GatewayDescription)> {
    let mut stream = TcpStream::connect(peer).await.ok()?;
    let mut reply = String::new();
    let address = stream.peer_addr().ok()?;
    stream.write_all(format!("GET {PROBE_PATH} HTTP/1.0\r\n\r\n").as_bytes()).await.ok()?;
    stream.take(MAX_REPLY).read_to_string(&mut reply).await.ok()?;
    Some((address, serde_json::from_str(reply.split_once("\r\n\r\n")?.1).ok()?))
}
