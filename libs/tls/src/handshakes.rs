//! Limits the number of pending TLS handshakes.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};
use tokio::sync::oneshot;

/// The maximum number of concurrent handshakes. At the limit, a new one evicts the oldest.
const MAX_PENDING: usize = 1024;
/// At the limit, a network with this many handshakes evicts its own oldest one instead.
const NETWORK_SHARE: usize = 16;

/// The pending handshakes, oldest first.
///
/// Idle peers cannot lock others out (invariant 4), because a real handshake takes milliseconds and is rarely the
/// oldest. Below the limit, any number of clients may share one address.
#[derive(Debug, Clone, Default)]
pub(crate) struct Handshakes(Arc<Mutex<HandshakeQueue>>);

#[derive(Debug, Default)]
struct HandshakeQueue {
    next: u64,
    peers: VecDeque<PendingHandshake>,
}

#[derive(Debug)]
struct PendingHandshake {
    number: u64,
    network: IpAddr,
    /// Dropping this sender aborts the handshake.
    _evict: oneshot::Sender<()>,
}

/// The slot of one pending handshake. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct HandshakeSlot {
    handshakes: Handshakes,
    number: u64,
    evicted: oneshot::Receiver<()>,
}

impl Handshakes {
    pub(crate) fn enter(&self, address: IpAddr) -> HandshakeSlot {
        let network = network(address);
        let mut queue = self.lock();
        if queue.peers.len() >= MAX_PENDING {
            let is_same_network = |peer: &PendingHandshake| peer.network == network;
            let exceeds_share = queue.peers.iter().filter(|peer| is_same_network(peer)).count() >= NETWORK_SHARE;
            let oldest = if exceeds_share { queue.peers.iter().position(is_same_network) } else { None };
            queue.peers.remove(oldest.unwrap_or(0));
        }
        let (sender, evicted) = oneshot::channel();
        let number = queue.next;
        queue.next += 1;
        queue.peers.push_back(PendingHandshake { number, network, _evict: sender });
        HandshakeSlot { handshakes: self.clone(), number, evicted }
    }

    fn lock(&self) -> MutexGuard<'_, HandshakeQueue> {
        self.0.lock()
    }
}

impl HandshakeSlot {
    /// Waits until another connection has evicted this one.
    pub(crate) async fn evicted(&mut self) {
        // The sender is only ever dropped.
        let _ = (&mut self.evicted).await;
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        let mut queue = self.handshakes.lock();
        if let Ok(index) = queue.peers.binary_search_by_key(&self.number, |peer| peer.number) {
            queue.peers.remove(index);
        }
    }
}

/// Returns the address range that typically belongs to one subscriber: an IPv4 address or an IPv6 /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;

    fn is_evicted(slot: &mut HandshakeSlot) -> bool {
        slot.evicted.try_recv() == Err(oneshot::error::TryRecvError::Closed)
    }

    fn address(number: u32) -> IpAddr {
        Ipv4Addr::from_bits(number).into()
    }

    /// Checks invariant 4.
    #[test]
    fn eviction_prefers_crowded_network_then_oldest() {
        let handshakes = Handshakes::default();
        let mut others: Vec<HandshakeSlot> =
            (0..MAX_PENDING - NETWORK_SHARE).map(|index| handshakes.enter(address(index as u32))).collect();
        let busy_address = address(u32::MAX);
        let mut crowded: Vec<HandshakeSlot> = (0..NETWORK_SHARE).map(|_| handshakes.enter(busy_address)).collect();
        assert!(!others.iter_mut().chain(&mut crowded).any(is_evicted), "no handshake may be evicted below the limit");

        crowded.push(handshakes.enter(busy_address));
        assert!(is_evicted(&mut crowded[0]) && !is_evicted(&mut crowded[1]) && !others.iter_mut().any(is_evicted));
        let mut last = handshakes.enter(address(u32::MAX - 1));
        assert!(is_evicted(&mut others[0]) && !is_evicted(&mut others[1]) && !is_evicted(&mut crowded[1]));

        drop(others.pop());
        drop(handshakes.enter(address(7)));
        assert!(!others[1..].iter_mut().chain(&mut crowded[1..]).any(is_evicted), "a dropped slot is reused");
        assert!(!is_evicted(&mut last));
        drop((others, crowded, last));
        assert!(handshakes.lock().peers.is_empty());
    }

    #[test]
    fn ipv6_is_grouped_by_64_bit_prefix() {
        let v6 = |text: &str| IpAddr::V6(text.parse::<Ipv6Addr>().expect("an address"));
        assert_eq!(network(v6("2001:db8:1:2:3::4")), network(v6("2001:db8:1:2:ffff::")));
        assert_ne!(network(v6("2001:db8:1:2::")), network(v6("2001:db8:1:3::")));
        assert_eq!(network(v6("::ffff:10.0.0.1")), address(0x0a00_0001));
    }
}
