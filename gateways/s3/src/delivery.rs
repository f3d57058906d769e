//! Delivers event notifications. Every gateway polls for subscriptions with a backlog, and serves each for one turn.
//!
//! 1. A gateway sends only under a claim that it has just renewed, and the records of one key in their order.
//! 2. The stored cursor passes only what the target has acknowledged, so a crash repeats notifications and loses none.
//! 3. A turn ends at its first failure. A subscription without a turn costs the gateway nothing.

mod pace;
mod request;
mod scheduler;
mod targets;
mod turn;
mod window;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use access_keys::SealingKey;
use client::Client;
use client::objects::SubscriptionStatus;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use self::scheduler::{DueTurn, TurnScheduler};
use self::targets::TargetCache;
use self::turn::DeliveryContext;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The interval while no bucket has rules.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The time in which turns can store their cursors when the gateway stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct NotificationDispatcher {
    context: Arc<DeliveryContext>,
    waker: Arc<Notify>,
    turns: TurnScheduler,
}

impl NotificationDispatcher {
    pub(crate) fn new(client: Client, sealing_key: SealingKey, region: String, stop: CancellationToken) -> Self {
        let targets = TargetCache::new(client.objects(), sealing_key);
        let context = Arc::new(DeliveryContext { client, targets, region, stop, is_contended: AtomicBool::new(false) });
        Self { context, waker: Arc::default(), turns: TurnScheduler::default() }
    }

    /// Returns a signal that triggers a poll.
    pub(crate) fn waker(&self) -> Arc<Notify> {
        Arc::clone(&self.waker)
    }

    /// Runs until the gateway stops.
    pub(crate) async fn run(mut self) {
        let stop = self.context.stop.clone();
        while stop.run_until_cancelled(self.step()).await.is_some() {}
        timeout(STOP_TIMEOUT, async { while self.turns.wait_for_completion().await.is_some() {} }).await.ok();
    }

    async fn step(&mut self) {
        // Before the poll, so that its result includes the last cursor of each ended turn.
        self.turns.remove_ended();
        self.context.targets.close_idle();
        let mut interval = POLL_INTERVAL;
        match self.context.client.objects().due_subscriptions().await {
            Ok(Some(due)) => self.start_turns(due),
            Ok(None) => interval = IDLE_POLL_INTERVAL,
            Err(error) => debug!(%error, "cannot list the subscriptions"),
        }
        let waker = self.waker();
        tokio::select! {
            () = sleep(interval) => {}
            () = waker.notified() => {}
            Some(()) = self.turns.wait_for_completion() => {}
        }
    }

    fn start_turns(&mut self, due: Vec<SubscriptionStatus>) {
        self.turns.start(due.into_iter().map(|subscription| DueTurn {
            id: subscription.id,
            target: subscription.target.clone(),
            run: || turn::run(Arc::clone(&self.context), subscription),
        }));
        self.context.is_contended.store(self.turns.is_contended(), Ordering::Relaxed);
    }
}
