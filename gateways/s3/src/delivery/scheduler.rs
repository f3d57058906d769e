//! Limits the concurrent turns of a gateway, and serves the waiting subscriptions in order.

use std::collections::HashMap;

use futures::FutureExt as _;
use tokio::task::{self, JoinSet};
use types::SubscriptionId;

/// The limits on concurrent turns. The second keeps a target that hangs from delaying the others.
const MAX_TURNS: usize = 64;
const MAX_TURNS_OF_TARGET: usize = 8;

/// A subscription with a backlog.
pub(super) struct DueTurn<R> {
    pub(super) id: SubscriptionId,
    pub(super) target: String,
    /// Serves it, and returns `false` after a failure.
    pub(super) run: R,
}

#[derive(Default)]
pub(super) struct TurnScheduler {
    tasks: JoinSet<bool>,
    /// The subscription and the target of each task.
    running: HashMap<task::Id, (SubscriptionId, String)>,
    /// The position in the queue of each subscription that the last poll has left without a turn.
    waiting: HashMap<SubscriptionId, usize>,
}

impl TurnScheduler {
    /// Starts as many turns as the limits allow, beginning with the subscriptions that have waited longest.
    pub(super) fn start<F>(&mut self, due: impl Iterator<Item = DueTurn<impl FnOnce() -> F>>)
    where
        F: Future<Output = bool> + Send + 'static,
    {
        let mut due: Vec<_> = due.filter(|turn| self.running.values().all(|(id, _)| *id != turn.id)).collect();
        due.sort_by_key(|turn| self.waiting.get(&turn.id).copied().unwrap_or(usize::MAX));
        self.waiting.clear();
        for DueTurn { id, target, run } in due {
            let turns_of_target = self.running.values().filter(|(_, other)| *other == target).count();
            if self.running.len() < MAX_TURNS && turns_of_target < MAX_TURNS_OF_TARGET {
                self.running.insert(self.tasks.spawn(run()).id(), (id, target));
            } else {
                self.waiting.insert(id, self.waiting.len());
            }
        }
    }

    /// Returns whether a subscription is waiting for a turn.
    pub(super) fn is_contended(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn remove_ended(&mut self) {
        while let Some(Some(())) = self.wait_for_completion().now_or_never() {}
    }

    /// Returns `None` when no turn is left. A failed turn does not count, so that it cannot be repeated in a busy loop.
    pub(super) async fn wait_for_completion(&mut self) -> Option<()> {
        loop {
            let (task, is_complete) = self.tasks.join_next_with_id().await?.unwrap_or_else(|panic| (panic.id(), false));
            self.running.remove(&task);
            if is_complete {
                return Some(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Offers `count` subscriptions of `targets` targets, whose turns have `result`. Returns those that get a turn.
    fn poll(scheduler: &mut TurnScheduler, count: u64, targets: u64, result: bool) -> Vec<u64> {
        let started = &RefCell::new(Vec::new());
        scheduler.start((0..count).map(|number| DueTurn {
            id: SubscriptionId::new(number),
            target: (number % targets).to_string(),
            run: move || {
                started.borrow_mut().push(number);
                std::future::ready(result)
            },
        }));
        started.take()
    }

    #[tokio::test]
    async fn busy_subscriptions_take_turns_within_the_limits() {
        for (targets, limit) in [(1, MAX_TURNS_OF_TARGET as u64), (100, MAX_TURNS as u64)] {
            let mut scheduler = TurnScheduler::default();
            for round in (0..3).cycle().take(7) {
                let expected = Vec::from_iter(round * limit..(round + 1) * limit);
                assert_eq!(poll(&mut scheduler, 3 * limit, targets, true), expected);
                assert!(poll(&mut scheduler, 3 * limit, targets, true).is_empty());
                assert!(scheduler.is_contended());
                while scheduler.wait_for_completion().await.is_some() {}
            }
        }
    }

    #[tokio::test]
    async fn failed_turn_is_repeated_only_by_the_next_poll() {
        let mut scheduler = TurnScheduler::default();
        assert_eq!(poll(&mut scheduler, 1, 1, false), [0]);
        assert!(poll(&mut scheduler, 1, 1, false).is_empty(), "the subscription has a turn");
        assert_eq!(scheduler.wait_for_completion().await, None);
        assert_eq!(poll(&mut scheduler, 1, 1, true), [0]);
        assert_eq!(scheduler.wait_for_completion().await, Some(()));
        assert!(!scheduler.is_contended());
    }
}
