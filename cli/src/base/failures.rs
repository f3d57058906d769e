//! Lets a command continue after a failure on one of many files.

use super::exit::Failure;
use super::progress::Progress;

/// The work ends after so many failures for reasons that concern all files.
const TOO_MANY: u64 = 20;

/// Failures that were reported while the work went on.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    count: u64,
    /// The number of failures whose cause affects all files.
    lasting: u64,
    progress: Option<Progress>,
}

impl Failures {
    /// The same failures; further ones are printed above the progress.
    pub(crate) fn shown_on(self, progress: &Progress) -> Self {
        Self { progress: Some(progress.clone()), ..self }
    }

    /// Reports one failure. Ends the work when the cluster or the disk keeps failing, or when the output is closed.
    pub(crate) fn add(&mut self, failure: Failure) -> Result<(), Failure> {
        let (line, lasting) = match failure {
            Failure::Failed(line) | Failure::Usage(line) => (line, false),
            Failure::Lasting(line) => (line, true),
            over @ (Failure::OutputClosed | Failure::Reported | Failure::Unhealthy) => return Err(over),
        };
        self.complain(&line);
        self.count += 1;
        self.lasting += u64::from(lasting);
        if self.lasting == TOO_MANY {
            self.complain(&format!("stopped after {TOO_MANY} failures of this kind"));
            return Err(Failure::Reported);
        }
        Ok(())
    }

    fn complain(&self, line: &str) {
        match &self.progress {
            Some(progress) => progress.suspend(|| super::exit::complain(line)),
            None => super::exit::complain(line),
        }
    }

    /// The end of the command.
    pub(crate) fn result(self) -> Result<(), Failure> {
        if self.count == 0 { Ok(()) } else { Err(Failure::Reported) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_lasting_failures_stop_the_work() {
        let mut failures = Failures::default();
        for _ in 0..2 * TOO_MANY {
            failures.add(Failure::Failed(String::new())).expect("the other files may be fine");
        }
        for _ in 1..TOO_MANY {
            failures.add(Failure::Lasting(String::new())).expect("not too many yet");
        }
        assert!(matches!(failures.add(Failure::Lasting(String::new())), Err(Failure::Reported)));
    }
}
