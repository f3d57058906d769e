//! One turn of a gateway at one subscription, from its claim to the release.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use access_keys::SealingKey;
use client::Error;
use client::objects::{DeliveryProgress, Notification, NotificationPage, Objects, SubscriptionStatus};
use event_targets::{MAX_BATCH, TargetError, TargetSender, TargetSettings};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use crate::protocol::event_record::RecordSource;

/// The longest turn. The next one uses the current settings of the target.
const TURN_TIME: Duration = Duration::from_secs(15);
/// The interval at which the cursor is stored and the claim is renewed.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);
/// The age of a renewal up to which the claim outlasts a send.
const MAX_CLAIM_AGE: Duration = Duration::from_secs(8);

/// The state that all turns of a gateway share.
pub(super) struct DeliveryContext {
    pub(super) objects: Objects,
    pub(super) sealing_key: SealingKey,
    pub(super) region: String,
    pub(super) stop: CancellationToken,
    /// Whether subscriptions are waiting for a turn. A turn then does not wait for new events.
    pub(super) is_contended: AtomicBool,
}

/// Serves a subscription. Returns `false` if the target or the cluster has failed.
pub(super) async fn run(context: Arc<DeliveryContext>, subscription: SubscriptionStatus) -> bool {
    let began = Instant::now();
    let turn = DeliveryTurn { context, subscription, sender: None, began, renewed: began, recorded: 0 };
    turn.run().await.inspect_err(|error| debug!(%error, "cannot serve a subscription")).unwrap_or(false)
}

struct DeliveryTurn {
    context: Arc<DeliveryContext>,
    subscription: SubscriptionStatus,
    /// Created for the first notification, because many changes have none.
    sender: Option<TargetSender>,
    began: Instant,
    /// The time at which the last renewal of the claim was requested.
    renewed: Instant,
    /// The cursor that it has stored.
    recorded: u64,
}

impl DeliveryTurn {
    async fn run(mut self) -> Result<bool, Error> {
        let id = self.subscription.id;
        self.context.objects.claim_subscription(id).await?;
        let mut cursor = None;
        // After a failure, batches grow from one notification. That isolates one which the target always refuses.
        let mut limit = if self.subscription.is_failing { 1 } else { MAX_BATCH };
        loop {
            let page = self.context.objects.read_notifications(id, cursor, limit.into(), RECORD_INTERVAL).await?;
            if let Some((next, progress)) = self.send_page(&page).await? {
                let is_complete = progress == DeliveryProgress::Stopped;
                return self.record(next, progress).await.map(|()| is_complete);
            }
            let next = page.cursor.next;
            if self.is_over() || page.is_last && self.context.is_contended.load(Ordering::Relaxed) {
                return self.record(next, DeliveryProgress::Stopped).await.map(|()| true);
            }
            if next != self.recorded {
                self.renew_if_due(next).await?;
            }
            cursor = Some(page.cursor);
            limit = MAX_BATCH.min(2 * limit);
        }
    }

    /// Sends a page. If the turn ends within it, returns the first undelivered event and the reason.
    async fn send_page(&mut self, page: &NotificationPage) -> Result<Option<(u64, DeliveryProgress)>, Error> {
        let mut remaining = &page.notifications[..];
        let mut previous = None;
        while let Some(&Notification { sequence, .. }) = remaining.first() {
            // The cursor cannot stand between the two notifications of a rename.
            if previous.is_some_and(|previous| previous < sequence) && self.is_over() {
                return Ok(Some((sequence, DeliveryProgress::Stopped)));
            }
            let mut sender = match self.take_sender().await? {
                Ok(sender) => sender,
                Err(error) => return Ok(Some((sequence, self.failure(&error)))),
            };
            self.renew_if_due(sequence).await?;
            if self.renewed.elapsed() > MAX_CLAIM_AGE {
                return Ok(Some((sequence, DeliveryProgress::Stopped)));
            }
            let (batch, rest) = remaining.split_at(remaining.len().min(sender.batch_size()));
            let source =
                RecordSource { region: &self.context.region, bucket: &self.subscription.bucket, owner: page.owner };
            let records: Vec<_> = batch.iter().map(|notification| source.record(notification)).collect();
            if let Err(error) = sender.send(&records).await {
                return Ok(Some((sequence, self.failure(&error))));
            }
            self.sender = Some(sender);
            previous = batch.last().map(|last| last.sequence);
            remaining = rest;
        }
        Ok(None)
    }

    async fn take_sender(&mut self) -> Result<Result<TargetSender, TargetError>, Error> {
        if let Some(sender) = self.sender.take() {
            return Ok(Ok(sender));
        }
        let target = self.context.objects.target(&self.subscription.target).await?;
        let settings = TargetSettings::open(&self.context.sealing_key, &target.name, &target.sealed);
        Ok(tokio::task::spawn_blocking(|| settings?.sender()).await.expect("creating a sender does not panic"))
    }

    fn is_over(&self) -> bool {
        self.began.elapsed() >= TURN_TIME || self.context.stop.is_cancelled()
    }

    fn failure(&self, error: &TargetError) -> DeliveryProgress {
        let SubscriptionStatus { bucket, target: target_name, .. } = &self.subscription;
        warn!(bucket, target_name, %error, "cannot send a notification");
        DeliveryProgress::Failed(error.to_string())
    }

    async fn renew_if_due(&mut self, next: u64) -> Result<(), Error> {
        if self.renewed.elapsed() < RECORD_INTERVAL {
            return Ok(());
        }
        self.record(next, DeliveryProgress::Continuing).await
    }

    async fn record(&mut self, next: u64, progress: DeliveryProgress) -> Result<(), Error> {
        self.renewed = Instant::now();
        self.recorded = next;
        self.context.objects.record_delivery(self.subscription.id, next, progress).await
    }
}
