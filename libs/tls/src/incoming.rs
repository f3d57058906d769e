//! Provides accepted connections as a stream, which is what tonic's server consumes.

use std::net::SocketAddr;
use std::time::Duration;

use futures::Stream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tracing::warn;

use crate::accepted::AcceptedStream;
use crate::acceptor::{AcceptError, Acceptor};
use crate::listener::Listener;

/// The number of established connections that may wait for the server.
const QUEUE_CAPACITY: usize = 64;
/// The delay after an accept error, such as running out of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Accepts connections until the stream is dropped, which also closes the listener. Each handshake has a task of its own,
/// so that slow ones delay no other connection. Without an acceptor, every connection is a plain one.
pub fn incoming(
    listener: impl Into<Listener>,
    acceptor: impl Into<Option<Acceptor>>,
) -> impl Stream<Item = (SocketAddr, Result<AcceptedStream, AcceptError>)> + Send + Unpin {
    let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
    tokio::spawn(accept(listener.into(), acceptor.into(), sender));
    ReceiverStream::new(receiver)
}

async fn accept(
    listener: Listener,
    acceptor: Option<Acceptor>,
    sender: mpsc::Sender<(SocketAddr, Result<AcceptedStream, AcceptError>)>,
) {
    let mut handshakes = JoinSet::new();
    loop {
        let connection = tokio::select! {
            () = sender.closed() => return,
            Some(_) = handshakes.join_next() => continue,
            connection = listener.accept() => connection,
        };
        match connection.and_then(|(stream, peer)| stream.set_nodelay(true).map(|()| (stream, peer))) {
            Ok((stream, peer)) => {
                let acceptor = acceptor.clone();
                let sender = sender.clone();
                handshakes.spawn(async move {
                    let result = match acceptor {
                        Some(acceptor) => acceptor.accept(stream, peer).await,
                        None => Ok(AcceptedStream::Plain(stream)),
                    };
                    // The server may have stopped.
                    let _ = sender.send((peer, result)).await;
                });
            }
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}
