//! Keeps the last descriptors for connections of nodes, and for short calls such as `status`.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Context;
use std::time::Duration;

use descriptors::DescriptorUse;
use tokio::time::Sleep;

/// The time for which a connection that is not from a node may use the reserve.
const LIFETIME: Duration = Duration::from_secs(10);

/// Marks a connection that arrived while the descriptors for clients were spent. Clones refer to the same connection.
#[derive(Debug, Clone, Default)]
pub(super) struct ReserveMark {
    is_from_node: Arc<AtomicBool>,
}

impl ReserveMark {
    /// Lets the connection stay, because a node has used it.
    pub(super) fn keep(&self) {
        self.is_from_node.store(true, Ordering::Relaxed);
    }
}

/// The time limit of a connection in the reserve.
#[derive(Debug)]
pub(super) struct ReserveTerm {
    pub(super) mark: ReserveMark,
    /// `None` once the connection may stay.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl ReserveTerm {
    /// Returns the term of a new connection, or `None` if there is room for clients.
    pub(super) fn begin() -> Option<Self> {
        let term = || Self { mark: ReserveMark::default(), deadline: Some(Box::pin(tokio::time::sleep(LIFETIME))) };
        (!DescriptorUse::Client.has_room()).then(term)
    }

    /// Returns whether the connection must end. Otherwise the task is woken at the deadline.
    pub(super) fn has_expired(&mut self, context: &mut Context<'_>) -> bool {
        if self.deadline.as_mut().is_none_or(|deadline| deadline.as_mut().poll(context).is_pending()) {
            return false;
        }
        if self.mark.is_from_node.load(Ordering::Relaxed) || DescriptorUse::Client.has_room() {
            self.deadline = None;
        }
        self.deadline.is_some()
    }
}
