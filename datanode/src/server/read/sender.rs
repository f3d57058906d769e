//! The interface of the two ways to send a range of a replica.

use std::io;

use crate::connection::{ConnectionError, FrameWriter};

pub(super) enum SendError {
    Peer(io::Error),
    Replica(io::Error),
}

/// Sends the reply to a read and its pieces. A step is followed by a flush, until the sender is done.
pub(super) trait ReplicaSender: Send + 'static {
    /// Reads the next part of the range. It blocks, and must run on a disk thread.
    fn step(&mut self) -> Result<(), SendError>;

    /// Runs a step without blocking. Returns `false`, and changes nothing, if that is not possible.
    fn step_cached(&mut self) -> bool;

    /// Does the part of a step that waits for the network.
    fn flush(&mut self, writer: &mut FrameWriter) -> impl Future<Output = Result<(), ConnectionError>> + Send;

    /// Returns the number of data bytes that the steps have read.
    fn bytes_read(&self) -> u64;

    fn is_done(&self) -> bool;
}
