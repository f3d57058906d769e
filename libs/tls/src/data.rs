//! Connections for block data: encrypted between machines, and optionally plain on loopback.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rustls::{AlertDescription, Error};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use tokio_util::either::Either;

use crate::accepted::AcceptedStream;
use crate::connector::{ConnectError, Connector};
use crate::public_key::PublicKey;

/// An encrypted or plain data connection. Writes must be flushed in both cases.
pub type DataStream = Either<Box<TlsStream<TcpStream>>, TcpStream>;

/// The number of encrypted bytes that are buffered for the kernel. With rustls's default of 64 KiB, each write ends in
/// a tiny segment.
pub const SEND_BUFFER: usize = 288 << 10;

/// Sets the options of either end of a data connection.
pub fn configure_data_socket(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    // A host that has lost power does not close its connections, so the kernel has to probe it.
    let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(10));
    SockRef::from(socket).set_tcp_keepalive(&keepalive)
}

fn into_data_stream(mut stream: TlsStream<TcpStream>) -> DataStream {
    match &mut stream {
        TlsStream::Client(stream) => stream.get_mut().1.set_buffer_limit(Some(SEND_BUFFER)),
        TlsStream::Server(stream) => stream.get_mut().1.set_buffer_limit(Some(SEND_BUFFER)),
    }
    Either::Left(Box::new(stream))
}

impl From<AcceptedStream> for DataStream {
    fn from(accepted: AcceptedStream) -> Self {
        match accepted {
            AcceptedStream::Plain(stream) => Either::Right(stream),
            AcceptedStream::Tls { stream, .. } => into_data_stream((*stream).into()),
        }
    }
}

impl Connector {
    /// Connects to a datanode, with TLS if it has a `key`. Without one, fails unless the address is on loopback.
    pub async fn connect_to_datanode(
        &self,
        address: SocketAddr,
        key: Option<PublicKey>,
    ) -> Result<DataStream, ConnectError> {
        if key.is_none() && !address.ip().to_canonical().is_loopback() {
            return Err(ConnectError::NoKeyKnown { address });
        }
        let stream = TcpStream::connect(address).await?;
        configure_data_socket(&stream)?;
        Ok(match key {
            Some(key) => into_data_stream(self.connect(stream, key).await?.into()),
            None => Either::Right(stream),
        })
    }
}

/// Returns whether the error means that either side detected data corrupted in transit.
pub fn is_damage(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(Error::DecryptError | Error::AlertReceived(AlertDescription::BadRecordMac)))
}
