//! The transfer server. It accepts connections and serves the operations on each sequentially.

mod decode;
mod hop;
mod local;
mod read;
mod setup_progress;
mod sync_thread;
mod write;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tls::{AcceptedStream, Acceptor};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};
use transfer::message::{HelloAck, VERSION};
use transfer::{Control, Failed, Frame};
use types::{Code, StorageId};

pub(crate) use local::serve as serve_local;

use crate::connection::{ConnectionError, TransferConnection};
use crate::node::NodeContext;

/// The time within which a new connection must send its hello.
const HELLO_DEADLINE: Duration = Duration::from_secs(10);
/// The pause after a failed accept. The cause is a lack of descriptors or memory, for which only waiting helps.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The placeholder in failures that do not concern a storage.
const NO_STORAGE: StorageId = StorageId::from_bytes([0; 16]);

/// Whether the connection serves another operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConnectionAction {
    Continue,
    Close,
}

/// Serves connections until `stop` is cancelled, and then closes them all.
///
/// With an acceptor, connections from other machines have to be encrypted.
pub(crate) async fn serve(
    node: Arc<NodeContext>,
    listener: tls::Listener,
    acceptor: Option<Acceptor>,
    stop: CancellationToken,
) {
    let capacity = Arc::new(Semaphore::new(node.budget.connections));
    let at_limit = Arc::new(Notify::new());
    let mut connections = JoinSet::new();
    loop {
        let accept = async {
            if capacity.available_permits() == 0 {
                at_limit.notify_one();
            }
            let capacity = Arc::clone(&capacity).acquire_owned().await.expect("the semaphore is never closed");
            (listener.accept().await, capacity)
        };
        tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => {}
            (accept, capacity) = accept => match accept {
                Ok((stream, peer)) => {
                    let node = Arc::clone(&node);
                    let acceptor = acceptor.clone();
                    let at_limit = Arc::clone(&at_limit);
                    connections.spawn(async move {
                        node.metrics.connections.inc();
                        if let Err(error) = serve_connection(&node, stream, peer, acceptor, &at_limit).await {
                            debug!(%peer, %error, "connection closed");
                        }
                        node.metrics.connections.dec();
                        drop(capacity);
                    });
                }
                Err(error) => {
                    warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    connections.shutdown().await;
}

async fn serve_connection(
    node: &Arc<NodeContext>,
    stream: TcpStream,
    peer: SocketAddr,
    acceptor: Option<Acceptor>,
    at_limit: &Notify,
) -> Result<(), ConnectionError> {
    let accepted_stream = match acceptor {
        Some(acceptor) => acceptor.accept(stream, peer).await?,
        None => AcceptedStream::Plain(stream),
    };
    let is_exposed = matches!(accepted_stream, AcceptedStream::Plain(_)) && !peer.ip().to_canonical().is_loopback();
    let mut connection = TransferConnection::new(accepted_stream.into(), &node.buffers)?;
    if is_exposed {
        let failure = Failed::new(NO_STORAGE, Code::Denied, "connections from other machines must be encrypted");
        return connection.writer.send(&Control::Failed(failure)).await;
    }
    match serve_requests(node, &mut connection, at_limit).await {
        // Report the error, so that the sender can retry.
        Err(error @ (ConnectionError::Frame(_) | ConnectionError::DataWithoutRequest)) => {
            let failure = Failed::new(NO_STORAGE, error.code(), &error);
            connection.writer.send(&Control::Failed(failure)).await?;
            connection.drain().await;
            Err(error)
        }
        Err(ConnectionError::Io(error)) if tls::is_damage(&error) => {
            connection.drain_socket().await;
            Err(error.into())
        }
        result => result,
    }
}

/// Serves requests until the connection ends. `at_limit` is notified when an idle connection must close to admit a new
/// one.
async fn serve_requests(
    node: &Arc<NodeContext>,
    connection: &mut TransferConnection,
    at_limit: &Notify,
) -> Result<(), ConnectionError> {
    let first_frame = timeout(HELLO_DEADLINE, connection.reader.next_request()).await;
    let hello = match first_frame.map_err(|_| ConnectionError::TimedOut { description: "the hello" })?? {
        Some(Frame::Control(Control::Hello(hello))) => hello,
        Some(_) => return Err(ConnectionError::Unexpected { description: "an unexpected frame before its hello" }),
        None => return Ok(()),
    };
    if let Err(reason) = hello.check(node.cluster) {
        let failure = Failed::new(NO_STORAGE, Code::Incompatible, reason);
        return connection.writer.send(&Control::Failed(failure)).await;
    }
    connection.writer.send(&Control::HelloAck(HelloAck { version: VERSION })).await?;
    // Peers replace a connection that turns out to be closed only if they have used it before.
    let mut has_served = false;
    loop {
        let frame = tokio::select! {
            biased;
            frame = timeout(node.settings.idle_timeout, connection.reader.next_request()) => frame,
            () = at_limit.notified(), if has_served => return Ok(()),
        };
        let Ok(frame) = frame else { return Ok(()) };
        has_served = true;
        let action = match frame? {
            None => return Ok(()),
            Some(Frame::Control(Control::Setup(setup))) => write::serve(node, connection, setup).await?,
            Some(Frame::Control(Control::Read(request))) => read::serve(node, connection, request).await?,
            Some(Frame::Control(_) | Frame::Packet(_) | Frame::Piece(_)) => {
                let failure = Failed::new(NO_STORAGE, Code::InvalidArgument, "expected the start of an operation");
                connection.writer.send(&Control::Failed(failure)).await?;
                ConnectionAction::Close
            }
        };
        if action == ConnectionAction::Close {
            return Ok(());
        }
    }
}
