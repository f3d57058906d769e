//! Retries and timeouts of uploads.
//!
//! Written data is kept until the cluster has stored it or refuses it permanently, through an outage of any length. After a timeout,
//! callers that wait for it get an error, and the upload is still retried.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::Client;
use futures::future::BoxFuture;
use nonpoison::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, SemaphorePermit};
use tracing::{debug, warn};
use types::{Code, InodeId, SessionId};

use crate::error::{Cause, Error};
use crate::outage::Outage;

/// An `op_timeout` that no outage reaches: a commit that was sent gets its one reply, however late.
pub const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);
const MAX_CONCURRENT_UPLOADS: usize = 8;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The file whose data is being uploaded.
pub(crate) trait UploadSource: Sync {
    fn inode(&self) -> InodeId;

    fn replication(&self) -> u8;

    /// Fails the callers that wait for the file, until some of its data is stored.
    fn stall(&self, cause: Cause);
}

/// Runs the uploads of all files.
#[derive(Debug)]
pub(crate) struct Uploader {
    /// Its operations time out after [`FOREVER`].
    client: Client,
    /// The same client, bound to the session under which locks are held.
    session_client: Mutex<Option<(SessionId, Client)>>,
    outage: Arc<Outage>,
    /// The time that callers wait while no file makes progress.
    pub(crate) timeout: Duration,
    /// When the cluster last stored or refused a batch.
    last_progress: Mutex<Instant>,
    slots: Semaphore,
}

impl Uploader {
    pub(crate) fn new(client: &Client, outage: Arc<Outage>, timeout: Duration) -> Self {
        Self {
            client: client.with_op_timeout(FOREVER),
            session_client: Mutex::default(),
            outage,
            timeout,
            last_progress: Mutex::new(Instant::now()),
            slots: Semaphore::new(MAX_CONCURRENT_UPLOADS),
        }
    }

    /// Waits until another batch may be uploaded.
    pub(crate) async fn slot(&self) -> SemaphorePermit<'_> {
        self.slots.acquire().await.expect("the semaphore is never closed")
    }

    /// Returns the client that stores data. With a session, its requests fail once that session has expired.
    pub(crate) fn client(&self, session: Option<SessionId>) -> Client {
        let Some(session) = session else { return self.client.clone() };
        let mut cached = self.session_client.lock();
        match &*cached {
            Some((of, client)) if *of == session => client.clone(),
            // Cached, because a client returns its preallocated blocks when it is dropped.
            _ => cached.insert((session, self.client.under_session(session))).1.clone(),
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
        let (mut future, start) = (pin!(future), Instant::now());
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

    /// Repeats an attempt to store data until it succeeds or fails permanently.
    pub(crate) async fn retry<'a, T>(
        &self,
        file: &impl UploadSource,
        session: Option<SessionId>,
        attempt: impl Fn() -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut attempts = pin!(async {
            loop {
                match attempt().await {
                    Err(error) if self.is_transient(file, &error, session).await => {
                        debug!(inode = %file.inode(), %error, "written data is not stored yet");
                        // Safe mode may last for hours. Callers do not wait for its end.
                        if error.is_safe_mode() {
                            file.stall(error.cause());
                        }
                        tokio::time::sleep(RETRY_INTERVAL).await;
                    }
                    result => return result,
                }
            }
        });
        loop {
            if let Ok(result) = self.while_progressing(&mut attempts).await {
                return result;
            }
            warn!(inode = %file.inode(), "written data cannot be stored now and is kept in memory");
            // Repeated, because storing another batch of the file ends the stall.
            file.stall(Cause::Stalled);
            self.outage.suspect();
        }
    }

    /// Returns whether a later attempt may succeed.
    async fn is_transient(&self, file: &impl UploadSource, error: &Error, session: Option<SessionId>) -> bool {
        let Error::Cluster(error) = error else { return false };
        match error.code() {
            _ if error.is_safe_mode() => true,
            // Blocks that a session held expire with it and are uploaded again, unless the session had the lock of the writer.
            Code::SessionExpired => match session {
                Some(session) => self.client.confirm_session(session).await.is_ok(),
                None => true,
            },
            Code::Unknown | Code::TimedOut | Code::Busy | Code::NoSuchBlock => true,
            Code::NoDatanodes => !self.is_full(file.replication()).await,
            _ => false,
        }
    }

    /// Returns whether only space is missing for a block with this replication.
    async fn is_full(&self, replication: u8) -> bool {
        let writable = self.client.admin().writable(Some(replication)).await;
        writable.is_ok_and(|writable| writable.refusal.is_some_and(|refusal| refusal.is_full))
    }
}
