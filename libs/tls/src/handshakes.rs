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
    next_id: u64,
    peers: VecDeque<PendingHandshake>,
}

#[derive(Debug)]
struct PendingHandshake {
    id: u64,
    network: IpAddr,
    /// Dropping this sender aborts the handshake.
    _evict: oneshot::Sender<()>,
}

/// The slot of one pending handshake. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct HandshakeSlot {
    handshakes: Handshakes,
    id: u64,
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
        let id = queue.next_id;
        queue.next_id += 1;
        queue.peers.push_back(PendingHandshake { id, network, _evict: sender });
        HandshakeSlot { handshakes: self.clone(), id, evicted }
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
        if let Ok(index) = queue.peers.binary_search_by_key(&self.id, |peer| peer.id) {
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

    fn address(bits: u32) -> IpAddr {
        Ipv4Addr::from_bits(bits).into()
    }

    /// Checks invariant 4.
    #[test]
    fn eviction_prefers_crowded_network_then_oldest() {
        let handshakes = Handshakes::default();
        let mut other_slots: Vec<HandshakeSlot> =
            (0..MAX_PENDING - NETWORK_SHARE).map(|index| handshakes.enter(address(index as u32))).collect();
        let busy_address = address(u32::MAX);
        let mut crowded_slots: Vec<HandshakeSlot> =
            (0..NETWORK_SHARE).map(|_| handshakes.enter(busy_address)).collect();
        assert!(
            !other_slots.iter_mut().chain(&mut crowded_slots).any(is_evicted),
            "no handshake may be evicted below the limit"
        );

        crowded_slots.push(handshakes.enter(busy_address));
        assert!(
            is_evicted(&mut crowded_slots[0])
                && !is_evicted(&mut crowded_slots[1])
                && !other_slots.iter_mut().any(is_evicted)
        );
        let mut last = handshakes.enter(address(u32::MAX - 1));
        assert!(
            is_evicted(&mut other_slots[0]) && !is_evicted(&mut other_slots[1]) && !is_evicted(&mut crowded_slots[1])
        );

        drop(other_slots.pop());
        drop(handshakes.enter(address(7)));
        assert!(
            !other_slots[1..].iter_mut().chain(&mut crowded_slots[1..]).any(is_evicted),
            "a dropped slot is reused"
        );
        assert!(!is_evicted(&mut last));
        drop((other_slots, crowded_slots, last));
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
