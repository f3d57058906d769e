//! A listener on all local addresses of a host name.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use descriptors::DescriptorUse;
use tokio::net::{TcpListener, TcpStream};

/// Accepts TCP connections at one or more addresses.
#[derive(Debug)]
pub struct Listener {
    /// The bound sockets; never empty.
    sockets: Vec<TcpListener>,
    /// A counter that rotates the socket polled first, so that a busy one cannot starve the others.
    next_socket: AtomicUsize,
}

impl From<TcpListener> for Listener {
    fn from(socket: TcpListener) -> Self {
        Self { sockets: vec![socket], next_socket: AtomicUsize::new(0) }
    }
}

impl Listener {
    /// Binds all of `addresses` that are local to this machine. Fails if none is.
    ///
    /// # Panics
    /// If `addresses` is empty.
    pub async fn bind(addresses: &[SocketAddr]) -> Result<Self, (SocketAddr, io::Error)> {
        let mut sockets = Vec::new();
        let mut first_error = None;
        for address in addresses {
            match TcpListener::bind(address).await.inspect(|socket| descriptors::lengthen_queue(socket)) {
                Ok(socket) => sockets.push(socket),
                Err(error) if matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::PermissionDenied) => {
                    return Err((*address, error));
                }
                Err(error) => first_error = first_error.or(Some((*address, error))),
            }
        }
        match sockets.is_empty() {
            true => Err(first_error.expect("addresses is not empty")),
            false => Ok(Self { sockets, next_socket: AtomicUsize::new(0) }),
        }
    }

    /// Returns the first address that is bound.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.sockets[0].local_addr()
    }

    /// Waits for a connection. Fails while the process lacks descriptors, and leaves the connection waiting.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        DescriptorUse::Cluster.check()?;
        let first = self.next_socket.fetch_add(1, Ordering::Relaxed) % self.sockets.len();
        let accept = std::future::poll_fn(|context| {
            let sockets = self.sockets[first..].iter().chain(&self.sockets[..first]);
            sockets.map(|socket| socket.poll_accept(context)).find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        accept.await
    }
}
