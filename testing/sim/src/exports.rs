//! The snapshots that a member creates for other members when its core requests them.

use std::sync::Arc;
use std::time::Duration;

use consensus::{Manifest, Snapshots};
use nonpoison::{Mutex, MutexGuard};

use crate::state::SimSnapshot;

#[derive(Debug, Default)]
enum ExportPhase {
    #[default]
    None,
    Creating,
    Ready {
        files: Arc<SimSnapshot>,
        last_used: Duration,
    },
}

#[derive(Debug, Default)]
struct ExportSlot {
    now: Duration,
    current: ExportPhase,
    requested: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SimExports(Mutex<ExportSlot>);

impl SimExports {
    fn inner(&self) -> MutexGuard<'_, ExportSlot> {
        self.0.lock()
    }

    /// Sets the current time, and drops a snapshot that has been unused for `expiry`.
    pub(crate) fn set_time(&self, now: Duration, expiry: Duration) {
        let mut inner = self.inner();
        inner.now = now;
        if matches!(&inner.current, ExportPhase::Ready { last_used, .. } if now.saturating_sub(*last_used) >= expiry) {
            inner.current = ExportPhase::None;
        }
    }

    /// Returns whether a checkpoint was requested since the last call.
    pub(crate) fn take_request(&self) -> bool {
        std::mem::take(&mut self.inner().requested)
    }

    pub(crate) fn publish(&self, files: SimSnapshot) {
        let mut inner = self.inner();
        let last_used = inner.now;
        inner.current = ExportPhase::Ready { files: Arc::new(files), last_used };
    }

    pub(crate) fn get(&self, position: (u64, u64)) -> Option<Arc<SimSnapshot>> {
        let inner = &mut *self.inner();
        match &mut inner.current {
            ExportPhase::Ready { files, last_used } if files.manifest.at() == position => {
                *last_used = inner.now;
                Some(files.clone())
            }
            _ => None,
        }
    }
}

impl Snapshots for SimExports {
    fn get_or_order(&self, min_index: u64) -> Option<Manifest> {
        let inner = &mut *self.inner();
        match &mut inner.current {
            ExportPhase::Ready { files, last_used } if files.manifest.index >= min_index => {
                *last_used = inner.now;
                return Some(files.manifest.clone());
            }
            ExportPhase::Creating => return None,
            ExportPhase::Ready { .. } | ExportPhase::None => {}
        }
        inner.current = ExportPhase::Creating;
        inner.requested = true;
        None
    }

    fn hold(&self, truncated: u64) -> Option<u64> {
        match &self.inner().current {
            ExportPhase::None => None,
            ExportPhase::Creating => Some(truncated),
            ExportPhase::Ready { files, .. } => Some(files.manifest.index),
        }
    }

    fn idle(&self) -> Option<Duration> {
        let inner = self.inner();
        match &inner.current {
            ExportPhase::Ready { last_used, .. } => Some(inner.now.saturating_sub(*last_used)),
            ExportPhase::None | ExportPhase::Creating => None,
        }
    }
}
