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
        snapshot: Arc<SimSnapshot>,
        last_used: Duration,
    },
}

#[derive(Debug, Default)]
struct ExportSlot {
    now: Duration,
    phase: ExportPhase,
    is_requested: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SimExports(Mutex<ExportSlot>);

impl SimExports {
    fn slot(&self) -> MutexGuard<'_, ExportSlot> {
        self.0.lock()
    }

    /// Sets the current time, and drops a snapshot that has been unused for `expiry`.
    pub(crate) fn set_time(&self, now: Duration, expiry: Duration) {
        let mut slot = self.slot();
        slot.now = now;
        if matches!(&slot.phase, ExportPhase::Ready { last_used, .. } if now.saturating_sub(*last_used) >= expiry) {
            slot.phase = ExportPhase::None;
        }
    }

    /// Returns whether a checkpoint was requested since the last call.
    pub(crate) fn take_request(&self) -> bool {
        std::mem::take(&mut self.slot().is_requested)
    }

    pub(crate) fn publish(&self, snapshot: SimSnapshot) {
        let mut slot = self.slot();
        let last_used = slot.now;
        slot.phase = ExportPhase::Ready { snapshot: Arc::new(snapshot), last_used };
    }

    pub(crate) fn get(&self, position: (u64, u64)) -> Option<Arc<SimSnapshot>> {
        let slot = &mut *self.slot();
        match &mut slot.phase {
            ExportPhase::Ready { snapshot, last_used } if snapshot.manifest.at() == position => {
                *last_used = slot.now;
                Some(snapshot.clone())
            }
            _ => None,
        }
    }
}

impl Snapshots for SimExports {
    fn get_or_order(&self, min_index: u64) -> Option<Manifest> {
        let slot = &mut *self.slot();
        match &mut slot.phase {
            ExportPhase::Ready { snapshot, last_used } if snapshot.manifest.index >= min_index => {
                *last_used = slot.now;
                return Some(snapshot.manifest.clone());
            }
            ExportPhase::Creating => return None,
            ExportPhase::Ready { .. } | ExportPhase::None => {}
        }
        slot.phase = ExportPhase::Creating;
        slot.is_requested = true;
        None
    }

    fn hold(&self, truncated: u64) -> Option<u64> {
        match &self.slot().phase {
            ExportPhase::None => None,
            ExportPhase::Creating => Some(truncated),
            ExportPhase::Ready { snapshot, .. } => Some(snapshot.manifest.index),
        }
    }

    fn idle(&self) -> Option<Duration> {
        let slot = self.slot();
        match &slot.phase {
            ExportPhase::Ready { last_used, .. } => Some(slot.now.saturating_sub(*last_used)),
            ExportPhase::None | ExportPhase::Creating => None,
        }
    }
}
