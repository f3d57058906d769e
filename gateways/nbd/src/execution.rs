//! Applies one request to a disk. Temporary failures are retried until one deadline, because a guest's file system aborts at the first error.

use std::time::Duration;

use bytes::Bytes;
use nonpoison::Mutex;

use crate::disk::{Disk, DiskError};
use crate::protocol::failure::{ErrorCode, RequestError};
use crate::protocol::reply::DiskResponse;
use crate::protocol::request::{DiskCommand, RequestHeader};

const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The granularity of the deadline. A suspension of this process counts for at most one step.
const DEADLINE_STEP: Duration = Duration::from_secs(1);

/// Executes a request. At the deadline it fails with the last cause, and a change may have been applied in part.
pub(crate) async fn execute(
    disk: &Disk,
    header: &RequestHeader,
    command: DiskCommand,
    payload: Bytes,
) -> Result<DiskResponse, RequestError> {
    let retries = RequestRetries::default();
    let executing = async {
        let response = retries.run(|| apply(disk, header, command, &payload)).await?;
        if header.needs_flush() {
            retries.run(|| disk.flush()).await?;
        }
        retries.run(|| disk.check_lease()).await?;
        Ok(response)
    };
    tokio::select! {
        biased;
        result = executing => result,
        () = sleep_while_running(disk.timeout) => Err(retries.timed_out(disk.timeout)),
    }
}

async fn apply(
    disk: &Disk,
    header: &RequestHeader,
    command: DiskCommand,
    payload: &Bytes,
) -> Result<DiskResponse, DiskError> {
    let RequestHeader { offset, length, .. } = *header;
    match command {
        DiskCommand::Read => return disk.read(offset, length).await.map(DiskResponse::Data),
        DiskCommand::BlockStatus { max_extents } => {
            return disk.allocation(offset, length, max_extents).await.map(DiskResponse::Extents);
        }
        DiskCommand::Write => disk.write(offset, payload).await?,
        DiskCommand::Flush => disk.flush().await?,
        DiskCommand::Punch => disk.punch(offset, length).await?,
        DiskCommand::WriteZeros => disk.write_zeros(offset, length).await?,
    }
    Ok(DiskResponse::Done)
}

/// The retries of one request.
#[derive(Debug, Default)]
struct RequestRetries {
    /// The last failure of the step that is running.
    last_error: Mutex<Option<RequestError>>,
}

impl RequestRetries {
    /// Repeats a step until it succeeds or fails permanently.
    async fn run<T, F>(&self, step: impl Fn() -> F) -> Result<T, RequestError>
    where
        F: Future<Output = Result<T, DiskError>>,
    {
        *self.last_error.lock() = None;
        loop {
            match step().await {
                Ok(result) => return Ok(result),
                Err(DiskError::Permanent(error)) => return Err(error),
                Err(DiskError::Temporary(error)) => *self.last_error.lock() = Some(error),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    fn timed_out(&self, timeout: Duration) -> RequestError {
        match self.last_error.lock().take() {
            Some(error) => RequestError::new(error.code, format!("timed out after {timeout:?}: {error}")),
            None => {
                RequestError::new(ErrorCode::Io, format!("timed out after {timeout:?} while waiting for the cluster"))
            }
        }
    }
}

/// Sleeps for `duration`, not counting the time for which this process is suspended.
async fn sleep_while_running(mut duration: Duration) {
    while !duration.is_zero() {
        let step = duration.min(DEADLINE_STEP);
        tokio::time::sleep(step).await;
        duration -= step;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use super::*;

    fn full() -> RequestError {
        RequestError::new(ErrorCode::NoSpace, "full")
    }

    #[tokio::test]
    async fn only_temporary_failures_are_retried() {
        for (failure, expected) in [(DiskError::Temporary(full()), Ok(())), (DiskError::Permanent(full()), Err(full()))]
        {
            let next = Cell::new(Err(failure));
            assert_eq!(RequestRetries::default().run(|| ready(next.replace(Ok(())))).await, expected);
        }
    }

    #[tokio::test]
    async fn timeout_reports_the_failure_of_the_current_step() {
        for (has_next_step, expected) in [(false, ErrorCode::NoSpace), (true, ErrorCode::Io)] {
            let retries = RequestRetries::default();
            let failing = retries.run(|| ready(Err::<(), _>(DiskError::Temporary(full()))));
            assert!(tokio::time::timeout(Duration::ZERO, failing).await.is_err());
            if has_next_step {
                assert_eq!(retries.run(|| ready(Ok(()))).await, Ok(()));
            }
            assert_eq!(retries.timed_out(Duration::from_secs(1)).code, expected);
        }
    }
}
