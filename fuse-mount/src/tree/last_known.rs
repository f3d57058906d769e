//! The last known value of something that the cluster returns. `df` and `ls` of the directory above a mount must not hang while no
//! namenode answers.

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

/// Chooses between a new value and an older one.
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

    /// Returns the result of `query`, or `known` if no namenode responds in time.
    pub(crate) async fn query_or<T>(
        &self,
        known: Option<T>,
        query: impl Future<Output = Result<T, FuseError>>,
    ) -> Result<T, FuseError> {
        let value = match known {
            Some(known) if self.outage.is_declared() => return Ok(known),
            Some(known) => match tokio::time::timeout(self.query_timeout(), query).await {
                Ok(Err(failure)) if !failure.is_temporary() => return Err(failure),
                Ok(Ok(value)) => value,
                Ok(Err(_)) | Err(_) => {
                    self.failing_since().get_or_insert_with(Instant::now);
                    return Ok(known);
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
    freshness: StaleFallback,
    known: Mutex<T>,
}

impl<T: Clone> LastKnown<T> {
    pub(crate) fn new(outage: Arc<Outage>, known: T) -> Self {
        Self { freshness: StaleFallback::new(outage), known: Mutex::new(known) }
    }

    fn known(&self) -> MutexGuard<'_, T> {
        self.known.lock()
    }

    /// Returns the result of `query`, or the last known value if no namenode responds in time.
    pub(crate) async fn refresh(&self, query: impl Future<Output = Result<T, FuseError>>) -> Result<T, FuseError> {
        let known = self.known().clone();
        let value = self.freshness.query_or(Some(known), query).await?;
        self.known().clone_from(&value);
        Ok(value)
    }
}
