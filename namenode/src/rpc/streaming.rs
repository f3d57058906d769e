//! Sends the messages of a long operation of the leader from a blocking thread.

use std::time::{Duration, Instant};

use namespace::QueryError;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tonic::Status;

use super::ServiceContext;

/// The maximum number of messages queued for the client.
pub(super) const QUEUE_CAPACITY: usize = 4;
/// How long the client may leave messages unread before the operation is aborted.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval of leadership checks while the operation is blocked.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval of progress messages when there is nothing else to report.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn require_leader(service: &ServiceContext) -> Result<(), Status> {
    if service.state.raft.leadership().serving && !service.lifetime.stop.is_cancelled() {
        Ok(())
    } else {
        Err(Status::failed_precondition("this member is not the leader; run the command again"))
    }
}

/// Converts the error of a query for a path that the client has supplied.
pub(super) fn query_status(error: impl Into<QueryError>) -> Status {
    match error.into() {
        QueryError::Refused(error) => Status::invalid_argument(error.to_string()),
        QueryError::View(error) => Status::data_loss(error.to_string()),
    }
}

pub(super) fn send<T>(
    service: &ServiceContext,
    batches: &mpsc::Sender<Result<T, Status>>,
    batch: T,
) -> Result<(), Status> {
    let deadline = Instant::now() + SEND_TIMEOUT;
    let mut batch = Ok(batch);
    loop {
        match Handle::current().block_on(batches.send_timeout(batch, POLL_INTERVAL)) {
            Ok(()) => return Ok(()),
            Err(mpsc::error::SendTimeoutError::Closed(_)) => return Err(Status::cancelled("the client disconnected")),
            Err(mpsc::error::SendTimeoutError::Timeout(unsent)) => batch = unsent,
        }
        require_leader(service)?;
        if Instant::now() >= deadline {
            return Err(Status::deadline_exceeded("the client is not reading the results"));
        }
    }
}
