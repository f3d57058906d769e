//! The last known value of something that the cluster returns. `df` and `ls` of the directory above a mount must not hang while no
//! namenode answers.

use nonpoison::{Mutex, MutexGuard};
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};
use write_back::Outage;

use crate::model::errno::Failure;

/// How long a query waits for a new value if an older one is known.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same for [`LATE`] after a query has waited in vain: `ls -l` sends several.
const IMPATIENCE: Duration = Duration::from_millis(20);
const LATE: Duration = Duration::from_secs(10);

/// Chooses between a new value and an older one.
#[derive(Debug)]
pub(crate) struct Freshness {
    outage: Arc<Outage>,
    /// When a query waited in vain, unless a later one did not.
    late: Mutex<Option<Instant>>,
}

impl Freshness {
    pub(crate) fn new(outage: Arc<Outage>) -> Self {
        Self { outage, late: Mutex::default() }
    }

    fn late(&self) -> MutexGuard<'_, Option<Instant>> {
        self.late.lock()
    }

    fn patience(&self) -> Duration {
        let mut late = self.late();
        *late = late.filter(|since| since.elapsed() < LATE);
        if late.is_some() { IMPATIENCE } else { PATIENCE }
    }

    /// The value that `asked` returns, or the known one if no namenode answers.
    pub(crate) async fn new_or<T>(
        &self,
        known: Option<T>,
        asked: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let answer = match known {
            Some(known) if self.outage.is_declared() => return Ok(known),
            Some(known) => match tokio::time::timeout(self.patience(), asked).await {
                Ok(Err(failure)) if !failure.is_temporary() => return Err(failure),
                Ok(Ok(answer)) => answer,
                Ok(Err(_)) | Err(_) => {
                    self.late().get_or_insert_with(Instant::now);
                    return Ok(known);
                }
            },
            None => asked.await?,
        };
        *self.late() = None;
        Ok(answer)
    }
}

#[derive(Debug)]
pub(crate) struct LastKnown<T> {
    freshness: Freshness,
    known: Mutex<T>,
}

impl<T: Clone> LastKnown<T> {
    pub(crate) fn new(outage: Arc<Outage>, known: T) -> Self {
        Self { freshness: Freshness::new(outage), known: Mutex::new(known) }
    }

    fn known(&self) -> MutexGuard<'_, T> {
        self.known.lock()
    }

    /// The value that `asked` returns, or the last known one if no namenode answers.
    pub(crate) async fn or(&self, asked: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let known = self.known().clone();
        let answer = self.freshness.new_or(Some(known), asked).await?;
        self.known().clone_from(&answer);
        Ok(answer)
    }
}
