//! The precondition that a handle sends with its changes.

use std::sync::Arc;

use nonpoison::Mutex;
use proto::v1;
use proto::v1::op::Kind as Op;

/// A precondition that can be replaced while its operations are queued. Each attempt to send one uses the current value.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedPrecondition(Arc<Mutex<Option<Box<v1::Precondition>>>>);

impl SharedPrecondition {
    pub(crate) fn set(&self, precondition: Option<v1::Precondition>) {
        *self.0.lock() = precondition.map(Box::new);
    }

    pub(super) fn get(&self) -> Option<Box<v1::Precondition>> {
        self.0.lock().clone()
    }
}

/// Returns whether an operation carries the precondition. The allocation and the release of blocks must not depend on it.
pub(super) const fn applies_to(op: &Op) -> bool {
    matches!(
        op,
        Op::WriteExtents(_)
            | Op::Truncate(_)
            | Op::CloneRange(_)
            | Op::SetAttr(_)
            | Op::SetXattr(_)
            | Op::RemoveXattr(_)
            | Op::SetQuota(_)
            | Op::Delete(_)
    )
}
