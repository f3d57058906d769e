//! The progress of the reconciliation of a restored state with the disks, which other tasks must wait for.

use std::collections::BTreeSet;

use nonpoison::Mutex;
use types::StorageId;

#[derive(Debug, Default)]
pub(crate) struct RestoreStatus(Mutex<RestoreState>);

#[derive(Debug, Default)]
struct RestoreState {
    /// The volumes that the state records as reconciled; absent if it was never restored.
    reconciled: Option<BTreeSet<StorageId>>,
    /// The number of live volumes that are not reconciled yet.
    pending: usize,
}

impl RestoreStatus {
    pub(super) fn set_reconciled(&self, reconciled: Option<BTreeSet<StorageId>>) {
        self.0.lock().reconciled = reconciled;
    }

    pub(super) fn set_pending(&self, pending: usize) {
        self.0.lock().pending = pending;
    }

    pub(super) fn clear(&self) {
        *self.0.lock() = RestoreState::default();
    }

    pub(super) fn is_restored(&self) -> bool {
        self.0.lock().reconciled.is_some()
    }

    /// Returns whether the state may list replicas that a volume had deleted before the restore, or lack stripes that the volume describes.
    pub(super) fn is_unreconciled(&self, storage: StorageId) -> bool {
        self.0.lock().reconciled.as_ref().is_some_and(|reconciled| !reconciled.contains(&storage))
    }

    pub(super) fn pending(&self) -> usize {
        self.0.lock().pending
    }

    pub(crate) fn is_reconciling(&self) -> bool {
        self.pending() > 0
    }
}
