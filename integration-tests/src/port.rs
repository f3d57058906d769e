//! Ports that a test must know before a server listens on them.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpSocket;

/// A loopback port that the kernel assigns to no other socket. It refuses connections until a server listens on it.
#[derive(Debug)]
pub struct ReservedPort {
    pub address: SocketAddr,
    _socket: TcpSocket,
}

impl ReservedPort {
    pub fn new() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        Ok(Self { address: socket.local_addr()?, _socket: socket })
    }
}
