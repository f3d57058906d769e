//! Keeps a login valid: renews it when it is due, and when a namenode refuses its key.
//!
//! Invariants, cited by tests:
//! 1. One renewal runs at a time, and a caller that stops waiting does not cancel it.
//! 2. A login stays with its first user.
//! 3. A failed renewal leaves the grant in use, because only the namenodes decide whether it is valid.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use nonpoison::Mutex;
use tls::Credentials;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use types::{Code, Printable};

use crate::model::config::User;
use crate::model::error::{Error, Fault};

/// The initial and the maximum pause after a failed renewal. It doubles with each failure.
const BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));
/// The maximum time after a renewal during which a refusal causes no further one, because a follower may lag.
const PROPAGATION_TIME: Duration = Duration::from_secs(5);
/// The maximum time for which a new client waits for the renewal of a login that is still valid.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval at which the wall clock is read. Timers stop while a machine is suspended.
const CLOCK_INTERVAL: Duration = Duration::from_secs(10);

/// A key that the cluster accepts for a user, with its times on the clock of this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginGrant {
    /// The key of the login, and that of the cluster.
    pub credentials: Credentials,
    /// The user that has signed in.
    pub user: User,
    /// The time of the next renewal.
    pub renew_at: SystemTime,
    /// The time at which the login ends unless it is renewed.
    pub expires_at: SystemTime,
}

impl LoginGrant {
    /// Returns whether the time of the next renewal has come.
    pub fn is_due(&self) -> bool {
        time_until(self.renew_at).is_zero()
    }

    /// Returns the time until the login expires, which is zero afterwards.
    pub fn remaining(&self) -> Duration {
        time_until(self.expires_at)
    }
}

fn time_until(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::now()).unwrap_or_default()
}

/// The reason why a login was not obtained or renewed. No message contains a secret.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum LoginError {
    /// The source has no way to sign in until a person acts. It is polled every second, so this result must be cheap.
    #[error("{0}")]
    Ended(String),
    /// The source has no valid token at the moment. It is polled with a backoff.
    #[error("{0}")]
    Failed(String),
    /// The cluster did not process the sign-in.
    #[error(transparent)]
    Cluster(#[from] Error),
}

impl LoginError {
    pub(crate) fn into_error(self, subject: &str) -> Error {
        match self {
            Self::Cluster(error) => error,
            Self::Ended(reason) | Self::Failed(reason) => {
                Error::new("connect to", subject, Fault::refused(Code::Denied, reason))
            }
        }
    }
}

/// Obtains tokens, and signs in with them through a [`LoginClient`](crate::LoginClient).
///
/// The crate `client-config` implements it for the files of `ashlar login` and for `token_file`.
pub trait LoginSource: fmt::Debug + Send + Sync {
    /// Returns the successor of `held`, which is due or was refused, or else the first grant.
    ///
    /// Sessions and locks belong to a key, so they survive only if the key stays the same.
    fn renew<'a>(&'a self, held: Option<&'a LoginGrant>) -> BoxFuture<'a, Result<LoginGrant, LoginError>>;

    /// Waits until the process can exit without losing a secret that a running renewal has requested.
    fn flush(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Releases a grant that this process will not use again.
    fn release<'a>(&'a self, _grant: &'a LoginGrant) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// A login that its clients renew, for [`Client::connect_with_login`](crate::Client::connect_with_login) and
/// [`use_login`](crate::use_login). Clones share one state, which a forked process must not use.
#[derive(Debug, Clone)]
pub struct Login(Arc<SharedLogin>);

// The source is called only in tasks of its own, so no panic of a caller can interrupt it.
impl UnwindSafe for Login {}
impl RefUnwindSafe for Login {}

#[derive(Debug)]
struct SharedLogin {
    source: Box<dyn LoginSource>,
    /// Has one permit, which the running renewal holds (invariant 1).
    turn: Arc<Semaphore>,
    state: Mutex<RenewalState>,
}

#[derive(Debug)]
struct RenewalState {
    grant: Option<Arc<LoginGrant>>,
    /// The error of the last renewal, if that failed.
    failure: Option<LoginError>,
    /// The time before which the source is not called again.
    not_before: Instant,
    backoff: Duration,
}

type RenewalResult = Result<Arc<LoginGrant>, LoginError>;

impl Login {
    /// Creates a login. Without a `grant`, the first connection obtains one from the source.
    pub fn new(source: impl LoginSource + 'static, grant: Option<LoginGrant>) -> Self {
        let grant = grant.map(Arc::new);
        let state = Mutex::new(RenewalState { grant, failure: None, not_before: Instant::now(), backoff: BACKOFF.0 });
        Self(Arc::new(SharedLogin { source: Box::new(source), turn: Arc::new(Semaphore::new(1)), state }))
    }

    /// Returns the user, or `None` before the first sign-in.
    pub fn user(&self) -> Option<User> {
        self.grant().map(|grant| grant.user.clone())
    }

    /// Returns the error of the last sign-in or renewal, if that failed.
    pub fn failure(&self) -> Option<LoginError> {
        self.0.state.lock().failure.clone()
    }

    /// Prepares the exit of the process, after its clients are closed: flushes the source, and releases the grant.
    pub async fn finish(&self) {
        let login = self.clone();
        let task = tokio::spawn(async move {
            login.0.source.flush().await;
            if let Some(grant) = login.grant() {
                login.0.source.release(&grant).await;
            }
        });
        // The runtime has reported a panic of the source.
        task.await.ok();
    }

    fn grant(&self) -> Option<Arc<LoginGrant>> {
        self.0.state.lock().grant.clone()
    }

    /// Returns the grant for a new client. A due renewal comes first, so that a short process completes it.
    pub(crate) async fn start(&self) -> RenewalResult {
        match self.grant() {
            Some(grant) if !grant.is_due() => Ok(grant),
            Some(grant) if !grant.remaining().is_zero() => {
                let renewed = tokio::time::timeout(START_TIMEOUT, self.renew(Some(Arc::clone(&grant)))).await;
                Ok(renewed.ok().and_then(Result::ok).unwrap_or(grant))
            }
            held => self.renew(held).await,
        }
    }

    /// Returns the grant for a new connection, which waits for the source only if there is none (invariant 3).
    pub(crate) async fn current(&self) -> RenewalResult {
        let Some(grant) = self.grant() else { return self.renew(None).await };
        // An `Admin` without a client has no task that renews.
        if grant.is_due()
            && let Ok(turn) = Arc::clone(&self.0.turn).try_acquire_owned()
        {
            tokio::spawn(self.clone().attempt(Some(Arc::clone(&grant)), turn));
        }
        Ok(grant)
    }

    /// Returns the successor of `held`. Soon after another attempt, it returns the result of that one.
    pub(crate) async fn renew(&self, held: Option<Arc<LoginGrant>>) -> RenewalResult {
        let turn = Arc::clone(&self.0.turn).acquire_owned().await.expect("the semaphore is never closed");
        let task = tokio::spawn(self.clone().attempt(held, turn));
        task.await.unwrap_or_else(|_| Err(LoginError::Failed("the renewal of the login was aborted".to_owned())))
    }

    /// Renews the login whenever it is due, until `stop` is cancelled.
    pub(crate) async fn keep_renewed(self, stop: CancellationToken) {
        let renewals = async {
            loop {
                let held = self.grant();
                let until_due = held.as_ref().map_or(Duration::ZERO, |grant| time_until(grant.renew_at));
                let not_before = self.0.state.lock().not_before;
                let delay = until_due.max(not_before.saturating_duration_since(Instant::now()));
                if delay.is_zero() {
                    self.renew(held).await.ok();
                }
                // The lower bound keeps a source that panics, or returns due grants, from occupying a core.
                tokio::time::sleep(delay.clamp(Duration::from_millis(50), CLOCK_INTERVAL)).await;
            }
        };
        stop.run_until_cancelled(renewals).await;
        self.0.source.flush().await;
    }

    async fn attempt(self, held: Option<Arc<LoginGrant>>, _turn: OwnedSemaphorePermit) -> RenewalResult {
        let recent_result = self.0.state.lock().recent_result(held.as_ref());
        if let Some(result) = recent_result {
            return result;
        }
        let result = self.0.source.renew(held.as_deref()).await.and_then(|grant| match held {
            Some(held) if held.user.uid != grant.user.uid => Err(LoginError::Ended(format!(
                "this process acts as uid {0}, but the login now belongs to uid {1}; run ashlar login as uid {0}",
                held.user.uid, grant.user.uid
            ))),
            _ => Ok(Arc::new(grant)),
        });
        self.0.state.lock().record(&result);
        result
    }
}

impl RenewalState {
    /// Returns the result of the last attempt, if it has replaced `held` or is too recent for another one.
    fn recent_result(&self, held: Option<&Arc<LoginGrant>>) -> Option<RenewalResult> {
        match (&self.grant, &self.failure) {
            (Some(grant), _) if Some(grant) != held => Some(Ok(Arc::clone(grant))),
            _ if Instant::now() >= self.not_before => None,
            (_, Some(failure)) => Some(Err(failure.clone())),
            (grant, None) => grant.clone().map(Ok),
        }
    }

    fn record(&mut self, result: &RenewalResult) {
        let pause = match result {
            Ok(grant) => {
                debug!(uid = grant.user.uid, remaining = ?grant.remaining(), "the login is current");
                self.grant = Some(Arc::clone(grant));
                self.backoff = BACKOFF.0;
                (grant.remaining() / 4).min(PROPAGATION_TIME)
            }
            Err(LoginError::Ended(_)) => BACKOFF.0,
            Err(LoginError::Failed(_) | LoginError::Cluster(_)) => {
                let pause = self.backoff;
                self.backoff = (pause * 2).min(BACKOFF.1);
                pause
            }
        };
        self.not_before = Instant::now() + pause;
        let previous = std::mem::replace(&mut self.failure, result.as_ref().err().cloned());
        if let (Some(failure), Some(_)) = (&self.failure, &self.grant)
            && previous.is_none_or(|previous| previous.to_string() != failure.to_string())
        {
            warn!("cannot renew the login: {}", Printable::new(&failure.to_string()));
        }
    }
}
