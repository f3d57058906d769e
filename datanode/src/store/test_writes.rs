//! Runs the test write of a volume.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tracing::warn;

use crate::store::error::is_disk_failure;
use crate::store::volume::Volume;
use crate::store::write_check::{CheckState, FILE, INTERVAL, write_and_remove};

impl Volume {
    /// Makes the next test write due now, because a write failed or is slow.
    pub(crate) fn request_write_check(&self) {
        self.write_check.state().due = Instant::now();
    }

    /// Starts a test write if one is due. It runs on a dedicated thread, because a hung disk may block it indefinitely.
    pub(crate) fn start_write_check(self: &Arc<Self>) {
        let mut state = self.write_check.state();
        if self.has_failed() || state.running_since.is_some() || Instant::now() < state.due {
            return;
        }
        let volume = Arc::clone(self);
        match std::thread::Builder::new().name("write-check".to_owned()).spawn(move || volume.run_write_check()) {
            Ok(_) => state.running_since = Some(Instant::now()),
            Err(error) => warn!(storage = %self.storage, %error, "cannot start a test write"),
        }
    }

    fn run_write_check(&self) {
        let written = self.check_present().and_then(|()| write_and_remove(&self.root.join(FILE)));
        // Free space is reported anyway, and a lack of descriptors or memory is not the disk's fault.
        let is_refused =
            |error: &io::Error| matches!(error.kind(), io::ErrorKind::QuotaExceeded | io::ErrorKind::PermissionDenied);
        let error = written.err().filter(|error| is_refused(error) || is_disk_failure(error));
        let error = error.map(|error| self.write_failed("a test write", error).to_string());
        let due = Instant::now() + if error.is_some() { Duration::ZERO } else { INTERVAL };
        *self.write_check.state() = CheckState { due, running_since: None, error };
    }
}
