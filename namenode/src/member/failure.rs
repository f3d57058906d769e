//! Detects failed threads, and announces to the other members why this one stops.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::error;

/// A fatal failure of a running namenode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{part}: {reason}")]
pub struct NamenodeFailure {
    /// The thread or service that failed.
    pub part: &'static str,
    pub reason: String,
}

/// How long a stopping process waits for its reason to reach the other members.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which an aborting thread checks whether the announcement is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Records the first fatal failure, and the reason for stopping.
#[derive(Debug, Clone)]
pub(crate) struct FailureReporter {
    first: watch::Sender<Option<NamenodeFailure>>,
    /// The reason for stopping that is sent to the other members.
    stop_reason: watch::Sender<Option<String>>,
    /// Connections to other members, which carry the reason.
    announcers: TaskTracker,
}

impl FailureReporter {
    pub(crate) fn new() -> Self {
        let announcers = TaskTracker::new();
        announcers.close();
        Self { first: watch::Sender::new(None), stop_reason: watch::Sender::new(None), announcers }
    }

    pub(crate) fn report(&self, part: &'static str, reason: impl std::fmt::Display) {
        let reason = reason.to_string();
        error!(part, reason, "the namenode has to stop");
        self.announce(&reason);
        self.first.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert(NamenodeFailure { part, reason });
            is_first
        });
    }

    /// Resolves with the first failure.
    pub(crate) async fn first(self) -> NamenodeFailure {
        let mut failures = self.first.subscribe();
        loop {
            if let Some(failure) = failures.borrow_and_update().clone() {
                return failure;
            }
            failures.changed().await.expect("the sender is a field of `self`");
        }
    }

    /// Sends the reason for stopping to the other members. Later calls have no effect.
    pub(crate) fn announce(&self, reason: &str) {
        self.stop_reason.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert_with(|| reason.to_owned());
            is_first
        });
    }

    /// Resolves when the connected members have received the reason, or after [`ANNOUNCE_TIMEOUT`].
    pub(crate) async fn announced(&self) {
        // A timeout is harmless, because the next process announces a lasting failure again.
        let _ = tokio::time::timeout(ANNOUNCE_TIMEOUT, self.announcers.wait()).await;
    }

    /// Returns a token for a connection to another member. [`Self::announced`] waits until all tokens are dropped.
    pub(crate) fn announcer(&self) -> TaskTrackerToken {
        self.announcers.token()
    }

    /// Resolves with the reason when this member stops.
    pub(crate) async fn stop_reason(&self) -> String {
        let mut reasons = self.stop_reason.subscribe();
        let reason = reasons.wait_for(Option::is_some).await.expect("the sender is a field of `self`");
        reason.clone().expect("the stop reason is set")
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop_reason.borrow().is_some()
    }

    /// Aborts the process because stable storage failed. A failed write or sync is never retried: the kernel may have
    /// dropped the dirty pages, and a second sync would falsely report success.
    pub(crate) fn abort(&self, part: &'static str, reason: impl std::fmt::Display) -> ! {
        error!(part, %reason, "stable storage failed; exiting so that no unsafe write is acknowledged");
        self.announce(&format!("{part}: {reason}"));
        // The thread that failed waits here, and writes nothing more.
        let started = Instant::now();
        while !self.announcers.is_empty() && started.elapsed() < ANNOUNCE_TIMEOUT {
            std::thread::sleep(POLL_INTERVAL);
        }
        std::process::abort()
    }

    /// Starts a thread whose panic is a failure of the whole service.
    pub(crate) fn thread(
        &self,
        name: &'static str,
        body: impl FnOnce() -> Result<(), String> + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        self.spawn(name, body, move |failures, reason| failures.report(name, reason))
    }

    /// Starts a thread that writes to stable storage. A panic ends the process, because the libraries panic when a sync fails.
    pub(crate) fn storage_thread(
        &self,
        name: &'static str,
        body: impl FnOnce() -> Result<(), String> + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        self.spawn(name, body, move |failures, reason| failures.abort(name, reason))
    }

    fn spawn(
        &self,
        name: &'static str,
        body: impl FnOnce() -> Result<(), String> + Send + 'static,
        on_panic: impl FnOnce(&Self, String) + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        let failures = self.clone();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || match catch_unwind(AssertUnwindSafe(body)) {
            Ok(Ok(())) => {}
            Ok(Err(reason)) => failures.report(name, reason),
            Err(panic) => on_panic(&failures, panic_text(&*panic)),
        })
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "it panicked".to_owned())
}
