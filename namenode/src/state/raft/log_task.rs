//! The queue from the driver to the log thread.

use consensus::LogWrite;
use crossbeam_channel::Sender as SignalSender;

/// The capacity of the log queue. It fills only if the disk has stalled; the raft thread then blocks, and the other
/// members elect a new leader.
pub(super) const QUEUE_CAPACITY: usize = 1024;

pub(super) enum LogTask {
    Write(LogWrite),
    Truncate {
        index: u64,
        term: u64,
    },
    /// Erases the discarded entries if these include `index`, and then signals. Otherwise it drops the sender.
    Erase {
        index: u64,
        erased: tokio::sync::oneshot::Sender<()>,
    },
    /// Signals when all earlier tasks are done.
    Barrier(SignalSender<()>),
}
