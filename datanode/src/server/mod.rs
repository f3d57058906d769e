//! The transfer server: accepts connections, and serves one operation after the other on each.

mod decode;
mod local;
mod read;
mod setup_progress;
mod write;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tls::{Accepted, Acceptor};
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

use crate::connection::{Connection, ConnectionError};
use crate::node::Node;

/// A connection says hello within this time.
const HELLO_DEADLINE: Duration = Duration::from_secs(10);
/// Out of descriptors or memory: waiting is all that helps.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Stands for no storage in failures that are about none.
const NO_STORAGE: StorageId = StorageId::from_bytes([0; 16]);

/// Whether the connection serves another operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Continue,
    Close,
}

/// Serves until `stop`; then every connection is closed.
///
/// With an acceptor, connections from other machines have to be encrypted.
pub(crate) async fn serve(
    node: Arc<Node>,
    listener: tls::Listener,
    acceptor: Option<Acceptor>,
    stop: CancellationToken,
) {
    let room = Arc::new(Semaphore::new(node.settings.max_connections));
    let crowded = Arc::new(Notify::new());
    let mut connections = JoinSet::new();
    loop {
        let accepted = async {
            if room.available_permits() == 0 {
                crowded.notify_one();
            }
            let room = Arc::clone(&room).acquire_owned().await.expect("never closed");
            (listener.accept().await, room)
        };
        tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => {}
            (accepted, room) = accepted => match accepted {
                Ok((stream, peer)) => {
                    let node = Arc::clone(&node);
                    let acceptor = acceptor.clone();
                    let crowded = Arc::clone(&crowded);
                    connections.spawn(async move {
                        node.metrics.connections.inc();
                        if let Err(error) = connection(&node, stream, peer, acceptor, &crowded).await {
                            debug!(%peer, %error, "connection closed");
                        }
                        node.metrics.connections.dec();
                        drop(room);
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

async fn connection(
    node: &Arc<Node>,
    stream: TcpStream,
    peer: SocketAddr,
    acceptor: Option<Acceptor>,
    crowded: &Notify,
) -> Result<(), ConnectionError> {
    let accepted = match acceptor {
        Some(acceptor) => acceptor.accept(stream, peer).await?,
        None => Accepted::Plain(stream),
    };
    let is_exposed = matches!(accepted, Accepted::Plain(_)) && !peer.ip().to_canonical().is_loopback();
    let mut connection = Connection::new(accepted.into(), &node.buffers)?;
    if is_exposed {
        let failed = Failed::new(NO_STORAGE, Code::Denied, "connections from other machines must be encrypted");
        return connection.writer.send(&Control::Failed(failed)).await;
    }
    match operations(node, &mut connection, crowded).await {
        // Whoever sent it hears of it, and may try again.
        Err(error @ (ConnectionError::Frame(_) | ConnectionError::DataWithoutRequest)) => {
            let failed = Failed::new(NO_STORAGE, error.code(), &error);
            connection.writer.send(&Control::Failed(failed)).await?;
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

/// Serves requests until the connection ends. `crowded` is notified when a connection between two operations has to make room.
async fn operations(node: &Arc<Node>, connection: &mut Connection, crowded: &Notify) -> Result<(), ConnectionError> {
    let first = timeout(HELLO_DEADLINE, connection.reader.next_request()).await;
    let hello = match first.map_err(|_| ConnectionError::TimedOut { what: "the hello" })?? {
        Some(Frame::Control(Control::Hello(hello))) => hello,
        Some(_) => return Err(ConnectionError::Unexpected { what: "another frame before its hello" }),
        None => return Ok(()),
    };
    if let Err(reason) = hello.check(node.cluster) {
        let failed = Failed::new(NO_STORAGE, Code::Incompatible, reason);
        return connection.writer.send(&Control::Failed(failed)).await;
    }
    connection.writer.send(&Control::HelloAck(HelloAck { version: VERSION })).await?;
    // Peers replace a connection that turns out to be closed only if they have used it before.
    let mut has_served = false;
    loop {
        let frame = tokio::select! {
            biased;
            frame = timeout(node.settings.idle_timeout, connection.reader.next_request()) => frame,
            () = crowded.notified(), if has_served => return Ok(()),
        };
        let Ok(frame) = frame else { return Ok(()) };
        has_served = true;
        let next = match frame? {
            None => return Ok(()),
            Some(Frame::Control(Control::Setup(setup))) => write::serve(node, connection, setup).await?,
            Some(Frame::Control(Control::Read(request))) => read::serve(node, connection, request).await?,
            Some(Frame::Control(_) | Frame::Packet(_) | Frame::Piece(_)) => {
                let failed = Failed::new(NO_STORAGE, Code::InvalidArgument, "expected the start of an operation");
                connection.writer.send(&Control::Failed(failed)).await?;
                Next::Close
            }
        };
        if next == Next::Close {
            return Ok(());
        }
    }
}
