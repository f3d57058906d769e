//! A periodic test write, which finds disks that hang or refuse new files although they have free space.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tracing::warn;

use super::error::is_failing;
use super::volume::Volume;

const INTERVAL: Duration = Duration::from_secs(60);
/// A volume counts as stalled while a test write takes longer.
const DEADLINE: Duration = Duration::from_secs(10);
const FILE: &str = "write-check";

#[derive(Debug)]
pub(super) struct WriteCheck(Mutex<CheckState>);

#[derive(Debug)]
struct CheckState {
    due: Instant,
    running_since: Option<Instant>,
    /// Of the last test write.
    error: Option<String>,
}

impl WriteCheck {
    pub(super) fn new() -> Self {
        Self(Mutex::new(CheckState { due: Instant::now() + INTERVAL, running_since: None, error: None }))
    }

    fn state(&self) -> MutexGuard<'_, CheckState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.state().running_since.is_some_and(|since| since.elapsed() > DEADLINE)
    }

    pub(super) fn error(&self) -> Option<String> {
        self.state().error.clone()
    }
}

impl Volume {
    /// Makes the next test write due now, because a write failed or is slow.
    pub(crate) fn request_write_check(&self) {
        self.write_check.state().due = Instant::now();
    }

    /// Starts a test write if one is due. It has a thread of its own, which a hung disk may keep.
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
        let error = written.err().filter(|error| is_refused(error) || is_failing(error));
        let error = error.map(|error| self.write_failed("a test write", error).to_string());
        let due = Instant::now() + if error.is_some() { Duration::ZERO } else { INTERVAL };
        *self.write_check.state() = CheckState { due, running_since: None, error };
    }
}

fn write_and_remove(path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    fs::remove_file(path)?;
    file.write_all(&[1; 4096])?;
    file.sync_data()
}
