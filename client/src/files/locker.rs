//! Decides the lock requests of a file locally while they are delegated, and otherwise sends them to the cluster.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::OnceCell;
use types::deferred::LIFETIME;
use types::lock_delegation::LockRefusal;
use types::{Code, InodeId, SessionId};

use crate::boxed;
use crate::client::Client;
use crate::files::lock_delegation;
use crate::metadata::clock;
use crate::metadata::locked_files::LockDelegation;
use crate::model::error::{Error, Fault};
use crate::model::lock::{HeldLock, LockRequest};
use crate::model::wire;

/// The lock operations of [`Client`] on one file, which need no round trip while no other client locks it.
///
/// From cluster level 4, the third lock within ten seconds requests a *lock delegation*, which needs write permission.
/// While it lasts, permissions are not checked again, also for other users of this client. If the process dies
/// meanwhile, the whole file stays locked until its session ends.
#[derive(Debug, Clone, Copy)]
pub struct FileLocker<'a> {
    client: &'a Client,
    inode: InodeId,
}

/// A lock that a [`FileLocker`] has acquired.
#[derive(Debug)]
pub struct LockGrant {
    /// The session that owns the lock.
    pub session: SessionId,
    /// At most this long before the call, the cluster has restarted the timeout of the session.
    pub confirmation_age: Duration,
    refreshed: Arc<OnceCell<()>>,
}

/// The kind of a lock operation, which determines the checks before a delegation is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LockIntent {
    Acquire,
    Test,
    Release,
}

impl Client {
    /// Returns the lock operations for a file that is locked often.
    pub const fn locker(&self, inode: InodeId) -> FileLocker<'_> {
        FileLocker { client: self, inode }
    }
}

impl LockGrant {
    fn from_cluster(session: SessionId) -> Self {
        Self { session, confirmation_age: Duration::ZERO, refreshed: Arc::default() }
    }

    /// Runs `refresh`, which updates the caller's caches of the file, unless it has succeeded since another client could
    /// last hold a lock.
    ///
    /// # Errors
    ///
    /// The error of `refresh`.
    pub async fn refresh_caches<E>(&self, refresh: impl Future<Output = Result<(), E>>) -> Result<(), E> {
        self.refreshed.get_or_try_init(|| refresh).await.copied()
    }
}

impl FileLocker<'_> {
    /// Acquires, changes or releases a lock like [`Client::lock`], with the same errors.
    #[boxed]
    pub async fn lock(&self, request: LockRequest) -> Result<LockGrant, Error> {
        let decide = |delegation: &mut LockDelegation| match grant(delegation, request) {
            Ok(grant) => Some(Ok(grant)),
            Err(LockRefusal::Conflict(held)) => {
                let message = format!("another owner has a {} lock on the bytes {}", held.kind, held.range);
                Some(Err(Error::new("lock", self.inode, Fault::refused(Code::LockConflict, message))))
            }
            Err(LockRefusal::BadRange(_) | LockRefusal::Full) => None,
        };
        let intent = if request.kind.is_some() { LockIntent::Acquire } else { LockIntent::Release };
        match self.decide_locally(intent, decide).await? {
            Some(result) => result,
            None => self.client.lock(self.inode, request).await.map(LockGrant::from_cluster),
        }
    }

    /// Waits for a lock like [`Client::lock_wait`], with the same errors. It is not cancel safe either.
    pub async fn lock_wait(
        &self,
        request: LockRequest,
        interrupted: impl Future<Output = ()>,
    ) -> Result<LockGrant, Error> {
        // Only the leader queues requests, because it detects deadlocks across files and clients.
        match self.decide_locally(LockIntent::Acquire, |delegation| grant(delegation, request).ok()).await? {
            Some(grant) => Ok(grant),
            None => self.client.lock_wait(self.inode, request, interrupted).await.map(LockGrant::from_cluster),
        }
    }

    /// Returns a conflicting lock like [`Client::test_lock`].
    #[boxed]
    pub async fn test(&self, request: LockRequest) -> Result<Option<HeldLock>, Error> {
        let decide = |delegation: &mut LockDelegation| Some(delegation.table.conflict(&request.normalized()));
        match self.decide_locally(LockIntent::Test, decide).await? {
            Some(held) => Ok(held.map(|held| wire::held_lock(held.into()).expect("a held lock has a kind"))),
            None => self.client.test_lock(self.inode, request).await,
        }
    }

    /// Releases all locks of an owner like [`Client::release_locks`].
    #[boxed]
    pub async fn release(&self, owner: u64) -> Result<(), Error> {
        let decide = |delegation: &mut LockDelegation| {
            delegation.table.release(owner);
            Some(())
        };
        match self.decide_locally(LockIntent::Release, decide).await? {
            Some(()) => Ok(()),
            None => self.client.release_locks(self.inode, owner).await,
        }
    }

    /// Runs `decide` on the delegation. Returns `None` if the cluster must decide: there is no delegation, or `decide`
    /// has declined and the delegation was returned.
    async fn decide_locally<T>(
        &self,
        intent: LockIntent,
        decide: impl FnOnce(&mut LockDelegation) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let metadata = &self.client.0.metadata;
        let file = metadata.watching().locked_files.get(self.inode);
        let decision = async {
            let mut state = file.state.clone().lock_owned().await;
            if intent == LockIntent::Acquire && state.delegation.is_none() && state.demand.record_request(clock::now())
            {
                tokio::spawn(lock_delegation::run(metadata.clone(), self.inode, file.clone(), state));
                state = file.state.clone().lock_owned().await;
            }
            let Some(delegation) = &mut state.delegation else { return Ok(None) };
            delegation.used_at = clock::now();
            if self.prepare(delegation, intent).await?
                && let Some(result) = decide(delegation)
            {
                return Ok(Some(result));
            }
            let ended = delegation.ended.clone();
            file.recalls.send_replace(());
            drop(state);
            ended.cancelled().await;
            Ok(None)
        };
        let after = self.client.0.config.op_timeout;
        let no_answer = |_| Err(Fault::NoAnswer { after, reason: "the lock delegation awaits the leader".to_owned() });
        let result = tokio::time::timeout(after, decision).await.unwrap_or_else(no_answer);
        result.map_err(|fault| Error::new("lock", self.inode, fault))
    }

    /// Establishes what a request to the cluster would: earlier changes are committed, and the session is active.
    /// Returns whether the delegation may be used.
    async fn prepare(&self, delegation: &mut LockDelegation, intent: LockIntent) -> Result<bool, Fault> {
        let metadata = &self.client.0.metadata;
        let session = delegation.table.session();
        if let Some(deferral) = metadata.deferral().filter(|_| intent != LockIntent::Test) {
            deferral.commit_queued(metadata).await?;
        }
        let now = clock::now();
        let lifetime = LIFETIME.min(metadata.defaults().session_timeout / 2);
        if intent != LockIntent::Release && now >= delegation.confirmed_at + lifetime {
            match metadata.confirm_session(session).await {
                Ok(()) => delegation.confirmed_at = now,
                Err(Fault::SessionLost) => return Ok(false),
                Err(fault) => return Err(fault),
            }
        }
        Ok(metadata.may_use(session))
    }
}

fn grant(delegation: &mut LockDelegation, request: LockRequest) -> Result<LockGrant, LockRefusal> {
    delegation.table.set(&request.normalized())?;
    Ok(LockGrant {
        session: delegation.table.session(),
        confirmation_age: clock::now() - delegation.confirmed_at,
        refreshed: delegation.refreshed.clone(),
    })
}
