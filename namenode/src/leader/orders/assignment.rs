//! Which node may report the result of an order.

use proto::v1::task::Kind;
use types::NodeId;

use super::DatanodeOrders;
use crate::wire::{Replica, TaskOutcome};

impl DatanodeOrders {
    /// Whether a result is of an order for this node. A result that anybody could report would add replicas that do not exist,
    /// and have the good ones deleted.
    pub(crate) fn is_assigned(&self, node: NodeId, outcome: &TaskOutcome) -> bool {
        let key = |replica: &Replica| (replica.storage, replica.block, replica.generation);
        let tasks = self.tasks();
        match outcome {
            TaskOutcome::Deleted { replica, due, .. } => {
                let deletion = tasks.deletions.get(&key(replica));
                deletion.is_some_and(|deletion| deletion.node == node && deletion.due == due.nanos())
            }
            TaskOutcome::Copied { replica, instead_of, .. } => {
                let instead_of = instead_of.as_ref().map_or(&[][..], |storage| storage.as_bytes());
                tasks.copies.get(&replica.block).is_some_and(|copy| {
                    copy.node == node
                        && copy.target == replica.storage
                        && copy.task.generation == replica.generation.get()
                        && copy.task.instead_of == instead_of
                })
            }
            // Nothing else finds damage to its bytes. Whose disk it is was checked when it was received.
            TaskOutcome::Checked { .. } => true,
            TaskOutcome::Gathered { replica, .. }
            | TaskOutcome::Offered { replica, .. }
            | TaskOutcome::Ended { replica, .. } => {
                tasks.orders.get(&(replica.block, replica.storage)).is_some_and(|order| order.node == node)
            }
            TaskOutcome::Coded { replica, is_check, .. } => {
                let order = tasks.orders.get(&(replica.block, replica.storage));
                order.is_some_and(|order| order.node == node && matches!(order.task, Kind::CheckStripe(_)) == *is_check)
            }
            TaskOutcome::Described { replica, .. } => {
                let order = tasks.orders.get(&(replica.block, replica.storage));
                order.is_some_and(|order| order.node == node && matches!(order.task, Kind::DescribeStripe(_)))
            }
            TaskOutcome::Listed { storage, after, .. } => {
                let order = tasks.orders.get(&(*after, *storage));
                order.is_some_and(|order| order.node == node && matches!(order.task, Kind::ListDescriptions(_)))
            }
            TaskOutcome::Scrubs { .. } => tasks.scrubs.contains_key(&node),
        }
    }
}
