//! Processes a bounded number of files concurrently. A failure on one file does not stop the others.

use tokio::task::JoinSet;

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;

/// The maximum total weight of the tasks in flight. A small file weighs 1: it mostly waits for disk syncs, which many
/// files can share.
const MAX_WEIGHT: usize = 64;
/// The weight of a large file, which buffers megabytes in memory.
const LARGE_FILE_WEIGHT: usize = 4;
/// The maximum length of a small file in bytes.
const MAX_SMALL_FILE_BYTES: u64 = 1 << 20;

/// Runs tasks concurrently up to a weight limit. Dropping the pool aborts them.
#[derive(Debug)]
pub(crate) struct TaskPool {
    tasks: JoinSet<(usize, Result<(), CliError>)>,
    /// The total weight of the running tasks.
    total_weight: usize,
    failures: FailureTracker,
}

impl TaskPool {
    pub(crate) fn new(failures: FailureTracker) -> Self {
        Self { tasks: JoinSet::new(), total_weight: 0, failures }
    }

    /// Waits for capacity, and starts a task for a file of `length` bytes.
    pub(crate) async fn start(
        &mut self,
        length: u64,
        work: impl Future<Output = Result<(), CliError>> + Send + 'static,
    ) -> Result<(), CliError> {
        let weight = if length > MAX_SMALL_FILE_BYTES { LARGE_FILE_WEIGHT } else { 1 };
        while self.total_weight + weight > MAX_WEIGHT {
            self.join_one().await?;
        }
        self.total_weight += weight;
        self.tasks.spawn(async move { (weight, work.await) });
        Ok(())
    }

    /// Reports a failure that occurred outside a task.
    pub(crate) fn record_failure(&mut self, failure: CliError) -> Result<(), CliError> {
        self.failures.add(failure)
    }

    /// Waits for all running tasks.
    pub(crate) async fn drain(&mut self) -> Result<(), CliError> {
        while !self.tasks.is_empty() {
            self.join_one().await?;
        }
        Ok(())
    }

    /// Waits for all running tasks and returns the collected failures.
    pub(crate) async fn finish(mut self) -> Result<FailureTracker, CliError> {
        self.drain().await?;
        Ok(self.failures)
    }

    async fn join_one(&mut self) -> Result<(), CliError> {
        match self.tasks.join_next().await {
            None => Ok(()),
            Some(Ok((weight, result))) => {
                self.total_weight -= weight;
                result.or_else(|failure| self.failures.add(failure))
            }
            Some(Err(error)) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                Err(_) => Ok(()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_failure_does_not_stop_the_others() {
        let mut pool = TaskPool::new(FailureTracker::default());
        let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
        for index in 0..40 {
            let sender = sender.clone();
            let work = async move {
                sender.send(index).expect("the receiver is open");
                if index == 3 { Err(CliError::Failed("3: odd".into())) } else { Ok(()) }
            };
            pool.start(0, work).await.expect("below the failure limit");
        }
        assert!(matches!(pool.finish().await.expect("below the failure limit").result(), Err(CliError::Reported)));
        drop(sender);
        let mut completed_tasks = 0;
        while receiver.recv().await.is_some() {
            completed_tasks += 1;
        }
        assert_eq!(completed_tasks, 40);
    }
}
