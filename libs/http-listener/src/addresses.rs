//! Counts connections per IP address, so that one client cannot exhaust a server's connections.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use nonpoison::{Mutex, MutexGuard};

#[derive(Debug, Clone)]
pub(crate) struct AddressLimiter {
    limit: usize,
    open: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// A slot for one connection from an address. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct AddressSlot {
    limiter: AddressLimiter,
    address: IpAddr,
}

impl AddressLimiter {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, open: Arc::default() }
    }

    /// Reserves a slot, or returns `None` if the address has reached its limit.
    pub(crate) fn try_acquire(&self, address: IpAddr) -> Option<AddressSlot> {
        let address = address.to_canonical();
        let mut open = self.open();
        let count = open.entry(address).or_default();
        if *count >= self.limit {
            return None;
        }
        *count += 1;
        drop(open);
        Some(AddressSlot { limiter: self.clone(), address })
    }

    fn open(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.open.lock()
    }
}

impl Drop for AddressSlot {
    fn drop(&mut self) {
        let mut open = self.limiter.open();
        if let Some(count) = open.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.address);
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
        let [one, other] = ["192.0.2.1", "192.0.2.2"].map(|text| text.parse().expect("an address"));
        let first = limiter.try_acquire(one).expect("the address is below its limit");
        let _second = limiter
            .try_acquire("::ffff:192.0.2.1".parse().expect("a valid address"))
            .expect("the address is below its limit");
        assert!(limiter.try_acquire(one).is_none() && limiter.try_acquire(other).is_some());
        drop(first);
        assert!(limiter.try_acquire(one).is_some());
        assert_eq!(limiter.open().len(), 1, "addresses without connections are removed");
    }
}
