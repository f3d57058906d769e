//! The result of one simulation, which its process prints as its last line.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, Write as _};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The kind of promise that a run has broken. A plan is shrunk as long as the same one fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Oracle {
    /// A read returned something that the history of calls does not explain.
    Content,
    /// Synced bytes are on too few disks, although none has lost data.
    Copies,
    /// A call failed, although the cluster must tolerate all faults so far.
    Availability,
    /// Calls stay slow while a tolerable fault lasts.
    Latency,
    /// The cluster or a program did not recover after the faults.
    Liveness,
    /// Data did not survive the losses that a healthy cluster tolerates.
    Redundancy,
    /// The wrong clock of one machine has moved the time of the cluster.
    Time,
    /// Replicas remain after their files were removed.
    Garbage,
    /// A process panicked, blocked or ended without a cause.
    Crash,
    /// Two runs of the plan differ.
    Determinism,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) oracle: Oracle,
    pub(crate) message: String,
}

impl Oracle {
    pub(crate) fn failure(self, message: impl fmt::Display) -> Failure {
        Failure { oracle: self, message: message.to_string() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.oracle, self.message)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) failure: Option<Failure>,
    pub(crate) simulated: Duration,
    pub(crate) switches: u64,
    pub(crate) digest: u64,
    /// The events and pairs of events that have occurred.
    pub(crate) reached: BTreeSet<String>,
}

impl Outcome {
    /// Prints the outcome and ends the process. Destructors and exit handlers do not run: they would wait for threads
    /// that are never scheduled again.
    pub(crate) fn exit(mut self) -> ! {
        if let Some(progress) = virtual_os::progress() {
            (self.simulated, self.switches, self.digest) = (progress.time, progress.switches, progress.digest);
        }
        let line = serde_json::to_string(&self).expect("an outcome has only numbers and text");
        // The search may have been killed. A panic would end only this thread, and the others would run for ever.
        let _ = writeln!(io::stdout(), "{line}");
        // SAFETY: `_exit` has no preconditions.
        unsafe { libc::_exit(0) }
    }
}

impl From<Failure> for Outcome {
    fn from(failure: Failure) -> Self {
        Self { failure: Some(failure), ..Self::default() }
    }
}
