//! Falls back to the last known result of a query, so that `df`, and `ls` of the mount point's parent, do not hang
//! while the namenodes are unreachable.

use nonpoison::{Mutex, MutexGuard};
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};
use write_back::Outage;

use crate::model::errno::FuseError;

/// How long a query waits for a new value if an older one is known.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for [`BACKOFF_PERIOD`] after a query has timed out, because `ls -l` sends several.
const BACKOFF_TIMEOUT: Duration = Duration::from_millis(20);
const BACKOFF_PERIOD: Duration = Duration::from_secs(10);

/// Serves a stale value when a query is slow or fails temporarily.
#[derive(Debug)]
pub(crate) struct StaleFallback {
    outage: Arc<Outage>,
    /// The time of the first failed query since the last successful one.
    failing_since: Mutex<Option<Instant>>,
}

impl StaleFallback {
    pub(crate) fn new(outage: Arc<Outage>) -> Self {
        Self { outage, failing_since: Mutex::default() }
    }

    fn failing_since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.failing_since.lock()
    }

    fn query_timeout(&self) -> Duration {
        let mut failing_since = self.failing_since();
        *failing_since = failing_since.filter(|since| since.elapsed() < BACKOFF_PERIOD);
        if failing_since.is_some() { BACKOFF_TIMEOUT } else { QUERY_TIMEOUT }
    }

    /// Returns the result of `query`, or `cached` if no namenode responds in time.
    pub(crate) async fn query_or<T>(
        &self,
        cached: Option<T>,
        query: impl Future<Output = Result<T, FuseError>>,
    ) -> Result<T, FuseError> {
        let value = match cached {
            Some(cached) if self.outage.is_declared() => return Ok(cached),
            Some(cached) => match tokio::time::timeout(self.query_timeout(), query).await {
                Ok(Err(error)) if !error.is_temporary() => return Err(error),
                Ok(Ok(value)) => value,
                Ok(Err(_)) | Err(_) => {
                    self.failing_since().get_or_insert_with(Instant::now);
                    return Ok(cached);
                }
            },
            None => query.await?,
        };
        *self.failing_since() = None;
        Ok(value)
    }
}

#[derive(Debug)]
pub(crate) struct LastKnown<T> {
    fallback: StaleFallback,
    cached: Mutex<T>,
}

impl<T: Clone> LastKnown<T> {
    pub(crate) fn new(outage: Arc<Outage>, cached: T) -> Self {
        Self { fallback: StaleFallback::new(outage), cached: Mutex::new(cached) }
    }

    fn cached(&self) -> MutexGuard<'_, T> {
        self.cached.lock()
    }

    /// Returns the result of `query`, or the last known value if no namenode responds in time.
    pub(crate) async fn refresh(&self, query: impl Future<Output = Result<T, FuseError>>) -> Result<T, FuseError> {
        let cached = self.cached().clone();
        let value = self.fallback.query_or(Some(cached), query).await?;
        self.cached().clone_from(&value);
        Ok(value)
    }
}
