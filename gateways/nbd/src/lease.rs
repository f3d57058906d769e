//! The proof that this server still holds the lock of a disk.
//!
//! The cluster refuses commits from a session that has ended, but reads and buffered writes do not reach it. Their replies therefore
//! need a confirmation of the session that was requested at most [`LEASE`] ago, and a new holder of the lock waits that long before its
//! first change. No server can thus acknowledge a request after its successor has changed the disk.

use std::time::Duration;

use client::Client;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use types::{Code, SessionId};

const LEASE: Duration = Duration::from_millis(500);

/// The lease of one disk.
#[derive(Debug)]
pub(crate) struct DiskLease {
    client: Client,
    session: SessionId,
    predecessor_expiry: Instant,
    /// Locked during a renewal, so that concurrent requests share it.
    expiry: Mutex<Instant>,
    fenced: CancellationToken,
}

impl DiskLease {
    /// Starts the lease of a lock that `session` has just acquired. `fenced` is cancelled when the session is found to have ended.
    pub(crate) fn new(client: Client, session: SessionId, fenced: CancellationToken) -> Self {
        let now = Instant::now();
        Self { client, session, predecessor_expiry: now + LEASE, expiry: Mutex::new(now), fenced }
    }

    pub(crate) fn session(&self) -> SessionId {
        self.session
    }

    /// Waits until the lease of any earlier holder has expired.
    pub(crate) async fn wait_for_predecessor(&self) {
        if Instant::now() < self.predecessor_expiry {
            tokio::time::sleep_until(self.predecessor_expiry).await;
        }
    }

    /// Succeeds if the session was alive at most [`LEASE`] before this call. Renews the lease if necessary.
    pub(crate) async fn check(&self) -> Result<(), client::Error> {
        let called = Instant::now();
        let mut expiry = self.expiry.lock().await;
        if called < *expiry && !self.fenced.is_cancelled() {
            return Ok(());
        }
        let requested = Instant::now();
        self.client.confirm_session(self.session).await.inspect_err(|error| self.observe(error.code()))?;
        *expiry = requested + LEASE;
        Ok(())
    }

    /// Fences the server if a request failed because the session has ended.
    pub(crate) fn observe(&self, code: Code) {
        if code == Code::SessionExpired {
            self.fenced.cancel();
        }
    }
}
