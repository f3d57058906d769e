//! Waiting for conditions (invariant 3).

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Longer than any failover, repair or restart takes with the settings of the tests, on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);

/// The pause between two checks grows with the wait: most checks start a process, which takes CPU time from the cluster.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// Asks `condition` until it is true.
pub async fn until(what: &str, mut condition: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    until_some(what, async || Ok(condition().await?.then_some(()))).await
}

/// Asks `condition` until it yields something.
pub async fn until_some<T>(what: &str, mut condition: impl AsyncFnMut() -> Result<Option<T>>) -> Result<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = condition().await? {
            return Ok(value);
        }
        if start.elapsed() > DEADLINE {
            bail!("within {DEADLINE:?} it did not come true that {what}");
        }
        tokio::time::sleep((start.elapsed() / 8).clamp(MIN_PAUSE, MAX_PAUSE)).await;
    }
}

/// Repeats a check until it passes, and returns its last error at the deadline.
pub async fn until_ok<T>(what: &str, mut check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let mut last = None;
    let passed = until_some(what, async || Ok(check().await.map_err(|error| last = Some(error)).ok())).await;
    passed.map_err(|timeout| last.unwrap_or(timeout).context(what.to_owned()))
}
