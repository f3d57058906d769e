//! Loopback ports that a test must know before a server listens on them, or while a server restarts.
//!
//! A reservation is a socket that is bound and does not listen. The kernel assigns its port to no other socket, connections to
//! it are refused, and a server can still listen on it, because both set `SO_REUSEADDR`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};

/// The number of first ports that [`ReservedPort::consecutive`] tries.
const ATTEMPTS: usize = 1000;

/// A port of 127.0.0.1 that is reserved until this value is dropped.
#[derive(Debug)]
pub struct ReservedPort {
    pub address: SocketAddr,
    _socket: Socket,
}

impl ReservedPort {
    /// Reserves any free port.
    pub fn new() -> io::Result<Self> {
        Self::at(0)
    }

    /// Reserves `count` consecutive ports, in ascending order.
    pub fn consecutive(count: u16) -> io::Result<Vec<Self>> {
        for _ in 0..ATTEMPTS {
            let first = Self::new()?;
            let port = first.address.port();
            let Some(end) = port.checked_add(count) else { continue };
            match std::iter::once(Ok(first)).chain((port + 1..end).map(Self::at)).collect::<io::Result<_>>() {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                result => return result,
            }
        }
        Err(io::Error::new(io::ErrorKind::AddrInUse, format!("found no {count} consecutive free ports")))
    }

    fn at(port: u16) -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())?;
        // Only after the bind, which would otherwise succeed on the port of another reservation.
        socket.set_reuse_address(true)?;
        let address = socket.local_addr()?.as_socket().expect("it is an IPv4 socket");
        Ok(Self { address, _socket: socket })
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn ports_stay_reserved_while_a_server_restarts() -> io::Result<()> {
        let ports = ReservedPort::consecutive(3)?;
        let first = ports[0].address.port();
        assert_eq!(ports.iter().map(|port| port.address.port() - first).collect::<Vec<_>>(), [0, 1, 2]);
        for ReservedPort { address, .. } in &ports {
            for _ in 0..2 {
                let taken = ReservedPort::at(address.port()).expect_err("it is reserved");
                assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
                let refused = TcpStream::connect(address).expect_err("no server listens");
                assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
                let server = TcpListener::bind(address)?;
                let _client = TcpStream::connect(address)?;
                server.accept()?;
            }
        }
        Ok(())
    }
}
