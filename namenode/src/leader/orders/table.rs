//! Orders of one kind, by their key and by their datanode.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::time::{Duration, Instant};

use types::NodeId;

#[derive(Debug)]
pub(super) struct OrderTable<K, T> {
    owners: BTreeMap<K, NodeId>,
    nodes: BTreeMap<NodeId, BTreeMap<K, PendingOrder<T>>>,
}

#[derive(Debug)]
pub(super) struct PendingOrder<T> {
    pub(super) task: T,
    /// The last time that it was sent to its datanode.
    pub(super) sent: Option<Instant>,
}

impl<T> PendingOrder<T> {
    pub(super) fn is_overdue(&self, now: Instant, timeout: Duration) -> bool {
        self.sent.is_some_and(|sent| now - sent >= timeout)
    }
}

impl<K, T> Default for OrderTable<K, T> {
    fn default() -> Self {
        Self { owners: BTreeMap::new(), nodes: BTreeMap::new() }
    }
}

impl<K: Ord + Copy, T> OrderTable<K, T> {
    pub(super) fn len(&self) -> usize {
        self.owners.len()
    }

    pub(super) fn get(&self, node: NodeId, key: &K) -> Option<&T> {
        Some(&self.nodes.get(&node)?.get(key)?.task)
    }

    /// Returns the order with this key, after adding it if the datanode does not have it.
    pub(super) fn entry(&mut self, node: NodeId, key: K, task: impl FnOnce() -> T) -> &mut T {
        if let Some(previous) = self.owners.insert(key, node).filter(|previous| *previous != node) {
            self.nodes.entry(previous).or_default().remove(&key);
        }
        &mut self
            .nodes
            .entry(node)
            .or_default()
            .entry(key)
            .or_insert_with(|| PendingOrder { task: task(), sent: None })
            .task
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<T> {
        let node = self.owners.remove(key)?;
        Some(self.nodes.get_mut(&node)?.remove(key)?.task)
    }

    pub(super) fn keys(&self, range: impl RangeBounds<K>) -> impl Iterator<Item = &K> {
        self.owners.range(range).map(|(key, _)| key)
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = &T> {
        self.nodes.values().flat_map(BTreeMap::values).map(|order| &order.task)
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&K, &PendingOrder<T>) -> bool) {
        for orders in self.nodes.values_mut() {
            for (key, _) in orders.extract_if(.., |key, order| !keep(key, order)) {
                self.owners.remove(&key);
            }
        }
    }

    pub(super) fn tasks_of(&self, node: NodeId) -> impl Iterator<Item = &T> {
        self.nodes.get(&node).into_iter().flat_map(BTreeMap::values).map(|order| &order.task)
    }

    /// Removes the expired orders of a datanode.
    pub(super) fn expire(&mut self, node: NodeId, has_expired: impl Fn(&PendingOrder<T>) -> bool) {
        let Some(orders) = self.nodes.get_mut(&node) else { return };
        for (key, _) in orders.extract_if(.., |_, order| has_expired(order)) {
            self.owners.remove(&key);
        }
    }

    /// Marks the orders of a datanode as not sent.
    pub(super) fn resend(&mut self, node: NodeId) {
        self.nodes.get_mut(&node).into_iter().flatten().for_each(|(_, order)| order.sent = None);
    }

    /// Returns the orders of a datanode that are new or due for a retry. Each counts as sent once the iterator has returned it.
    pub(super) fn send(&mut self, node: NodeId, now: Instant, retry: Duration) -> impl Iterator<Item = (K, &T)> {
        let orders = self.nodes.get_mut(&node).into_iter().flatten();
        orders.filter(move |(_, order)| order.sent.is_none() || order.is_overdue(now, retry)).map(
            move |(key, order)| {
                order.sent = Some(now);
                (*key, &order.task)
            },
        )
    }
}
