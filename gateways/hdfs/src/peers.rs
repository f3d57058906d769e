//! The other gateways, which are listed as further locations of blocks while they reply.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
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
    /// The fingerprints of the further keys that the gateway accepts.
    #[serde(default)]
    pub(crate) accepted_fingerprints: Vec<String>,
    /// The number of the namenode that runs the gateway, if one does.
    pub(crate) member: Option<u64>,
}

impl GatewayDescription {
    fn accepts_tokens_of(&self, other: &Self) -> bool {
        self.key_fingerprint == other.key_fingerprint || self.accepted_fingerprints.contains(&other.key_fingerprint)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GatewayAddress {
    pub(crate) address: SocketAddr,
    pub(crate) host: String,
    pub(crate) member: Option<u64>,
}

impl GatewayAddress {
    pub(crate) fn is_embedded(&self) -> bool {
        self.member.is_some()
    }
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

    /// Returns this gateway, at the address that a client has reached it at.
    pub(crate) fn own_at(&self, address: SocketAddr) -> GatewayAddress {
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        GatewayAddress { address, host: self.own.host.clone(), member: self.own.member }
    }

    /// Returns this gateway and its live peers, in the order in which a client should use them for data.
    ///
    /// Those in namenodes come last. A separate gateway comes first in its own list.
    pub(crate) fn all(&self, own_address: SocketAddr, client: SocketAddr) -> Vec<GatewayAddress> {
        let mut gateways = vec![self.own_at(own_address)];
        gateways.extend_from_slice(&self.alive.read());
        if self.own.member.is_some() {
            // All clients call the leader, so it spreads those that have no gateway on their host.
            gateways.sort_by_cached_key(|gateway| {
                let is_remote = gateway.address.ip() != client.ip().to_canonical();
                (is_remote, BuildHasherDefault::<DefaultHasher>::new().hash_one((client, gateway.address)))
            });
        }
        gateways.sort_by_key(GatewayAddress::is_embedded);
        gateways
    }

    /// Returns the address of the live peer that a namenode runs.
    pub(crate) fn in_member(&self, member: u64) -> Option<SocketAddr> {
        self.alive.read().iter().find(|peer| peer.member == Some(member)).map(|peer| peer.address)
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
                Some((_, found)) if !(found.accepts_tokens_of(&self.own) && self.own.accepts_tokens_of(&found)) => {
                    unusable.with_other_key.push(peer.clone())
                }
                Some((address, found)) => {
                    alive.push(GatewayAddress { address, host: found.host, member: found.member })
                }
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn namenode_prefers_the_gateway_of_the_client_and_spreads_other_clients() {
        let address = |host: u8| SocketAddr::from(([192, 0, 2, host], 9820));
        let released = r#"{"instance": "i", "host": "h", "key_fingerprint": "k"}"#;
        let peers =
            PeerGateways::new(GatewayDescription { member: Some(1), ..serde_json::from_str(released).expect("valid") });
        let peer = |host, member| GatewayAddress { address: address(host), host: String::new(), member };
        *peers.alive.write() = vec![peer(2, Some(2)), peer(3, None), peer(4, None)];
        let first = |client| peers.all(address(1), address(client))[0].address;
        assert_eq!([3, 4].map(first), [3, 4].map(address));
        assert_eq!(
            [1, 2].into_iter().chain(5..100).map(first).collect::<BTreeSet<_>>(),
            BTreeSet::from([3, 4].map(address))
        );
    }
}
