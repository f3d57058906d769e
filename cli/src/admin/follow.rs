//! Follows a job that a command has started.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use client::{Admin, JobState};
use types::JobId;

use super::job::{JobJson, progress};
use crate::base::exit::{CliError, print_error};
use crate::base::output::CommandOutput;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
pub(super) struct FollowOptions {
    pub(super) no_wait: bool,
    pub(super) json: bool,
}

/// Returns a nonzero idempotency token, with which the leader detects a repeated job request.
pub(super) fn new_token() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX).max(1)
}

/// Prints the progress of a job and its result. Fails unless the job succeeds.
pub(super) async fn follow(
    admin: &Admin,
    id: JobId,
    FollowOptions { no_wait, json }: FollowOptions,
) -> Result<(), CliError> {
    let mut job = admin.job(id).await?;
    let mut out = CommandOutput::stdout();
    let mut last_printed = Instant::now();
    while !no_wait && !job.state.has_ended() {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The next leader continues the job.
        job = admin.job(id).await.unwrap_or(job);
        if last_printed.elapsed() >= PROGRESS_INTERVAL {
            last_printed = Instant::now();
            let parts = [progress(&job), job.note.clone()];
            let line = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ");
            print_error(if line.is_empty() { "the leader is starting the job" } else { &line });
        }
    }
    let result = job.result.clone().unwrap_or_default();
    if json {
        out.json(&JobJson::new(&job))?;
    } else if no_wait {
        out.line(format!("{id} has started; see ashlar admin job show {}", id.get()))?;
    } else if job.state == JobState::Done {
        out.line(&result)?;
    }
    out.flush()?;
    if no_wait || job.state == JobState::Done {
        Ok(())
    } else {
        Err(CliError::Failed(format!("{id} {}: {result}", job.state.word())))
    }
}
