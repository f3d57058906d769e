//! The variables that control randomized tests.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::seed::test_seed;

/// Returns the value of an environment variable if it is set. Fails if it is not a number.
pub fn env_number(variable: &str) -> Result<Option<u64>> {
    let Ok(text) = std::env::var(variable) else { return Ok(None) };
    Ok(Some(text.parse().with_context(|| format!("{variable}={text}"))?))
}

/// Returns the seed in a test's own variable, or else [`test_seed`].
pub fn seed_from(variable: &str) -> Result<u64> {
    Ok(env_number(variable)?.unwrap_or_else(test_seed))
}

/// The point at which a randomized test ends.
#[derive(Debug, Clone, Copy)]
pub enum SearchEnd {
    /// After a number of steps, so that a slow machine takes longer and tests as much.
    Steps(u64),
    Time(Instant),
}

impl SearchEnd {
    /// Returns an end after the seconds in `variable` from now, or after `steps` if it is not set.
    pub fn from_env(variable: &str, steps: u64) -> Result<Self> {
        let after = |seconds| Self::Time(Instant::now() + Duration::from_secs(seconds));
        Ok(env_number(variable)?.map_or(Self::Steps(steps), after))
    }

    pub fn is_reached(self, completed_steps: u64) -> bool {
        match self {
            Self::Steps(steps) => completed_steps >= steps,
            Self::Time(end) => Instant::now() >= end,
        }
    }
}
