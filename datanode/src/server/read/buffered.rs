//! Sends a range of a replica through a buffer, one piece in each step.

use std::io;
use std::ops::Range;

use transfer::{Control, Read, ReadPiece};
use types::BlockOffset;

use super::sender::{ReplicaSender, SendError};
use crate::connection::{ConnectionError, FrameWriter};
use crate::range::reply_to;
use crate::store::{ReadMode, ReadableReplica};

/// The size of a piece. It fits in the CPU cache, and keeps the memory of a thousand readers low.
const PIECE_BYTES: u64 = 256 << 10;

pub(super) struct BufferedSender {
    replica: ReadableReplica,
    first: u64,
    unread: Range<u64>,
    /// The bytes that precede the checksums: the head of the piece, and before the first one the reply.
    head: Vec<u8>,
    checksums: Vec<u8>,
    data: Vec<u8>,
}

impl BufferedSender {
    pub(super) fn new(replica: ReadableReplica, request: &Read) -> Self {
        let reply = reply_to(request, replica.extent.length, replica.complete);
        let first = reply.offset.get();
        let unread = first..first + reply.length.get();
        let head = Control::ReadReply(reply).to_frame().into();
        Self { replica, first, unread, head, checksums: Vec::new(), data: Vec::new() }
    }

    fn read_piece(&mut self, mode: ReadMode) -> io::Result<()> {
        let Range { start, end } = self.unread;
        if start < end {
            self.data.resize((end - start).min(PIECE_BYTES) as usize, 0);
            self.replica.read_into(mode, start, &mut self.checksums, &mut self.data)?;
            self.head.extend_from_slice(&ReadPiece::head(BlockOffset::new(start), self.data.len()));
            self.unread.start += self.data.len() as u64;
        }
        Ok(())
    }
}

impl ReplicaSender for BufferedSender {
    fn step(&mut self) -> Result<(), SendError> {
        self.read_piece(ReadMode::Blocking).map_err(SendError::Replica)
    }

    fn step_cached(&mut self) -> bool {
        self.read_piece(ReadMode::CachedOnly).is_ok()
    }

    async fn flush(&mut self, writer: &mut FrameWriter) -> Result<(), ConnectionError> {
        writer.send_parts([&self.head, &self.checksums, &self.data]).await?;
        self.head.clear();
        if !self.is_done() {
            // Cached pieces for a fast reader never wait, and would keep other tasks from this thread.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn bytes_read(&self) -> u64 {
        self.unread.start - self.first
    }

    fn is_done(&self) -> bool {
        self.unread.is_empty()
    }
}
