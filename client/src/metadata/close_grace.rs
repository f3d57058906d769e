//! Waits briefly for a file to be closed.
//!
//! The kernel reports the release of a file to a mount after close(2) has returned, and the mount reports it to the cluster in a batch.
//! A program that closes a file and then changes it through another interface must not find it open.

use std::time::Duration;

use proto::v1::op::Kind as Op;
use tokio::time::Instant;
use types::{CLOSE_GRACE, Code};

use crate::model::error::Fault;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether the cluster refuses an operation while a mount has its file open for writing.
pub(super) const fn applies_to(op: &Op) -> bool {
    matches!(
        op,
        Op::Publish(_)
            | Op::CompleteUpload(_)
            | Op::RenameKey(_)
            | Op::DeleteKey(_)
            | Op::DeleteVersion(_)
            | Op::SetObjectLock(_)
    )
}

/// Repeats an attempt while it fails with [`Code::LeaseHeld`], for at most [`CLOSE_GRACE`].
pub(crate) async fn retry<T, F: Future<Output = Result<T, Fault>>>(attempt: impl Fn() -> F) -> Result<T, Fault> {
    let deadline = Instant::now() + CLOSE_GRACE;
    loop {
        match attempt().await {
            Err(fault) if fault.code() == Code::LeaseHeld && Instant::now() < deadline => {}
            result => return result,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
