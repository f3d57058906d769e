//! Waiting for conditions (invariant 3).

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The timeout of every wait. It exceeds any failover, repair or restart with the test settings, even on a busy
/// machine.
pub const DEADLINE: Duration = Duration::from_secs(90);

/// The initial pause between checks. It grows during the wait, because most checks start a process that competes with
/// the cluster for CPU.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// Polls `condition` until it is true. Fails on its first error, or after [`DEADLINE`].
pub async fn until(description: &str, mut condition: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    until_some(description, async || Ok(condition().await?.then_some(()))).await
}

/// Polls `condition` until it returns a value. Fails on its first error, or after [`DEADLINE`].
pub async fn until_some<T>(description: &str, mut condition: impl AsyncFnMut() -> Result<Option<T>>) -> Result<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = condition().await? {
            return Ok(value);
        }
        if start.elapsed() > DEADLINE {
            bail!("timed out after {DEADLINE:?} waiting until {description}");
        }
        tokio::time::sleep((start.elapsed() / 8).clamp(MIN_PAUSE, MAX_PAUSE)).await;
    }
}

/// Repeats a check until it passes, and returns its last error at the deadline.
pub async fn until_ok<T>(description: &str, mut check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let mut last_error = None;
    let result =
        until_some(description, async || Ok(check().await.map_err(|error| last_error = Some(error)).ok())).await;
    result.map_err(|timeout| last_error.unwrap_or(timeout).context(description.to_owned()))
}
