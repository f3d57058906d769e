//! A listener on all local addresses of a host name.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd as _, RawFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use tokio::net::{TcpListener, TcpStream};

/// Accepts TCP connections at one or more addresses.
#[derive(Debug)]
pub struct Listener {
    /// The bound sockets; never empty.
    sockets: Vec<TcpListener>,
    /// A counter that rotates the socket polled first, so that a busy one cannot starve the others.
    next_socket: AtomicUsize,
    descriptor_ceiling: RawFd,
}

impl From<TcpListener> for Listener {
    fn from(socket: TcpListener) -> Self {
        Self { sockets: vec![socket], next_socket: AtomicUsize::new(0), descriptor_ceiling: RawFd::MAX }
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
            match TcpListener::bind(address).await {
                Ok(socket) => sockets.push(socket),
                Err(error) if matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::PermissionDenied) => {
                    return Err((*address, error));
                }
                Err(error) => first_error = first_error.or(Some((*address, error))),
            }
        }
        match sockets.is_empty() {
            true => Err(first_error.expect("addresses is not empty")),
            false => Ok(Self { sockets, next_socket: AtomicUsize::new(0), descriptor_ceiling: RawFd::MAX }),
        }
    }

    /// Keeps the descriptors from `ceiling` on for other uses: [`Self::accept`] closes a connection that gets one of them, and
    /// fails. The kernel assigns the lowest free number, so this counts all descriptors of the process.
    #[must_use]
    pub fn with_descriptor_ceiling(self, ceiling: RawFd) -> Self {
        Self { descriptor_ceiling: ceiling, ..self }
    }

    /// Returns the first address that is bound.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.sockets[0].local_addr()
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let first = self.next_socket.fetch_add(1, Ordering::Relaxed) % self.sockets.len();
        let accept = std::future::poll_fn(|context| {
            let sockets = self.sockets[first..].iter().chain(&self.sockets[..first]);
            sockets.map(|socket| socket.poll_accept(context)).find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        let (stream, peer) = accept.await?;
        if stream.as_raw_fd() >= self.descriptor_ceiling {
            let ceiling = self.descriptor_ceiling;
            return Err(io::Error::other(format!(
                "{ceiling} descriptors are in use, and the rest are reserved; raise `ulimit -Hn`"
            )));
        }
        Ok((stream, peer))
    }
}
