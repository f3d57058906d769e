//! Sends a range of a replica to a plain connection with `sendfile`.

use std::io;
use std::os::fd::OwnedFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::SendFlags;
use tokio::io::Interest;
use tokio::time::timeout;
use transfer::frame::MAX_DATA;
use transfer::{Control, Read, ReadPiece};
use types::BlockOffset;

use super::sender::{ReplicaSender, SendError};
use crate::connection::{ConnectionError, FrameWriter, SEND_DEADLINE};
use crate::range::reply_to;
use crate::store::ReadableReplica;

/// The maximum number of bytes that one disk job sends, so that concurrent reads share the threads fairly.
const MAX_BYTES_PER_JOB: u64 = 8 << 20;

pub(super) struct ZeroCopySender {
    replica: ReadableReplica,
    socket: OwnedFd,
    /// The bytes that precede the next data: the reply, the head of the piece and its checksums. `head_sent` of them
    /// have been sent.
    head: Vec<u8>,
    head_sent: usize,
    first: u64,
    next: u64,
    piece_end: u64,
    end: u64,
    /// Whether the last step has ended at a full socket.
    is_blocked: bool,
}

impl ZeroCopySender {
    pub(super) fn new(replica: ReadableReplica, request: &Read, socket: OwnedFd) -> Self {
        let reply = reply_to(request, replica.extent.length, replica.complete);
        let first = reply.offset.get();
        let end = first + reply.length.get();
        let head = Control::ReadReply(reply).to_frame().into();
        Self { replica, socket, head, head_sent: 0, first, next: first, piece_end: first, end, is_blocked: false }
    }

    /// Sends a part of the head, or else up to `limit` bytes of data.
    fn send_some(&mut self, limit: u64) -> Result<(), SendError> {
        let is_head = self.head_sent < self.head.len();
        let result = if is_head {
            let more_flag = if self.next < self.piece_end { SendFlags::MORE } else { SendFlags::empty() };
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT | more_flag;
            rustix::net::send(&self.socket, &self.head[self.head_sent..], flags)
        } else {
            let mut position = self.replica.data(self.next);
            let count = (self.piece_end - self.next).min(limit) as usize;
            rustix::fs::sendfile(&self.socket, &self.replica.file, Some(&mut position), count)
        };
        match result {
            Ok(bytes_sent) if is_head => self.head_sent += bytes_sent,
            Ok(0) => return Err(SendError::Replica(io::ErrorKind::UnexpectedEof.into())),
            Ok(bytes_sent) => self.next += bytes_sent as u64,
            Err(Errno::WOULDBLOCK) => self.is_blocked = true,
            Err(Errno::INTR) => {}
            Err(errno @ Errno::IO) if !is_head => return Err(SendError::Replica(errno.into())),
            Err(errno) => return Err(SendError::Peer(errno.into())),
        }
        Ok(())
    }

    fn next_piece(&mut self) -> io::Result<()> {
        let length = (self.end - self.next).min(MAX_DATA as u64);
        self.head.drain(..std::mem::take(&mut self.head_sent));
        self.head.extend_from_slice(&ReadPiece::head(BlockOffset::new(self.next), length as usize));
        self.replica.read_checksums(self.next, length, &mut self.head)?;
        self.piece_end = self.next + length;
        Ok(())
    }
}

impl ReplicaSender for ZeroCopySender {
    /// Sends until the read ends, the socket is full or the job has reached its limit.
    fn step(&mut self) -> Result<(), SendError> {
        let job_end = self.next + MAX_BYTES_PER_JOB;
        self.is_blocked = false;
        while !self.is_done() && !self.is_blocked && self.next < job_end {
            if self.next == self.piece_end && self.next < self.end {
                self.next_piece().map_err(SendError::Replica)?;
            }
            self.send_some(job_end - self.next)?;
        }
        Ok(())
    }

    fn step_cached(&mut self) -> bool {
        false
    }

    /// Waits until the socket is writable. The disk threads bypass the runtime when they write, so its cached readiness is
    /// checked against the kernel.
    async fn flush(&mut self, writer: &mut FrameWriter) -> Result<(), ConnectionError> {
        if !self.is_blocked {
            return Ok(());
        }
        let stream = writer.unencrypted_socket().expect("only unencrypted connections block in disk threads");
        let ready = stream.async_io(Interest::WRITABLE, || {
            let mut fds = [PollFd::new(stream, PollFlags::OUT)];
            match poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))? {
                0 => Err(io::ErrorKind::WouldBlock.into()),
                _ => Ok(()),
            }
        });
        Ok(timeout(SEND_DEADLINE, ready).await.map_err(|_| ConnectionError::TimedOut { description: "sending" })??)
    }

    fn bytes_read(&self) -> u64 {
        self.next - self.first
    }

    fn is_done(&self) -> bool {
        self.next == self.end && self.head_sent == self.head.len()
    }
}
