//! The listening socket: TCP or Unix.

use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, io};

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use crate::peer::{NbdPeer, PeerIdentity};

/// The idle time after which a TCP connection is probed. A dead client would otherwise keep its disk locked.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// A connection, with or without TLS.
pub(crate) type Connection = Box<dyn ByteStream>;

/// A stream of bytes in both directions.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for T {}

/// Reads and discards `length` bytes.
pub(crate) async fn discard(stream: &mut (impl AsyncRead + Unpin), length: u32) -> io::Result<()> {
    let discarded = tokio::io::copy(&mut stream.take(length.into()), &mut tokio::io::sink()).await?;
    if discarded == u64::from(length) { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// The address of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListenAddress {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// The text is not a [`ListenAddress`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("write an IP address with a port, such as 127.0.0.1:10809, or the path of a socket, such as ./disk.sock")]
pub struct ParseAddressError;

impl FromStr for ListenAddress {
    type Err = ParseAddressError;

    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        if text.contains('/') {
            Ok(Self::Unix(text.into()))
        } else {
            text.parse().map(Self::Tcp).map_err(|_| ParseAddressError)
        }
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

/// A listening socket. The file of a Unix socket is removed when it is dropped.
#[derive(Debug)]
pub(crate) enum NbdListener {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

/// An accepted connection.
pub(crate) enum AcceptedSocket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl AcceptedSocket {
    pub(crate) fn peer(&self) -> io::Result<NbdPeer> {
        let (identity, socket) = match self {
            Self::Tcp(stream) => (PeerIdentity::Address(stream.peer_addr()?.ip().to_canonical()), stream.as_fd()),
            Self::Unix(stream) => {
                (stream.peer_cred()?.pid().map_or(PeerIdentity::Hidden, PeerIdentity::from_pid), stream.as_fd())
            }
        };
        Ok(NbdPeer { identity, socket: socket.try_clone_to_owned()? })
    }

    pub(crate) fn into_connection(self) -> Connection {
        match self {
            Self::Tcp(stream) => Box::new(stream),
            Self::Unix(stream) => Box::new(stream),
        }
    }
}

impl NbdListener {
    /// Returns the listener and its address, in which a port of 0 is replaced.
    pub(crate) async fn bind(address: &ListenAddress) -> io::Result<(Self, ListenAddress)> {
        match address {
            ListenAddress::Tcp(address) => {
                let listener = TcpListener::bind(address).await?;
                let address = ListenAddress::Tcp(listener.local_addr()?);
                Ok((Self::Tcp(listener), address))
            }
            ListenAddress::Unix(path) => {
                Ok((Self::Unix(socket_owner::listen_privately(path).await?, path.clone()), address.clone()))
            }
        }
    }

    pub(crate) async fn accept(&self) -> io::Result<AcceptedSocket> {
        match self {
            Self::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                stream.set_nodelay(true)?;
                sockopt::set_socket_keepalive(&stream, true)?;
                sockopt::set_tcp_keepidle(&stream, KEEPALIVE_IDLE)?;
                sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
                Ok(AcceptedSocket::Tcp(stream))
            }
            Self::Unix(listener, _) => Ok(AcceptedSocket::Unix(listener.accept().await?.0)),
        }
    }
}

impl Drop for NbdListener {
    fn drop(&mut self) {
        if let Self::Unix(_, path) = self {
            // If this fails, the next server removes the stale file.
            drop(std::fs::remove_file(path));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_a_path_only_with_a_slash() {
        assert_eq!("./a:1".parse(), Ok(ListenAddress::Unix("./a:1".into())));
        assert_eq!("127.0.0.1:1".parse(), Ok(ListenAddress::Tcp(([127, 0, 0, 1], 1).into())));
        for text in ["", "disk.sock", "localhost:1", "127.0.0.1", "127.0.0.1:65536"] {
            assert_eq!(text.parse::<ListenAddress>(), Err(ParseAddressError), "{text}");
        }
    }
}
