//! Retries and timeouts of uploads.
//!
//! Written data is kept until the cluster has stored it or refuses it for a final reason, however long that takes. After a timeout,
//! or at once if the cluster blocks it, callers that wait for it get an error, and the upload is still retried.

use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use client::Client;
use futures::future::BoxFuture;
use nonpoison::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};
use tracing::{debug, warn};
use types::{Code, ErrorClass, InodeId, SessionId, Timestamp};

use crate::error::{Cause, Error};
use crate::outage::Outage;
use crate::registry::WriterRegistry;
use crate::renewal::SessionRenewal;
use crate::verdict::RetryVerdict;

/// An effectively infinite `op_timeout`, so that the outcome of a commit is always learned, even after a long outage.
pub const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);
const MAX_CONCURRENT_UPLOADS: usize = 8;
/// The maximum number of blocks that wait for earlier batches to commit. It leaves those batches enough of a session's
/// 1,024 blocks.
const MAX_EARLY_BLOCKS: usize = 128;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The limit up to which the retry interval doubles while data is blocked, because each attempt uploads it again.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The errors after which an attempt is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// Retries until a final error, for data that only this engine has. Any other refusal blocks the file.
    UntilFinal,
    /// Retries only transient errors, for a caller that can handle a refusal.
    WhileTransient,
}

/// The file whose data is being uploaded.
pub(crate) trait UploadSource: Sync {
    fn inode(&self) -> InodeId;

    fn replication(&self) -> u8;

    fn last_commit(&self) -> Timestamp;

    /// Fails the callers that wait for the file, until some of its data is stored.
    fn stall(&self);

    /// Fails waiting callers and new writes with the refusal `class`, or unblocks the file with `None`.
    fn set_blocked(&self, class: Option<ErrorClass>);

    /// Makes later attempts use the rights of another user who has written to the file. Returns whether there is one.
    fn switch_writer(&self) -> bool;
}

/// Runs the uploads of all files.
#[derive(Debug)]
pub(crate) struct Uploader {
    /// A client whose operations time out after [`FOREVER`].
    client: Client,
    /// The same client, bound to the session under which locks are held.
    session_client: Mutex<Option<(SessionId, Client)>>,
    pub(crate) renewal: OnceLock<Arc<dyn SessionRenewal>>,
    pub(crate) registry: OnceLock<Arc<dyn WriterRegistry>>,
    outage: Arc<Outage>,
    /// The time that callers wait while no file makes progress.
    pub(crate) timeout: Duration,
    /// The time at which the cluster last stored or refused a batch.
    last_progress: Mutex<Instant>,
    slots: Semaphore,
    early_blocks: Semaphore,
}

impl Uploader {
    pub(crate) fn new(client: &Client, outage: Arc<Outage>, timeout: Duration) -> Self {
        Self {
            client: client.with_op_timeout(FOREVER),
            session_client: Mutex::default(),
            renewal: OnceLock::new(),
            registry: OnceLock::new(),
            outage,
            timeout,
            last_progress: Mutex::new(Instant::now()),
            slots: Semaphore::new(MAX_CONCURRENT_UPLOADS),
            early_blocks: Semaphore::new(MAX_EARLY_BLOCKS),
        }
    }

    /// Waits until another batch may be uploaded.
    pub(crate) async fn slot(&self) -> SemaphorePermit<'_> {
        self.slots.acquire().await.expect("the semaphore is never closed")
    }

    /// Waits until `blocks` blocks may be uploaded ahead of their batch's turn to commit.
    pub(crate) async fn early_upload(&self, blocks: usize) -> SemaphorePermit<'_> {
        let blocks = u32::try_from(blocks).expect("the block count fits u32");
        self.early_blocks.acquire_many(blocks).await.expect("the semaphore is never closed")
    }

    /// Starts to probe the namenodes after a timeout.
    pub(crate) fn suspect_outage(&self) {
        self.outage.suspect();
    }

    /// Returns the client that stores data. With a session, its requests fail once that session has expired.
    pub(crate) fn client(&self, session: Option<SessionId>) -> Client {
        let Some(session) = session else { return self.client.clone() };
        let session = self.renewal.get().map_or(session, |renewal| renewal.session());
        let mut cached = self.session_client.lock();
        match &*cached {
            Some((cached_session, client)) if *cached_session == session => client.clone(),
            // Cached, because a client returns its preallocated blocks when it is dropped.
            _ => cached.insert((session, self.client.under_session(session))).1.clone(),
        }
    }

    /// Returns the client that commits data of a file. Without the session of a lock, it is bound to that of the writer's handle:
    /// a commit that overtook the handle of a new session would report the file as complete.
    pub(crate) async fn commit_client(&self, inode: InodeId, session: Option<SessionId>) -> Client {
        match (session, self.registry.get()) {
            (None, Some(registry)) => self.client(registry.session_of(inode).await),
            _ => self.client(session),
        }
    }

    fn last_progress(&self) -> MutexGuard<'_, Instant> {
        self.last_progress.lock()
    }

    /// Records that a batch was stored or refused.
    pub(crate) fn record_progress(&self) {
        *self.last_progress() = Instant::now();
    }

    /// Waits for a future as long as any file makes progress. Fails after [`Self::timeout`] without progress.
    pub(crate) async fn while_progressing<F: Future>(&self, future: F) -> Result<F::Output, Cause> {
        let mut future = pin!(future);
        let start = Instant::now();
        loop {
            let deadline = (*self.last_progress()).max(start) + self.timeout;
            if deadline <= Instant::now() {
                return Err(Cause::Stalled);
            }
            if let Ok(output) = tokio::time::timeout_at(deadline.into(), &mut future).await {
                return Ok(output);
            }
        }
    }

    /// Runs [`Self::repeat`] for accepted data, and stalls the file after each timeout.
    pub(crate) async fn retry<'a, T>(
        &self,
        file: &impl UploadSource,
        session: Option<SessionId>,
        policy: RetryPolicy,
        attempt: impl Fn() -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        self.watch(file, self.repeat(file, session, policy, attempt)).await
    }

    /// Waits for the storing of accepted data, and stalls the file after each timeout.
    pub(crate) async fn watch<F: Future>(&self, file: &impl UploadSource, storing: F) -> F::Output {
        let mut storing = pin!(storing);
        loop {
            if let Ok(result) = self.while_progressing(&mut storing).await {
                return result;
            }
            warn!(inode = %file.inode(), "written data cannot be stored now and is kept in memory");
            // Repeated, because storing another batch of the file ends the stall.
            file.stall();
            self.suspect_outage();
        }
    }

    /// Repeats an attempt until it succeeds, or fails with an error that the policy does not cover.
    pub(crate) async fn repeat<'a, T>(
        &self,
        file: &impl UploadSource,
        session: Option<SessionId>,
        policy: RetryPolicy,
        attempt: impl Fn() -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut interval = RETRY_INTERVAL;
        loop {
            let error = match attempt().await {
                Err(Error::Cluster(error)) => error,
                result => return result,
            };
            if error.code() == Code::Denied && file.switch_writer() {
                continue;
            }
            let verdict = self.verdict(file, error.class(), session).await;
            let is_blocked = verdict == RetryVerdict::Blocked;
            match (verdict, policy) {
                (RetryVerdict::Final, _) | (RetryVerdict::Blocked, RetryPolicy::WhileTransient) => {
                    return Err(error.into());
                }
                (RetryVerdict::Transient, RetryPolicy::WhileTransient) => {}
                (_, RetryPolicy::UntilFinal) => file.set_blocked(is_blocked.then(|| error.class())),
            }
            debug!(inode = %file.inode(), %error, "written data is not stored yet");
            tokio::time::sleep(interval).await;
            interval = if is_blocked { MAX_RETRY_INTERVAL.min(interval * 2) } else { RETRY_INTERVAL };
        }
    }

    /// Returns the verdict on an error, and queries the cluster where the code is ambiguous.
    async fn verdict(&self, file: &impl UploadSource, class: ErrorClass, session: Option<SessionId>) -> RetryVerdict {
        match class.code() {
            // Blocks that a session held expire with it and are uploaded again, unless the session had the lock of the writer.
            Code::SessionExpired if !self.has_lost_lock(file, session).await => RetryVerdict::Transient,
            Code::NoDatanodes if !self.is_full(file.replication()).await => RetryVerdict::Transient,
            _ => RetryVerdict::classify(class),
        }
    }

    async fn has_lost_lock(&self, file: &impl UploadSource, session: Option<SessionId>) -> bool {
        let Some(session) = session else { return false };
        let confirmed = match self.renewal.get() {
            Some(renewal) => renewal.confirm(file.last_commit()).await,
            None => self.client.confirm_session(session).await,
        };
        confirmed.is_err_and(|error| error.code() == Code::SessionExpired)
    }

    /// Returns whether a block with this replication is rejected only for lack of space.
    async fn is_full(&self, replication: u8) -> bool {
        let writable = self.client.admin().writable(Some(replication)).await;
        writable.is_ok_and(|writable| writable.refusal.is_some_and(|refusal| refusal.is_full))
    }
}
