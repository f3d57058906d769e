//! Checks that a result comes from the datanode that received the order.

use proto::v1::task::Kind;
use types::NodeId;

use super::DatanodeOrders;
use crate::wire::{ReportedReplica, TaskOutcome};

impl DatanodeOrders {
    /// Returns whether a result matches an order of this datanode. Without this check, a false result could list
    /// replicas that do not exist and cause good ones to be deleted.
    pub(crate) fn is_assigned(&self, node: NodeId, outcome: &TaskOutcome) -> bool {
        let key = |replica: &ReportedReplica| (replica.storage, replica.block, replica.generation);
        let tasks = self.tasks();
        let step = |replica: &ReportedReplica| tasks.steps.get(node, &(replica.block, replica.storage));
        match outcome {
            TaskOutcome::Deleted { replica, due, .. } => {
                tasks.deletions.get(node, &key(replica)).is_some_and(|order| order.due == *due)
            }
            TaskOutcome::Copied { replica, instead_of, .. } => {
                let instead_of = instead_of.as_ref().map_or(&[][..], |storage| storage.as_bytes());
                tasks.copies.get(replica.block).is_some_and(|copy| {
                    copy.target.node == node
                        && copy.target.storage == replica.storage
                        && copy.task.generation == replica.generation.get()
                        && copy.task.instead_of == instead_of
                })
            }
            // Only the datanode itself can detect damage. Its ownership of the volume was checked on receipt.
            TaskOutcome::Checked { .. } => true,
            TaskOutcome::Gathered { replica, .. }
            | TaskOutcome::Offered { replica, .. }
            | TaskOutcome::Ended { replica, .. } => step(replica).is_some(),
            TaskOutcome::Coded { replica, is_check, .. } => {
                step(replica).is_some_and(|task| matches!(task, Kind::CheckStripe(_)) == *is_check)
            }
            TaskOutcome::Described { replica, .. } => matches!(step(replica), Some(Kind::DescribeStripe(_))),
            TaskOutcome::Listed { storage, after, .. } => {
                matches!(tasks.steps.get(node, &(*after, *storage)), Some(Kind::ListDescriptions(_)))
            }
            TaskOutcome::Scrubs { .. } => tasks.scrubs.contains_key(&node),
        }
    }

    /// Frees the budget of a copy as soon as its result arrives, so that the reply to the same heartbeat can start the next one.
    pub(crate) fn free_slot(&self, node: NodeId, outcome: &TaskOutcome) {
        if let TaskOutcome::Copied { replica, .. } = outcome
            && self.is_assigned(node, outcome)
        {
            self.tasks().copies.free_slot(replica.block);
        }
    }
}
