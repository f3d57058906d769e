//! The lock of a disk, and the proof that this server still holds it.
//!
//! The cluster refuses commits from a session that has ended, but reads and buffered writes do not reach it. Their replies therefore
//! need a confirmation of the session that was requested at most [`LEASE`] ago, and a new holder of the lock waits that long before its
//! first change. No server can thus acknowledge a request after its successor has changed the disk.
//!
//! A server that was cut off until its session expired takes the lock again, if that is free and the file is unchanged.

use std::time::Duration;

use client::{Client, HandleOptions, LockFamily, LockKind, LockRequest};
use nonpoison::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use types::{Code, InodeId, Path, SessionId, Timestamp};
use write_back::{Confirmation, SessionRenewal};

use crate::error::ExportError;

const LEASE: Duration = Duration::from_millis(500);
const LOCK_OWNER: u64 = 1;

/// The lock that a disk needs.
#[derive(Debug)]
pub(crate) struct DiskLock {
    pub(crate) client: Client,
    pub(crate) path: Path,
    pub(crate) inode: InodeId,
    pub(crate) kind: LockKind,
}

impl DiskLock {
    /// Opens and locks the file, and returns the session that holds it. With `wait`, it waits for a conflicting lock to be released.
    async fn acquire(&self, wait: bool) -> Result<SessionId, ExportError> {
        let options = HandleOptions { read: true, write: self.kind == LockKind::Write, create: None };
        let (_, session) = self.client.open_handle(self.inode, options).await?;
        let locked = self.lock(&self.client.under_session(session), wait).await;
        if locked.is_err() {
            self.release(session).await;
        }
        locked.map(|()| session)
    }

    /// Acquires locks of both families, because programs on a mount use either.
    async fn lock(&self, client: &Client, wait: bool) -> Result<(), ExportError> {
        for family in [LockFamily::Whole, LockFamily::Ranges] {
            let request = LockRequest {
                owner: LOCK_OWNER,
                family,
                first: 0,
                last: u64::MAX,
                kind: Some(self.kind),
                pid: std::process::id(),
            };
            let locked = if wait {
                client.lock_wait(self.inode, request, std::future::pending()).await
            } else {
                client.lock(self.inode, request).await
            };
            let Err(error) = locked else { continue };
            if error.code() == Code::LockConflict
                && let Some(held) = client.test_lock(self.inode, request).await?
            {
                return Err(ExportError::InUse { path: self.path.clone(), session: held.session, pid: held.pid });
            }
            return Err(error.about(&self.path).into());
        }
        Ok(())
    }

    /// Acquires the lock if it is free and the file still has this `ctime`.
    async fn acquire_unchanged(&self, ctime: Timestamp) -> Result<Option<SessionId>, client::Error> {
        let session = match self.acquire(false).await {
            Ok(session) => session,
            Err(ExportError::Cluster(error)) if write_back::is_temporary(&error) => return Err(error),
            Err(_) => return Ok(None),
        };
        // Another server may have held the lock meanwhile.
        tokio::time::sleep(LEASE).await;
        if self.client.stat(self.inode).await?.ctime == ctime {
            return Ok(Some(session));
        }
        self.release(session).await;
        Ok(None)
    }

    /// Releases the locks and the handle. After a failure they end with the session.
    async fn release(&self, session: SessionId) {
        let client = self.client.under_session(session);
        let released = async {
            client.release_locks(self.inode, LOCK_OWNER).await?;
            client.close_handles(session, &[(self.inode, 1)]).await
        };
        if let Err(error) = released.await {
            debug!(%error, "cannot release the disk");
        }
    }
}

/// The lease of one disk.
#[derive(Debug)]
pub(crate) struct DiskLease {
    lock: DiskLock,
    session: Mutex<SessionId>,
    predecessor_expiry: Instant,
    /// Locked during a renewal, so that concurrent requests share it.
    expiry: tokio::sync::Mutex<Instant>,
    fenced: CancellationToken,
}

impl DiskLease {
    /// Acquires a lock, waiting for it if `wait` is set. `fenced` is cancelled when the loss of the lock is detected.
    pub(crate) async fn acquire(lock: DiskLock, wait: bool, fenced: CancellationToken) -> Result<Self, ExportError> {
        let session = Mutex::new(lock.acquire(wait).await?);
        let now = Instant::now();
        Ok(Self { lock, session, predecessor_expiry: now + LEASE, expiry: now.into(), fenced })
    }

    pub(crate) async fn release(&self) {
        self.lock.release(self.session()).await;
    }

    /// Waits until the lease of any earlier holder has expired.
    pub(crate) async fn wait_for_predecessor(&self) {
        if Instant::now() < self.predecessor_expiry {
            tokio::time::sleep_until(self.predecessor_expiry).await;
        }
    }

    /// Succeeds if the lock was held at most [`LEASE`] before this call. Renews the lease if necessary.
    pub(crate) async fn check(&self, last_commit: Timestamp) -> Result<(), client::Error> {
        let called = Instant::now();
        let mut expiry = self.expiry.lock().await;
        if called < *expiry && !self.fenced.is_cancelled() {
            return Ok(());
        }
        let requested = Instant::now();
        match self.lock.client.confirm_session(self.session()).await {
            Err(error) if error.code() == Code::SessionExpired => {
                if !Box::pin(self.reacquire(expiry.elapsed() + LEASE, last_commit)).await? {
                    self.fenced.cancel();
                    return Err(error);
                }
            }
            confirmed => confirmed?,
        }
        *expiry = requested + LEASE;
        Ok(())
    }

    /// Tries to reacquire the lock under a new session, and returns whether it succeeded. `since_confirmed` is the time
    /// since the old session was last confirmed.
    async fn reacquire(&self, since_confirmed: Duration, last_commit: Timestamp) -> Result<bool, client::Error> {
        // A session that cannot have expired was ended by an operator, who wants the server to stop.
        if self.fenced.is_cancelled() || since_confirmed < self.lock.client.defaults().session_timeout {
            return Ok(false);
        }
        let Some(session) = self.lock.acquire_unchanged(last_commit).await? else { return Ok(false) };
        warn!(path = %self.lock.path, "the session had ended; the disk is unchanged and was locked again");
        *self.session.lock() = session;
        Ok(true)
    }

    /// Fences the server if the engine has given up a session.
    pub(crate) fn observe(&self, code: Code) {
        if code == Code::SessionExpired {
            self.fenced.cancel();
        }
    }
}

impl SessionRenewal for DiskLease {
    fn session(&self) -> SessionId {
        *self.session.lock()
    }

    fn confirm(&self, last_commit: Timestamp) -> Confirmation<'_> {
        Box::pin(self.check(last_commit))
    }
}
