//! Delivers event notifications. Every gateway polls for subscriptions with a backlog, and serves each for one turn.
//!
//! 1. A gateway sends only under a claim that it has just renewed, and one batch at a time.
//! 2. The stored cursor passes only what the target has acknowledged, so a crash repeats notifications and loses none.
//! 3. A turn ends at its first failure. A subscription without a turn costs the gateway nothing.

mod turn;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use access_keys::SealingKey;
use client::objects::{Objects, SubscriptionStatus};
use futures::FutureExt as _;
use tokio::sync::Notify;
use tokio::task::{self, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;
use types::SubscriptionId;

use self::turn::DeliveryContext;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval while no bucket has rules.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The limits on concurrent turns. The second keeps a target that hangs from delaying the others.
const MAX_TURNS: usize = 64;
const MAX_TURNS_OF_TARGET: usize = 8;
/// The time in which turns can store their cursors when the gateway stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct NotificationDispatcher {
    context: Arc<DeliveryContext>,
    waker: Arc<Notify>,
    /// Each task returns whether it has completed its turn.
    turns: JoinSet<bool>,
    served: HashMap<task::Id, SubscriptionStatus>,
    /// The position in the queue of each subscription that the last poll has left without a turn.
    waiting: HashMap<SubscriptionId, usize>,
}

impl NotificationDispatcher {
    pub(crate) fn new(objects: Objects, sealing_key: SealingKey, region: String, stop: CancellationToken) -> Self {
        let context =
            Arc::new(DeliveryContext { objects, sealing_key, region, stop, is_contended: AtomicBool::new(false) });
        Self { context, waker: Arc::default(), turns: JoinSet::new(), served: HashMap::new(), waiting: HashMap::new() }
    }

    /// Returns a signal that triggers a poll.
    pub(crate) fn waker(&self) -> Arc<Notify> {
        Arc::clone(&self.waker)
    }

    /// Runs until the gateway stops.
    pub(crate) async fn run(mut self) {
        let stop = self.context.stop.clone();
        while stop.run_until_cancelled(self.step()).await.is_some() {}
        timeout(STOP_TIMEOUT, async { while self.turns.join_next().await.is_some() {} }).await.ok();
    }

    async fn step(&mut self) {
        while let Some(Some(())) = self.wait_for_completed_turn().now_or_never() {}
        let mut interval = POLL_INTERVAL;
        match self.context.objects.due_subscriptions().await {
            Ok(Some(due)) => self.start_turns(due),
            Ok(None) => interval = IDLE_POLL_INTERVAL,
            Err(error) => debug!(%error, "cannot list the subscriptions"),
        }
        let waker = self.waker();
        tokio::select! {
            () = sleep(interval) => {}
            () = waker.notified() => {}
            Some(()) = self.wait_for_completed_turn() => {}
        }
    }

    fn start_turns(&mut self, mut due: Vec<SubscriptionStatus>) {
        due.retain(|subscription| self.served.values().all(|other| other.id != subscription.id));
        due.sort_by_key(|subscription| self.waiting.get(&subscription.id).copied().unwrap_or(usize::MAX));
        self.waiting.clear();
        for subscription in due {
            let turns_of_target = self.served.values().filter(|other| other.target == subscription.target).count();
            if self.served.len() < MAX_TURNS && turns_of_target < MAX_TURNS_OF_TARGET {
                let task = self.turns.spawn(turn::run(Arc::clone(&self.context), subscription.clone()));
                self.served.insert(task.id(), subscription);
            } else {
                self.waiting.insert(subscription.id, self.waiting.len());
            }
        }
        self.context.is_contended.store(!self.waiting.is_empty(), Ordering::Relaxed);
    }

    /// Returns `None` when no turn is left. A failed turn does not count, so that it cannot be repeated in a busy loop.
    async fn wait_for_completed_turn(&mut self) -> Option<()> {
        loop {
            let (task, is_complete) = self.turns.join_next_with_id().await?.unwrap_or_else(|panic| (panic.id(), false));
            self.served.remove(&task);
            if is_complete {
                return Some(());
            }
        }
    }
}
