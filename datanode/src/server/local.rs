//! Passes file descriptors of replicas to readers on this machine.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use transfer::message::{HelloAck, VERSION};
use transfer::{Control, Failed, Frame, OpenLocal, OpenedLocal, Read};
use types::token::Right;
use types::{BlockOffset, ByteSize, Code};

use super::{ACCEPT_PAUSE, NO_STORAGE, read};
use crate::local::{LocalListener, send_with_descriptor};
use crate::node::NodeContext;
use crate::store::{ReadableReplica, StoreError};

/// The maximum number of concurrent connections, unless a quarter of those of the transfer server is less. Further ones wait.
const MAX_CONNECTIONS: usize = 256;
/// The timeout of a whole exchange. A reader that exceeds it falls back to the network.
const DEADLINE: Duration = Duration::from_secs(10);
/// The buffer space reserved for each read from the socket, in bytes.
const READ_SIZE: usize = 1 << 10;

/// Serves the local socket until `stop` is cancelled, and then closes all connections.
pub(crate) async fn serve(node: Arc<NodeContext>, local: LocalListener, stop: CancellationToken) {
    let capacity = Arc::new(Semaphore::new(MAX_CONNECTIONS.min(node.budget.connections.div_ceil(4))));
    let mut connections = JoinSet::new();
    loop {
        let accept = async {
            let capacity = Arc::clone(&capacity).acquire_owned().await.expect("the semaphore is never closed");
            (local.listener.accept().await, capacity)
        };
        tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => {}
            (accept, capacity) = accept => match accept {
                Ok((stream, _)) => {
                    let node = Arc::clone(&node);
                    connections.spawn(async move {
                        match timeout(DEADLINE, serve_connection(&node, stream)).await {
                            Ok(Ok(())) => {}
                            Ok(Err(error)) => debug!(%error, "local connection closed"),
                            Err(_) => debug!("local connection timed out"),
                        }
                        drop(capacity);
                    });
                }
                Err(error) => {
                    warn!(%error, "cannot accept a local connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    connections.shutdown().await;
}

/// Serves the handshake and one request.
async fn serve_connection(node: &Arc<NodeContext>, mut stream: UnixStream) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    let Some(Control::Hello(hello)) = next_control(&mut stream, &mut buffer).await? else {
        return send_failure(
            &mut stream,
            Failed::new(NO_STORAGE, Code::InvalidArgument, "the first message must be a hello"),
        )
        .await;
    };
    if let Err(reason) = hello.check(node.cluster) {
        return send_failure(&mut stream, Failed::new(NO_STORAGE, Code::Incompatible, reason)).await;
    }
    stream.write_all(&Control::HelloAck(HelloAck { version: VERSION }).to_frame()).await?;
    let Some(Control::OpenLocal(request)) = next_control(&mut stream, &mut buffer).await? else {
        return send_failure(
            &mut stream,
            Failed::new(NO_STORAGE, Code::InvalidArgument, "this socket accepts only requests to open replica files"),
        )
        .await;
    };
    let result = open(node, &request).await;
    node.metrics.count_local_open(result.as_ref().err().map(|failure| failure.code));
    match result {
        Ok(replica) => {
            let length = ByteSize::new(replica.extent.length);
            let data = replica.data(0);
            let checksums = replica.checksum_offset(0);
            let reply = Control::OpenedLocal(OpenedLocal { length, data, words: checksums });
            send_with_descriptor(&stream, &reply.to_frame(), &replica.file).await
        }
        Err(failure) => send_failure(&mut stream, failure).await,
    }
}

/// Opens the requested replica. Fails unless the token permits reading and the replica is complete.
async fn open(node: &Arc<NodeContext>, request: &OpenLocal) -> Result<ReadableReplica, Failed> {
    let OpenLocal { block, generation, storage, ref token } = *request;
    let failure = |code, reason: String| Failed::new(storage, code, reason);
    if let Err(error) = node.tokens.check(token, block, generation, &[Right::Read]) {
        return Err(failure(error.code(), error.to_string()));
    }
    let Some(volume) = node.volumes.get(&storage) else {
        return Err(failure(Code::NoSuchBlock, "the storage is not on this node".to_owned()));
    };
    let job_volume = Arc::clone(volume);
    let replica = match volume.disk.run(move || job_volume.open_replica(block, generation)).await {
        Ok(Ok(replica)) => replica,
        Ok(Err(error)) => {
            if error.is_damage() {
                let offset = BlockOffset::new(0);
                let length = ByteSize::ZERO;
                let read = Read { block, generation, storage, offset, length, token: token.clone() };
                read::report(node, &read, &error);
            } else if matches!(error, StoreError::Io { .. }) {
                volume.suspect(block, generation);
            }
            return Err(failure(error.code(), error.to_string()));
        }
        Err(error) => return Err(failure(Code::Io, error.to_string())),
    };
    if !replica.complete {
        return Err(failure(Code::Busy, "it is being written; read it over the network".to_owned()));
    }
    Ok(replica)
}

async fn send_failure(stream: &mut UnixStream, failure: Failed) -> io::Result<()> {
    stream.write_all(&Control::Failed(failure).to_frame()).await
}

/// Returns the next control frame, or `None` if the reader disconnects, sends data, or exceeds `MAX_REQUEST`.
async fn next_control(stream: &mut UnixStream, buffer: &mut BytesMut) -> io::Result<Option<Control>> {
    loop {
        match transfer::frame::decode(buffer) {
            Ok(Some(Frame::Control(control))) => return Ok(Some(control)),
            Ok(Some(Frame::Packet(_) | Frame::Piece(_))) => return Ok(None),
            Ok(None) if buffer.len() > MAX_REQUEST => return Ok(None),
            Ok(None) => {}
            Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
        }
        buffer.reserve(READ_SIZE);
        if stream.read_buf(buffer).await? == 0 {
            return Ok(None);
        }
    }
}

/// The limit on the buffered bytes of an incomplete frame. Valid requests are much shorter.
const MAX_REQUEST: usize = 4 << 10;
