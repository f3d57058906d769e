//! The runs of extents that `fs encrypt` passes to the compaction task.

use std::collections::VecDeque;
use std::sync::Arc;

use namespace::compaction::ExtentRun;
use nonpoison::Mutex;
use tokio::sync::oneshot;

/// Receives the result of a rewrite. It is dropped if the task is suspended or the term ends.
pub(super) type RewriteReply = oneshot::Sender<Result<(), String>>;

/// The requested rewrites that have not begun. Only one caller adds to them at a time, and it limits their number.
#[derive(Debug, Default)]
pub(crate) struct RewriteQueue {
    /// Held by the caller. Two callers with different keys would undo each other's work.
    pub(crate) caller: Arc<tokio::sync::Mutex<()>>,
    runs: Mutex<VecDeque<(ExtentRun, RewriteReply)>>,
}

impl RewriteQueue {
    /// Requests that a run become one block under the key of its file. Dropping the receiver withdraws the request.
    pub(crate) fn request(&self, run: ExtentRun) -> oneshot::Receiver<Result<(), String>> {
        let (reply, receiver) = oneshot::channel();
        let mut runs = self.runs.lock();
        runs.retain(|(_, reply)| !reply.is_closed());
        runs.push_back((run, reply));
        receiver
    }

    pub(super) fn take(&self) -> Option<(ExtentRun, RewriteReply)> {
        let mut runs = self.runs.lock();
        std::iter::from_fn(|| runs.pop_front()).find(|(_, reply)| !reply.is_closed())
    }

    pub(super) fn clear(&self) {
        self.runs.lock().clear();
    }
}
