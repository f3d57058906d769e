//! Decides whether and when a writer tries another block, after the pipeline of one could not be set up.

use std::time::Duration;

use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info};
use transfer::Failed;
use types::{BlockId, Code};

use super::allocation::PLACEMENT_RETRY_INTERVAL;
use crate::client::Client;
use crate::model::error::Fault;

/// The number of consecutive failed setups after which the writer pauses between attempts.
const SETUPS_BEFORE_BACKOFF: usize = 8;
/// The time for which a writer without stored data retries. By then the namenode has detected any number of lost datanodes, and
/// chooses others.
const SETUP_TIMEOUT: Duration = Duration::from_secs(15);

/// The attempts to set up one block.
pub(super) struct SetupAttempts<'a> {
    client: &'a Client,
    min_replicas: usize,
    /// The time for which failures are retried. Refusals as busy are retried until the deadline.
    timeout: Duration,
    deadline: Instant,
    failures: usize,
    first_failure: Option<Instant>,
    turn: Option<SemaphorePermit<'a>>,
}

impl<'a> SetupAttempts<'a> {
    /// Begins the attempts. If other writers wait for busy datanodes, it waits behind them, or new writers would starve them.
    pub(super) async fn begin(client: &'a Client, min_replicas: usize, timeout: Option<Duration>) -> Self {
        let op_timeout = client.0.config.op_timeout;
        let timeout = timeout.unwrap_or(SETUP_TIMEOUT.min(op_timeout));
        let deadline = Instant::now() + op_timeout.max(timeout);
        let mut attempts =
            Self { client, min_replicas, timeout, deadline, failures: 0, first_failure: None, turn: None };
        if client.0.datanodes.retry_turns.available_permits() == 0 {
            attempts.wait_for_turn().await;
        }
        attempts
    }

    /// Waits until the next attempt is due, or fails if there is none. The block had `targets` datanodes.
    pub(super) async fn retry(&mut self, block: BlockId, targets: usize, failure: Failed) -> Result<(), Fault> {
        if failure.code == Code::Busy {
            debug!(%block, reason = %failure, "a datanode is busy");
            if Instant::now() >= self.deadline {
                return Err(Fault::refused(Code::Busy, failure));
            }
            // The first retry may find another datanode at once.
            if self.turn.is_some() {
                sleep(PLACEMENT_RETRY_INTERVAL).await;
            }
            self.wait_for_turn().await;
            return Ok(());
        }
        info!(%block, reason = %failure, "a pipeline failed; trying other datanodes");
        self.failures += 1;
        let failing_for = self.first_failure.get_or_insert_with(Instant::now).elapsed();
        if self.failures >= SETUPS_BEFORE_BACKOFF {
            if failing_for >= self.timeout {
                let left = targets.saturating_sub(1);
                return Err(Fault::PipelineLost { block, left, wanted: self.min_replicas, failed: Box::new(failure) });
            }
            sleep(PLACEMENT_RETRY_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits for a turn, or until the deadline, at which one last attempt follows.
    async fn wait_for_turn(&mut self) {
        if self.turn.is_none() {
            let turn = timeout_at(self.deadline, self.client.0.datanodes.retry_turns.acquire()).await;
            self.turn = turn.ok().and_then(Result::ok);
        }
    }
}
