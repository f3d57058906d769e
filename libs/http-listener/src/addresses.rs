//! Counts connections per IP address, so that one client cannot exhaust a server's connections.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};

#[derive(Debug, Clone)]
pub(crate) struct AddressLimiter {
    limit: usize,
    counts: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// A slot for one connection from an address. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct AddressSlot {
    limiter: AddressLimiter,
    address: IpAddr,
}

impl AddressLimiter {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, counts: Arc::default() }
    }

    /// Reserves a slot, or returns `None` if the address has reached its limit.
    pub(crate) fn try_acquire(&self, address: IpAddr) -> Option<AddressSlot> {
        let address = address.to_canonical();
        let mut counts = self.counts();
        let count = counts.entry(address).or_default();
        if *count >= self.limit {
            return None;
        }
        *count += 1;
        drop(counts);
        Some(AddressSlot { limiter: self.clone(), address })
    }

    fn counts(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.counts.lock()
    }
}

impl Drop for AddressSlot {
    fn drop(&mut self) {
        let mut counts = self.limiter.counts();
        if let Some(count) = counts.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_limited_per_address() {
        let limiter = AddressLimiter::new(2);
        let [address, other_address] = ["192.0.2.1", "192.0.2.2"].map(|text| text.parse().expect("an address"));
        let first = limiter.try_acquire(address).expect("the address is below its limit");
        let _second = limiter
            .try_acquire("::ffff:192.0.2.1".parse().expect("a valid address"))
            .expect("the address is below its limit");
        assert!(limiter.try_acquire(address).is_none() && limiter.try_acquire(other_address).is_some());
        drop(first);
        assert!(limiter.try_acquire(address).is_some());
        assert_eq!(limiter.counts().len(), 1, "addresses without connections are removed");
    }
}
