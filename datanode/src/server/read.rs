//! Serves one read: checksums from the table, data by `sendfile`, or from a buffer if the connection is encrypted.

use std::fmt;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, pread, retry_on_intr};
use rustix::net::SendFlags;
use tokio::io::Interest;
use tokio::time::{Instant, timeout};
use tracing::warn;
use transfer::frame::MAX_DATA;
use transfer::{Control, Failed, Read, ReadPiece};
use types::token::Right;
use types::{BlockOffset, Code, StorageId};

use super::{ConnectionAction, decode};
use crate::connection::{ConnectionError, SEND_DEADLINE, TransferConnection};
use crate::node::NodeContext;
use crate::range::reply_to;
use crate::store::{ReadableReplica, StoreError, Volume};

/// The maximum number of bytes that one disk job sends, so that concurrent reads share the threads fairly.
const MAX_BYTES_PER_JOB: u64 = 8 << 20;
/// The size of a piece on an encrypted connection. It fits in the CPU cache, and keeps the memory of a thousand readers
/// low.
const ENCRYPTED_PIECE: usize = 256 << 10;

pub(super) async fn serve(
    node: &Arc<NodeContext>,
    client: &mut TransferConnection,
    request: Read,
) -> Result<ConnectionAction, ConnectionError> {
    let Read { block, generation, ref token, .. } = request;
    // A request without the read right may come from a datanode that copies the replica.
    let is_client = node.tokens.check(token, block, generation, &[Right::Read]).is_ok();
    if !is_client && let Err(error) = node.tokens.check(token, block, generation, &[Right::Read, Right::Copy]) {
        return refuse(node, client, request.storage, error.code(), error).await;
    }
    if request.storage.is_decoder() {
        return decode::serve(node, client, &request, is_client).await.map(|()| ConnectionAction::Continue);
    }
    let Some(volume) = node.volumes.get(&request.storage) else {
        return refuse(node, client, request.storage, Code::NoSuchBlock, "the storage is not on this node").await;
    };
    // The disk threads get their own descriptor, because the connection may be dropped while they send.
    let socket =
        client.writer.unencrypted_socket().map(|stream| stream.as_fd().try_clone_to_owned()).transpose()?.map(Arc::new);
    let job_socket = socket.clone();
    let job_volume = Arc::clone(volume);
    let job_request = request.clone();
    let mut submitted_at = Instant::now();
    let first_job = volume.disk.run(move || {
        let mut sender = ReplicaSender::start(
            &job_volume,
            &job_request,
            if job_socket.is_some() { MAX_DATA } else { ENCRYPTED_PIECE },
        )?;
        let progress = sender.step(job_socket.as_deref());
        Ok::<_, StoreError>((sender, progress))
    });
    let (mut sender, mut progress) = match first_job.await {
        Ok(Ok(state)) => state,
        Ok(Err(error)) => {
            if error.is_damage() {
                report(node, &request, &error);
            } else if matches!(error, StoreError::Io { .. }) {
                volume.suspect(request.block, request.generation);
            }
            return refuse(node, client, request.storage, error.code(), error).await;
        }
        Err(error) => return refuse(node, client, request.storage, Code::Io, error).await,
    };
    let mut counted_offset = sender.first;
    loop {
        node.metrics.sent.inc_by(sender.next - counted_offset);
        if is_client {
            node.client_reads.record_bytes(sender.next - counted_offset, submitted_at.elapsed());
        }
        counted_offset = sender.next;
        match progress {
            Ok(SendProgress::Done) => {
                node.metrics.count_read(None);
                return Ok(ConnectionAction::Continue);
            }
            Ok(SendProgress::Yielded) => {}
            Ok(SendProgress::Blocked) => wait_until_writable(client).await?,
            Ok(SendProgress::Filled) => {
                client.writer.send_bytes(&sender.head).await?;
                sender.head.clear();
                if sender.next == sender.end {
                    node.metrics.count_read(None);
                    return Ok(ConnectionAction::Continue);
                }
            }
            Err(SendError::Peer(error)) => return Err(error.into()),
            Err(SendError::Replica(error)) => {
                // No error can be sent in the middle of a frame, so the connection is closed.
                report(node, &request, &error);
                node.metrics.count_read(Some(Code::Io));
                return Ok(ConnectionAction::Close);
            }
        }
        let job_socket = socket.clone();
        submitted_at = Instant::now();
        let step = volume.disk.run(move || {
            let progress = sender.step(job_socket.as_deref());
            (sender, progress)
        });
        let Ok(step) = step.await else { return Ok(ConnectionAction::Close) };
        (sender, progress) = step;
    }
}

/// Logs an unreadable replica and reports it to the leader as damaged.
pub(super) fn report(node: &NodeContext, request: &Read, error: &dyn fmt::Display) {
    let Read { block, generation, storage, .. } = request;
    warn!(%block, %generation, %storage, %error, "cannot read a replica");
    node.report_damaged_replica(*storage, *block, *generation);
}

async fn refuse(
    node: &NodeContext,
    client: &mut TransferConnection,
    storage: StorageId,
    code: Code,
    reason: impl fmt::Display,
) -> Result<ConnectionAction, ConnectionError> {
    node.metrics.count_read(Some(code));
    client.writer.send(&Control::Failed(Failed::new(storage, code, reason))).await?;
    Ok(ConnectionAction::Continue)
}

/// Waits until the socket is writable. The disk threads bypass the runtime when they write, so its cached readiness is
/// checked against the kernel.
async fn wait_until_writable(client: &TransferConnection) -> Result<(), ConnectionError> {
    let stream = client.writer.unencrypted_socket().expect("only unencrypted connections block in disk threads");
    let ready = stream.async_io(Interest::WRITABLE, || {
        let mut fds = [PollFd::new(stream, PollFlags::OUT)];
        match poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))? {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            _ => Ok(()),
        }
    });
    Ok(timeout(SEND_DEADLINE, ready).await.map_err(|_| ConnectionError::TimedOut { description: "sending" })??)
}

/// The outcome of one step of a read.
#[derive(Debug, Clone, Copy)]
enum SendProgress {
    Done,
    /// The socket is full.
    Blocked,
    /// The job has reached its byte limit and yields to other jobs.
    Yielded,
    /// The next bytes are in `head`, to be encrypted and sent.
    Filled,
}

enum SendError {
    Peer(io::Error),
    Replica(io::Error),
}

/// The state of a read in progress.
struct ReplicaSender {
    replica: ReadableReplica,
    /// The bytes that precede the next data: the reply, the head of the piece and its checksums. `head_sent` of them
    /// have been sent.
    head: Vec<u8>,
    head_sent: usize,
    first: u64,
    next: u64,
    piece_end: u64,
    end: u64,
    /// The maximum number of data bytes in a piece.
    max_piece_length: u64,
}

impl ReplicaSender {
    fn start(volume: &Volume, request: &Read, max_piece_length: usize) -> Result<Self, StoreError> {
        let replica = volume.open_prefix(request.block, request.generation)?;
        let reply = reply_to(request, replica.extent.length, replica.complete);
        let start = reply.offset.get();
        let end = reply.offset.get() + reply.length.get();
        Ok(Self {
            replica,
            head: Control::ReadReply(reply).to_frame().to_vec(),
            head_sent: 0,
            first: start,
            next: start,
            piece_end: start,
            end,
            max_piece_length: max_piece_length as u64,
        })
    }

    /// Sends until the read ends, the socket blocks or the job reaches its byte limit. Without a socket, reads the next
    /// piece into `head`.
    fn step(&mut self, socket: Option<&OwnedFd>) -> Result<SendProgress, SendError> {
        let Some(socket) = socket else {
            return self.fill().map(|()| SendProgress::Filled).map_err(SendError::Replica);
        };
        let mut budget = MAX_BYTES_PER_JOB;
        loop {
            if self.next == self.piece_end && self.next < self.end {
                self.next_piece().map_err(SendError::Replica)?;
            }
            while self.head_sent < self.head.len() {
                let more_flag = if self.next < self.piece_end { SendFlags::MORE } else { SendFlags::empty() };
                let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT | more_flag;
                match rustix::net::send(socket, &self.head[self.head_sent..], flags) {
                    Ok(bytes_sent) => self.head_sent += bytes_sent,
                    Err(Errno::WOULDBLOCK) => return Ok(SendProgress::Blocked),
                    Err(Errno::INTR) => {}
                    Err(errno) => return Err(SendError::Peer(errno.into())),
                }
            }
            if self.next == self.end {
                return Ok(SendProgress::Done);
            }
            if budget == 0 {
                return Ok(SendProgress::Yielded);
            }
            let mut position = self.replica.data(self.next);
            let count = (self.piece_end - self.next).min(budget);
            match rustix::fs::sendfile(socket, &self.replica.file, Some(&mut position), count as usize) {
                Ok(0) => return Err(SendError::Replica(io::ErrorKind::UnexpectedEof.into())),
                Ok(bytes_sent) => {
                    self.next += bytes_sent as u64;
                    budget -= (bytes_sent as u64).min(budget);
                }
                Err(Errno::WOULDBLOCK) => return Ok(SendProgress::Blocked),
                Err(Errno::INTR) => {}
                Err(errno @ Errno::IO) => return Err(SendError::Replica(errno.into())),
                Err(errno) => return Err(SendError::Peer(errno.into())),
            }
        }
    }

    fn fill(&mut self) -> io::Result<()> {
        if self.next < self.end {
            self.next_piece()?;
        }
        let data_start = self.head.len();
        let end = data_start + (self.piece_end - self.next) as usize;
        let file_offset = self.replica.data(self.next);
        self.head.reserve_exact(end - data_start);
        // Read into the spare capacity to avoid zeroing it first.
        while self.head.len() < end {
            let position = file_offset + (self.head.len() - data_start) as u64;
            if retry_on_intr(|| pread(&self.replica.file, spare_capacity(&mut self.head), position))? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        self.head.truncate(end);
        self.next = self.piece_end;
        Ok(())
    }

    fn next_piece(&mut self) -> io::Result<()> {
        let length = (self.end - self.next).min(self.max_piece_length);
        if self.head_sent == self.head.len() {
            self.head.clear();
            self.head_sent = 0;
        }
        self.head.extend_from_slice(&ReadPiece::head(BlockOffset::new(self.next), length as usize));
        self.replica.read_checksums(self.next, length, &mut self.head)?;
        self.piece_end = self.next + length;
        Ok(())
    }
}
