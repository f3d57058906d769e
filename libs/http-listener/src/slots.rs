//! Counts connections by IP address and by user, so that one client cannot exhaust a server's connections.
//!
//! The user of a connection is known only after its first request. A user can therefore not be refused at the limit, but can be kept
//! from holding the last connections: while these are in use, the users with the most close theirs after each request.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;

use nonpoison::Mutex;

/// The part of a limit that is kept for users with few connections.
const RESERVE_DIVISOR: usize = 16;

/// The open connections of a server. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionTable {
    limit: usize,
    address_limit: usize,
    counts: Arc<Mutex<ConnectionCounts>>,
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    open: usize,
    by_address: HashMap<IpAddr, usize>,
    /// The sum of `by_user`.
    assigned: usize,
    by_user: HashMap<u32, usize>,
    lacks_descriptors: bool,
}

/// The place of one connection in the limits of its server. Dropping the last clone frees it.
#[derive(Debug, Clone)]
pub struct ConnectionSlot(Arc<SlotState>);

#[derive(Debug)]
struct SlotState {
    table: ConnectionTable,
    address: IpAddr,
    user: Mutex<Option<u32>>,
}

impl ConnectionTable {
    pub(crate) fn new(limit: usize, address_limit: usize) -> Self {
        Self { limit, address_limit, counts: Arc::default() }
    }

    /// Reserves a slot, or returns `None` if the address has reached its limit.
    pub(crate) fn try_acquire(&self, address: IpAddr) -> Option<ConnectionSlot> {
        let address = address.to_canonical();
        let mut counts = self.counts.lock();
        let count = counts.by_address.entry(address).or_default();
        if *count >= self.address_limit {
            return None;
        }
        *count += 1;
        counts.open += 1;
        Some(ConnectionSlot(Arc::new(SlotState { table: self.clone(), address, user: Mutex::default() })))
    }

    pub(crate) fn set_lacks_descriptors(&self, lacks_descriptors: bool) {
        self.counts.lock().lacks_descriptors = lacks_descriptors;
    }
}

impl ConnectionSlot {
    /// Counts the connection for the user of its latest request.
    pub fn assign(&self, user: u32) {
        let mut assigned = self.0.user.lock();
        if *assigned != Some(user) {
            let mut counts = self.0.table.counts.lock();
            *counts.by_user.entry(user).or_default() += 1;
            counts.assigned += 1;
            counts.unassign(assigned.replace(user));
        }
    }

    /// Returns whether the connection should close after its request: few are free, and its user has at least an equal share.
    pub fn should_yield(&self) -> bool {
        let SlotState { table, address, user } = &*self.0;
        let Some(user) = *user.lock() else { return false };
        let counts = table.counts.lock();
        let is_scarce = |count, limit| count >= limit - limit / RESERVE_DIVISOR;
        let held = counts.by_user.get(&user).copied().unwrap_or_default();
        held > 1
            && held * counts.by_user.len() >= counts.assigned
            && (counts.lacks_descriptors
                || is_scarce(counts.open, table.limit)
                || is_scarce(counts.by_address[address], table.address_limit))
    }
}

impl ConnectionCounts {
    fn unassign(&mut self, user: Option<u32>) {
        if let Some(user) = user {
            self.assigned -= 1;
            decrement(&mut self.by_user, &user);
        }
    }
}

fn decrement<K: Eq + Hash>(counts: &mut HashMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => drop(counts.remove(key)),
    }
}

impl Drop for SlotState {
    fn drop(&mut self) {
        let user = *self.user.lock();
        let mut counts = self.table.counts.lock();
        counts.open -= 1;
        decrement(&mut counts.by_address, &self.address);
        counts.unassign(user);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect(table: &ConnectionTable, host: u8, user: u32) -> ConnectionSlot {
        let slot = table.try_acquire([192, 0, 2, host].into()).expect("the address is below its limit");
        slot.assign(user);
        slot
    }

    #[test]
    fn connections_are_limited_per_address() {
        let table = ConnectionTable::new(100, 2);
        let [address, other_address] = ["192.0.2.1", "192.0.2.2"].map(|text| text.parse().expect("an address"));
        let first = table.try_acquire(address).expect("the address is below its limit");
        let _second = table
            .try_acquire("::ffff:192.0.2.1".parse().expect("a valid address"))
            .expect("the address is below its limit");
        assert!(table.try_acquire(address).is_none() && table.try_acquire(other_address).is_some());
        drop(first);
        assert!(table.try_acquire(address).is_some());
        assert_eq!(table.counts.lock().by_address.len(), 1, "addresses without connections are removed");
    }

    #[test]
    fn largest_user_yields_the_last_connections() {
        for table in [ConnectionTable::new(32, 100), ConnectionTable::new(100, 32)] {
            let mut heavy: Vec<_> = (0..28).map(|_| connect(&table, 1, 1)).collect();
            assert!(!heavy[0].should_yield());
            let light = [(); 2].map(|()| connect(&table, 1, 2));
            assert!(heavy[0].should_yield() && !light[0].should_yield());
            heavy.pop();
            assert!(!heavy[0].should_yield());
            table.set_lacks_descriptors(true);
            assert!(heavy[0].should_yield() && !light[0].should_yield());
            heavy[0].assign(3);
            assert!(!heavy[0].should_yield(), "a connection counts for its latest user");
            drop((heavy, light));
            let counts = table.counts.lock();
            assert_eq!((counts.open, counts.assigned, counts.by_user.len()), (0, 0, 0));
        }
    }
}
