//! The second phase of a connection: requests run concurrently, and are answered as they complete.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, BufWriter};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::warn;

use crate::listener::{Connection, discard};
use crate::peer::NbdPeer;
use crate::protocol::reply::EncodedReply;
use crate::protocol::request::{self, DiskCommand, ExportCapabilities, RequestHeader};
use crate::served_disk::{DiskUser, ServedDisk};

/// The maximum number of bytes held by the requests and unsent replies of one connection.
const MEMORY_BUDGET: u32 = 64 << 20;
/// The minimum share of the budget per request, which limits the number of requests.
const MIN_REQUEST_COST: u32 = 256 << 10;
const SOCKET_BUFFER: usize = 64 << 10;
/// The time for which a stopping server still sends replies after the last request has ended.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// A reply that holds its share of the budget until it is sent, which bounds the queue.
type QueuedReply = (EncodedReply, OwnedSemaphorePermit);

/// Serves requests until the client disconnects or `stop` is cancelled. No request is running when it returns.
pub(crate) async fn serve(
    stream: &mut Connection,
    confirmation: &[u8],
    disk: &Arc<ServedDisk>,
    peer: &Arc<NbdPeer>,
    capabilities: ExportCapabilities,
    stop: &CancellationToken,
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let (replies, queue) = mpsc::unbounded_channel();
    let running = TaskTracker::new();
    let closing = stop.child_token();
    let (predecessors, _connected) = disk.order.join(peer);
    let receiving = async {
        let requests = RequestReader {
            user: Arc::new(DiskUser::new(disk.clone(), peer.identity)),
            capabilities,
            budget: Arc::new(Semaphore::new(MEMORY_BUDGET as usize)),
            running: &running,
            replies,
        };
        // Not ended by `closing`: connections that have joined later wait for these predecessors through this one.
        stop.run_until_cancelled(predecessors.wait()).await;
        let received = closing.run_until_cancelled(requests.run(BufReader::with_capacity(SOCKET_BUFFER, reader))).await;
        running.close();
        running.wait().await;
        received.unwrap_or(Ok(()))
    };
    let grace = async {
        stop.cancelled().await;
        running.wait().await;
        tokio::time::sleep(STOP_GRACE).await;
    };
    let sending = async {
        let _stop_receiving = closing.drop_guard_ref();
        tokio::select! {
            sent = send_replies(BufWriter::with_capacity(SOCKET_BUFFER, writer), confirmation, queue) => sent,
            () = grace => Ok(()),
        }
    };
    let (received, sent) = tokio::join!(receiving, sending);
    received.and(sent)
}

/// Reads requests and starts them.
struct RequestReader<'a> {
    user: Arc<DiskUser>,
    capabilities: ExportCapabilities,
    budget: Arc<Semaphore>,
    running: &'a TaskTracker,
    replies: mpsc::UnboundedSender<QueuedReply>,
}

impl RequestReader<'_> {
    async fn run(self, mut reader: impl AsyncRead + Unpin) -> io::Result<()> {
        loop {
            let mut header = [0; request::HEADER_LENGTH];
            reader.read_exact(&mut header).await?;
            let header =
                RequestHeader::parse(&header).ok_or_else(|| io::Error::other("a request has a wrong magic number"))?;
            if header.is_disconnect() {
                return Ok(());
            }
            let command = header.command(&self.capabilities);
            let cost = if matches!(command, Ok(DiskCommand::Read | DiskCommand::Write)) { header.length } else { 0 };
            let permit =
                self.budget.clone().acquire_many_owned(cost.max(MIN_REQUEST_COST)).await.map_err(io::Error::other)?;
            let payload = match command {
                Ok(_) => read_payload(&mut reader, header.payload_length()).await?,
                Err(_) => discard(&mut reader, header.payload_length()).await.map(|()| Bytes::new())?,
            };
            let user = self.user.clone();
            let replies = self.replies.clone();
            let is_structured = self.capabilities.is_structured;
            let change = header.is_change().then(|| user.served.order.begin_change());
            self.running.spawn(async move {
                let _change = change;
                let result = match command {
                    Ok(command) => user.execute(&header, command, payload).await.inspect_err(|error| {
                        warn!(path = %user.served.disk.path, ?command, offset = header.offset, %error, "request failed");
                    }),
                    Err(error) => Err(error),
                };
                // The client may have disconnected.
                drop(replies.send((EncodedReply::new(&header, result, is_structured), permit)));
            });
        }
    }
}

async fn read_payload(reader: &mut (impl AsyncRead + Unpin), length: u32) -> io::Result<Bytes> {
    let mut payload = Vec::with_capacity(length as usize);
    let mut reader = reader.take(length.into());
    while reader.limit() > 0 {
        if reader.read_buf(&mut payload).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(payload.into())
}

async fn send_replies(
    mut writer: impl AsyncWrite + Unpin,
    confirmation: &[u8],
    mut queue: mpsc::UnboundedReceiver<QueuedReply>,
) -> io::Result<()> {
    writer.write_all(confirmation).await?;
    writer.flush().await?;
    while let Some((reply, _permit)) = queue.recv().await {
        writer.write_all(&reply.head).await?;
        writer.write_all(&reply.data).await?;
        if queue.is_empty() {
            writer.flush().await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn payload_is_read_exactly_or_fails() {
        let mut input = &b"datanext"[..];
        assert_eq!(read_payload(&mut input, 4).await.expect("complete"), "data");
        assert_eq!(input, b"next");
        assert_eq!(read_payload(&mut input, 5).await.expect_err("truncated").kind(), io::ErrorKind::UnexpectedEof);
    }
}
