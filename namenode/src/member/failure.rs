//! How a failed thread is noticed, and how the other members learn why this one stops.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::error;

/// Why a running namenode had to stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{part}: {reason}")]
pub struct Failure {
    /// The thread or service that failed.
    pub part: &'static str,
    pub reason: String,
}

/// How long a process that has to end waits until the other members have its reason.
const ANNOUNCEMENT: Duration = Duration::from_secs(1);
/// Between two looks at them.
const LOOK: Duration = Duration::from_millis(5);

/// Where the first failure is noted.
#[derive(Debug, Clone)]
pub(crate) struct Failures {
    first: watch::Sender<Option<Failure>>,
    /// Why this member stops, for the others.
    stop_reason: watch::Sender<Option<String>>,
    /// Connections to other members, which carry the reason.
    announcers: TaskTracker,
}

impl Failures {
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
            let unset = first.is_none();
            first.get_or_insert(Failure { part, reason });
            unset
        });
    }

    /// Resolves with the first failure.
    pub(crate) async fn first(self) -> Failure {
        let mut failures = self.first.subscribe();
        loop {
            if let Some(failure) = failures.borrow_and_update().clone() {
                return failure;
            }
            failures.changed().await.expect("the sender is a field of `self`");
        }
    }

    /// Has the other members learn why this one stops. The first reason counts.
    pub(crate) fn announce(&self, reason: &str) {
        self.stop_reason.send_if_modified(|first| {
            let unset = first.is_none();
            first.get_or_insert_with(|| reason.to_owned());
            unset
        });
    }

    /// Resolves when the connected members have the reason, or are too slow.
    pub(crate) async fn announced(&self) {
        // It is said anew by the next process.
        let _ = tokio::time::timeout(ANNOUNCEMENT, self.announcers.wait()).await;
    }

    /// Of a connection to another member: as long as it lives, [`Self::announced`] waits for it.
    pub(crate) fn announcer(&self) -> TaskTrackerToken {
        self.announcers.token()
    }

    /// Resolves with the reason when this member stops.
    pub(crate) async fn stop_reason(&self) -> String {
        let mut reasons = self.stop_reason.subscribe();
        let reason = reasons.wait_for(Option::is_some).await.expect("the sender is a field of `self`");
        reason.clone().expect("just checked")
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop_reason.borrow().is_some()
    }

    /// Ends the process because stable storage failed. A failed write or sync is never tried again: the kernel may have
    /// dropped the pages, and a second sync would report success over them.
    pub(crate) fn abort(&self, part: &'static str, reason: impl std::fmt::Display) -> ! {
        error!(part, %reason, "stable storage failed; exiting so that no unsafe write is acknowledged");
        self.announce(&format!("{part}: {reason}"));
        // The thread that failed waits here, and writes nothing more.
        let begun = Instant::now();
        while !self.announcers.is_empty() && begun.elapsed() < ANNOUNCEMENT {
            std::thread::sleep(LOOK);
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
        panicked: impl FnOnce(&Self, String) + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        let failures = self.clone();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || match catch_unwind(AssertUnwindSafe(body)) {
            Ok(Ok(())) => {}
            Ok(Err(reason)) => failures.report(name, reason),
            Err(panic) => panicked(&failures, panic_text(&*panic)),
        })
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "it panicked".to_owned())
}
