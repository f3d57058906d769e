//! A periodic test write, which finds disks that hang or refuse new files although they have free space.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};

pub(super) const INTERVAL: Duration = Duration::from_secs(60);
/// The duration of a test write after which the volume counts as stalled.
const DEADLINE: Duration = Duration::from_secs(10);
pub(super) const FILE: &str = "write-check";

#[derive(Debug)]
pub(super) struct WriteCheck(Mutex<CheckState>);

#[derive(Debug)]
pub(super) struct CheckState {
    pub(super) due: Instant,
    pub(super) running_since: Option<Instant>,
    /// The error of the last test write.
    pub(super) error: Option<String>,
}

impl WriteCheck {
    pub(super) fn new() -> Self {
        Self(Mutex::new(CheckState { due: Instant::now() + INTERVAL, running_since: None, error: None }))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, CheckState> {
        self.0.lock()
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.state().running_since.is_some_and(|since| since.elapsed() > DEADLINE)
    }

    pub(super) fn error(&self) -> Option<String> {
        self.state().error.clone()
    }
}

pub(super) fn write_and_remove(path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    fs::remove_file(path)?;
    file.write_all(&[1; 4096])?;
    file.sync_data()
}
