//! Which connections may wait for the end of their handshake.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};
use tokio::sync::oneshot;

/// Handshakes at a time. Without room, a new one takes the place of the oldest.
const MOST: usize = 1024;
/// A network with so many of them gives up one of its own first.
const MOST_OF_NETWORK: usize = 16;

/// The handshakes under way, the oldest first.
///
/// Peers that connect and say nothing keep nobody out (invariant 4): an honest handshake takes milliseconds and is rarely
/// the oldest. As long as there is room, many clients behind one address are all served.
#[derive(Debug, Clone, Default)]
pub(crate) struct Handshakes(Arc<Mutex<Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    next: u64,
    peers: VecDeque<Peer>,
}

#[derive(Debug)]
struct Peer {
    number: u64,
    network: IpAddr,
    /// Dropped to end the handshake.
    _place: oneshot::Sender<()>,
}

/// The right to go on with a handshake.
#[derive(Debug)]
pub(crate) struct Place {
    handshakes: Handshakes,
    number: u64,
    lost: oneshot::Receiver<()>,
}

impl Handshakes {
    pub(crate) fn enter(&self, address: IpAddr) -> Place {
        let network = network(address);
        let mut waiting = self.lock();
        if waiting.peers.len() >= MOST {
            let own = |peer: &Peer| peer.network == network;
            let has_many = waiting.peers.iter().filter(|peer| own(peer)).count() >= MOST_OF_NETWORK;
            let oldest = if has_many { waiting.peers.iter().position(own) } else { None };
            waiting.peers.remove(oldest.unwrap_or(0));
        }
        let (place, lost) = oneshot::channel();
        let number = waiting.next;
        waiting.next += 1;
        waiting.peers.push_back(Peer { number, network, _place: place });
        Place { handshakes: self.clone(), number, lost }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock()
    }
}

impl Place {
    /// Resolves when another connection has taken the place.
    pub(crate) async fn lost(&mut self) {
        // The sender is only ever dropped.
        let _ = (&mut self.lost).await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut waiting = self.handshakes.lock();
        if let Ok(at) = waiting.peers.binary_search_by_key(&self.number, |peer| peer.number) {
            waiting.peers.remove(at);
        }
    }
}

/// What one customer of a provider has: an IPv4 address, or a /64 of IPv6.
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

    fn is_lost(place: &mut Place) -> bool {
        place.lost.try_recv() == Err(oneshot::error::TryRecvError::Closed)
    }

    fn address(number: u32) -> IpAddr {
        Ipv4Addr::from_bits(number).into()
    }

    /// Invariant 4.
    #[test]
    fn without_room_a_crowded_network_gives_up_its_own_and_others_the_oldest() {
        let handshakes = Handshakes::default();
        let mut others: Vec<Place> =
            (0..MOST - MOST_OF_NETWORK).map(|at| handshakes.enter(address(at as u32))).collect();
        let crowd = address(u32::MAX);
        let mut crowded: Vec<Place> = (0..MOST_OF_NETWORK).map(|_| handshakes.enter(crowd)).collect();
        assert!(!others.iter_mut().chain(&mut crowded).any(is_lost), "there was room for all");

        crowded.push(handshakes.enter(crowd));
        assert!(is_lost(&mut crowded[0]) && !is_lost(&mut crowded[1]) && !others.iter_mut().any(is_lost));
        let mut last = handshakes.enter(address(u32::MAX - 1));
        assert!(is_lost(&mut others[0]) && !is_lost(&mut others[1]) && !is_lost(&mut crowded[1]));

        drop(others.pop());
        drop(handshakes.enter(address(7)));
        assert!(!others[1..].iter_mut().chain(&mut crowded[1..]).any(is_lost), "a place that is left is free");
        assert!(!is_lost(&mut last));
        drop((others, crowded, last));
        assert!(handshakes.lock().peers.is_empty());
    }

    #[test]
    fn an_ipv6_network_has_64_bits_and_mapped_addresses_are_ipv4() {
        let v6 = |text: &str| IpAddr::V6(text.parse::<Ipv6Addr>().expect("an address"));
        assert_eq!(network(v6("2001:db8:1:2:3::4")), network(v6("2001:db8:1:2:ffff::")));
        assert_ne!(network(v6("2001:db8:1:2::")), network(v6("2001:db8:1:3::")));
        assert_eq!(network(v6("::ffff:10.0.0.1")), address(0x0a00_0001));
    }
}
