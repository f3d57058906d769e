//! Lets a command continue after a failure on one of many files.

use super::exit::CliError;
use super::progress::ProgressDisplay;

/// The number of persistent failures after which the command gives up.
const MAX_PERSISTENT_FAILURES: u64 = 20;

/// Counts the failures that were reported without stopping the command.
#[derive(Debug, Default)]
pub(crate) struct FailureTracker {
    count: u64,
    /// The number of failures whose cause affects all files.
    persistent: u64,
    progress: Option<ProgressDisplay>,
}

impl FailureTracker {
    /// Makes further failures print above the progress bar.
    pub(crate) fn with_progress(self, progress: &ProgressDisplay) -> Self {
        Self { progress: Some(progress.clone()), ..self }
    }

    /// Reports one failure. Returns an error if the command must stop, because the cluster or the disk keeps failing or
    /// the output is closed.
    pub(crate) fn add(&mut self, failure: CliError) -> Result<(), CliError> {
        let (message, is_persistent) = match failure {
            CliError::Failed(message) | CliError::Usage(message) => (message, false),
            CliError::Persistent(message) => (message, true),
            fatal @ (CliError::OutputClosed | CliError::Reported | CliError::Unhealthy) => return Err(fatal),
        };
        self.print_error(&message);
        self.count += 1;
        self.persistent += u64::from(is_persistent);
        if self.persistent == MAX_PERSISTENT_FAILURES {
            self.print_error(&format!("stopped after {MAX_PERSISTENT_FAILURES} failures of this kind"));
            return Err(CliError::Reported);
        }
        Ok(())
    }

    fn print_error(&self, line: &str) {
        match &self.progress {
            Some(progress) => progress.suspend(|| super::exit::print_error(line)),
            None => super::exit::print_error(line),
        }
    }

    /// Returns the result of the command: an error if any failure was reported.
    pub(crate) fn result(self) -> Result<(), CliError> {
        if self.count == 0 { Ok(()) } else { Err(CliError::Reported) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_persistent_failures_stop_the_command() {
        let mut failures = FailureTracker::default();
        for _ in 0..2 * MAX_PERSISTENT_FAILURES {
            failures.add(CliError::Failed(String::new())).expect("per-file failures do not stop the command");
        }
        for _ in 1..MAX_PERSISTENT_FAILURES {
            failures.add(CliError::Persistent(String::new())).expect("below the failure limit");
        }
        assert!(matches!(failures.add(CliError::Persistent(String::new())), Err(CliError::Reported)));
    }
}
