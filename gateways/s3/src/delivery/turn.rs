//! One turn of a gateway at one subscription, from its claim to the release.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::objects::notification::DeliveryPosition;
use client::objects::{DeliveryProgress, NotificationPage, SubscriptionStatus};
use client::{Client, Error, FeedCursor};
use event_targets::MAX_BATCH;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::pace::DeliveryPace;
use super::request::{DeliveryRequest, RequestOutcome};
use super::targets::{OpenTarget, TargetCache};
use super::window::{DeliveryWindow, PendingRecord};
use crate::protocol::event_record::RecordSource;

/// The time after which a turn begins to end. The next one uses the current settings of the target.
const TURN_TIME: Duration = Duration::from_secs(15);
/// The interval at which progress is stored, which renews the claim.
const RECORD_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the claim is renewed without progress.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
/// The age of a renewal up to which requests begin. The claim lasts 30 seconds.
const MAX_CLAIM_AGE: Duration = Duration::from_secs(8);
/// The bounds of the number of records that are read ahead. A crash can repeat all of them.
const MIN_WINDOW: usize = 128;
const MAX_WINDOW: usize = 8192;

/// The state that all turns of a gateway share.
pub(super) struct DeliveryContext {
    pub(super) client: Client,
    pub(super) targets: TargetCache,
    pub(super) region: String,
    pub(super) stop: CancellationToken,
    /// Whether subscriptions are waiting for a turn. A turn then does not wait for new events.
    pub(super) is_contended: AtomicBool,
}

/// Serves a subscription. Returns `false` if the target or the cluster has failed.
pub(super) async fn run(context: Arc<DeliveryContext>, subscription: SubscriptionStatus) -> bool {
    let began = Instant::now();
    let turn = DeliveryTurn {
        pace: DeliveryPace::new(subscription.state, subscription.is_failing),
        context,
        subscription,
        target: None,
        window: DeliveryWindow::default(),
        tasks: JoinSet::new(),
        requests: 0,
        reader: ReaderState::Idle,
        read_up_to: None,
        failure: None,
        began,
        renewed: began,
        recorded: DeliveryPosition::default(),
    };
    turn.run().await.inspect_err(|error| debug!(%error, "cannot serve a subscription")).unwrap_or(false)
}

enum TaskResult {
    Page(Result<NotificationPage, Error>),
    /// The outcome of a request, with the numbers of its records in the window.
    Request(Vec<usize>, RequestOutcome),
}

#[derive(PartialEq, Eq)]
enum ReaderState {
    Idle,
    Reading,
    /// The turn has read its last page.
    Finished,
}

/// The failure that concerns the earliest record.
struct DeliveryFailure {
    /// The numbers of the records of the request. There are none if no request could be made.
    numbers: Vec<usize>,
    message: String,
}

struct DeliveryTurn {
    context: Arc<DeliveryContext>,
    subscription: SubscriptionStatus,
    /// Opened for the first notification, because many changes have none.
    target: Option<OpenTarget>,
    pace: DeliveryPace,
    window: DeliveryWindow,
    tasks: JoinSet<TaskResult>,
    /// The number of these tasks that are requests to the target.
    requests: usize,
    reader: ReaderState,
    read_up_to: Option<(FeedCursor, DeliveryPosition)>,
    failure: Option<DeliveryFailure>,
    began: Instant,
    /// The time at which the last renewal of the claim was requested.
    renewed: Instant,
    /// The position that it has stored.
    recorded: DeliveryPosition,
}

impl DeliveryTurn {
    async fn run(mut self) -> Result<bool, Error> {
        self.context.client.objects().claim_records(self.subscription.id).await?;
        loop {
            self.close_if_over();
            self.open_target().await?;
            self.renew_if_due().await?;
            self.start_requests();
            let is_exhausted = self.reader == ReaderState::Finished && self.window.first().is_none();
            if self.requests == 0 && (self.window.is_closed() || is_exhausted) {
                return self.finish().await;
            }
            self.start_read();
            if let Ok(Some(result)) = timeout(RECORD_INTERVAL, self.tasks.join_next()).await {
                match result.expect("the tasks of a turn do not panic") {
                    TaskResult::Page(page) => self.add_page(page?),
                    TaskResult::Request(numbers, outcome) => self.note_outcome(numbers, outcome),
                }
            }
        }
    }

    fn close_if_over(&mut self) {
        // Many records of one key may lie before the last one that was sent.
        if self.context.stop.is_cancelled() || self.began.elapsed() >= 2 * TURN_TIME {
            self.window.close_at(0);
        } else if self.began.elapsed() >= TURN_TIME {
            self.window.close();
        }
    }

    async fn open_target(&mut self) -> Result<(), Error> {
        if self.target.is_none() && self.window.first().is_some() && !self.window.is_closed() {
            match self.context.targets.open(&self.subscription.target).await? {
                Ok(target) => self.target = Some(target),
                Err(error) => self.fail(Vec::new(), error.to_string()),
            }
        }
        Ok(())
    }

    fn start_requests(&mut self) {
        let Some(OpenTarget { sender, refused_to }) = &self.target else { return };
        let parallel = if self.pace.is_probing { 1 } else { sender.parallel() };
        while self.requests < parallel && self.renewed.elapsed() <= MAX_CLAIM_AGE {
            let (numbers, batch) = self.window.take_batch(self.pace.batch(sender.batch_size()));
            if batch.is_empty() {
                return;
            }
            let refused_to = refused_to.filter(|_| self.pace.may_set_aside(self.requests));
            let request = DeliveryRequest {
                client: self.context.client.clone(),
                target: OpenTarget { sender: Arc::clone(sender), refused_to },
                names: [self.subscription.target.clone(), self.subscription.bucket.clone()],
                batch,
            };
            self.tasks.spawn(async move { TaskResult::Request(numbers, request.send().await) });
            self.requests += 1;
        }
    }

    fn start_read(&mut self) {
        let in_flight = self
            .target
            .as_ref()
            .map_or(1, |target| target.sender.parallel() * self.pace.batch(target.sender.batch_size()));
        let wanted = if self.pace.is_probing { 1 } else { (2 * in_flight).clamp(MIN_WINDOW, MAX_WINDOW) };
        if self.reader != ReaderState::Idle || self.window.is_closed() || self.window.len() >= wanted {
            return;
        }
        self.reader = ReaderState::Reading;
        let (objects, id, after) = (self.context.client.objects(), self.subscription.id, self.read_up_to.clone());
        let limit = wanted.min(MAX_BATCH.into()) as u32;
        self.tasks.spawn(async move {
            let (pause, start) = (sleep(RECORD_INTERVAL), after.as_ref().map(|(_, start)| start.clone()));
            let page = objects.read_records(id, after, limit, RECORD_INTERVAL).await;
            // The namenode does not wait if the feed goes on after the end of a deleted bucket.
            if page.as_ref().is_ok_and(|page| Some(&page.end) == start.as_ref()) {
                pause.await;
            }
            TaskResult::Page(page)
        });
    }

    fn add_page(&mut self, page: NotificationPage) {
        let source =
            RecordSource { region: &self.context.region, bucket: &self.subscription.bucket, owner: page.owner };
        for notification in page.notifications {
            let (record, sequencer, is_tree) =
                (source.record(&notification), notification.sequencer, notification.is_tree);
            self.window.push(PendingRecord { record, position: notification.position, sequencer, is_tree });
        }
        self.read_up_to = Some((page.cursor, page.end));
        let gives_way = page.is_last && self.context.is_contended.load(Ordering::Relaxed);
        self.reader = if gives_way { ReaderState::Finished } else { ReaderState::Idle };
    }

    fn note_outcome(&mut self, numbers: Vec<usize>, outcome: RequestOutcome) {
        self.requests -= 1;
        let sender = &self.target.as_ref().expect("a request has a target").sender;
        match outcome {
            RequestOutcome::Acknowledged(took) => {
                self.pace.note_success(numbers.len(), took, (sender.batch_size(), sender.timeout()));
                self.window.acknowledge(&numbers);
            }
            RequestOutcome::SetAside => {
                self.pace.note_set_aside();
                self.window.acknowledge(&numbers);
            }
            // The target is working, so smaller batches follow at once, and find the record.
            RequestOutcome::Refused => {
                self.pace.note_failure(numbers.len());
                self.window.put_back(&numbers);
            }
            RequestOutcome::Failed(message) => {
                self.pace.note_failure(numbers.len());
                self.window.put_back(&numbers);
                self.fail(numbers, message);
            }
        }
    }

    fn fail(&mut self, numbers: Vec<usize>, message: String) {
        let SubscriptionStatus { bucket, target: target_name, .. } = &self.subscription;
        warn!(bucket, target_name, error = message, "cannot send a notification");
        self.window.close_at(numbers.first().copied().unwrap_or(0));
        if self.failure.as_ref().is_none_or(|earlier| numbers < earlier.numbers) {
            self.failure = Some(DeliveryFailure { numbers, message });
        }
    }

    async fn finish(mut self) -> Result<bool, Error> {
        let Some(DeliveryFailure { numbers, message }) = self.failure.take() else {
            return self.record(DeliveryProgress::Stopped).await.map(|()| true);
        };
        self.pace.state.has_failed_alone = matches!(numbers[..], [only] if self.window.begins_with(only));
        self.record(DeliveryProgress::Failed(message)).await.map(|()| false)
    }

    /// Returns the position of the first record that is not acknowledged.
    fn position(&self) -> DeliveryPosition {
        let end = self.read_up_to.as_ref().map(|(_, end)| end);
        self.window.first().map(|first| &first.position).or(end).cloned().unwrap_or_default()
    }

    async fn renew_if_due(&mut self) -> Result<(), Error> {
        let age = self.renewed.elapsed();
        let is_waiting = self.window.first().is_some() && age >= RENEWAL_INTERVAL;
        if is_waiting || age >= RECORD_INTERVAL && self.position() != self.recorded {
            self.record(DeliveryProgress::Continuing).await?;
        }
        Ok(())
    }

    async fn record(&mut self, progress: DeliveryProgress) -> Result<(), Error> {
        self.renewed = Instant::now();
        self.recorded = self.position();
        let objects = self.context.client.objects();
        objects.record_position(self.subscription.id, (self.recorded.clone(), self.pace.state), progress).await
    }
}
