//! Frames on a socket.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use tls::{AcceptError, ConnectError, Connector, DataStream, PublicKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::either::Either;
use transfer::frame::{self, HEADER, Header, Kind};
use transfer::message::{Hello, VERSION};
use transfer::{Buffer, Buffers, Control, Failed, Frame, FrameError, Hop, Packet};
use types::{ClusterId, Code};

use crate::direct;
use crate::unreachable::Unreachable;

/// A frame that has begun is complete after this long, or the connection is closed.
const FRAME_DEADLINE: Duration = Duration::from_secs(30);
/// A peer that takes nothing for so long is gone.
pub(crate) const SEND_DEADLINE: Duration = Duration::from_secs(30);
const CONNECT_DEADLINE: Duration = Duration::from_secs(3);
/// A peer that was told of a failure closes the connection within this time.
const DRAIN_DEADLINE: Duration = Duration::from_secs(2);

/// Why a connection is of no more use.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Accept(#[from] AcceptError),
    #[error("the peer closed the connection")]
    Closed,
    #[error("{what} timed out")]
    TimedOut { what: &'static str },
    #[error("the peer sent {what}")]
    Unexpected { what: &'static str },
    #[error("received data without a request")]
    DataWithoutRequest,
    #[error("refused: {0}")]
    Refused(Failed),
}

impl ConnectionError {
    /// What a writer is to make of it.
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Frame(error) => error.code(),
            Self::TimedOut { .. } => Code::TimedOut,
            Self::Unexpected { .. } => Code::Incompatible,
            Self::DataWithoutRequest => Code::InvalidArgument,
            Self::Refused(failed) => failed.code,
            // A record that does not decrypt was changed on its way, as a frame with a wrong checksum.
            Self::Io(error) if tls::is_damage(error) => Code::Corrupt,
            Self::Io(_) | Self::Connect(_) | Self::Accept(_) | Self::Closed => Code::Io,
        }
    }
}

/// Both directions.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) reader: FrameReader,
    pub(crate) writer: FrameWriter,
}

impl Connection {
    pub(crate) fn new(stream: DataStream, buffers: &Buffers) -> io::Result<Self> {
        let socket = match &stream {
            Either::Left(encrypted) => encrypted.get_ref().0,
            Either::Right(plain) => plain,
        };
        socket.set_nodelay(true)?;
        // A peer whose machine is gone says nothing; the kernel finds out.
        let alive =
            socket2::TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(10));
        socket2::SockRef::from(socket).set_tcp_keepalive(&alive)?;
        let (reader, writer) = match stream {
            Either::Left(encrypted) => {
                let (reader, writer) = tokio::io::split(encrypted);
                (Either::Left(reader), Either::Left(writer))
            }
            Either::Right(plain) => {
                let (reader, writer) = plain.into_split();
                (Either::Right(reader), Either::Right(writer))
            }
        };
        let reader = FrameReader {
            stream: BufReader::with_capacity(READ_AHEAD, reader),
            buffers: buffers.clone(),
            head: [0; HEADER],
            have: 0,
            body: None,
            begun: None,
        };
        Ok(Self { reader, writer: FrameWriter { stream: writer } })
    }

    /// Connects to another datanode, and exchanges hellos.
    async fn open(
        connector: &Connector,
        peer: Peer,
        cluster: ClusterId,
        buffers: &Buffers,
    ) -> Result<Self, ConnectionError> {
        let opening = async {
            let stream = connector.connect_to_datanode(peer.address, peer.key).await?;
            let mut connection = Self::new(stream, buffers)?;
            connection.writer.send(&Control::Hello(Hello::new(cluster))).await?;
            match connection.reader.next().await? {
                Some(Frame::Control(Control::HelloAck(ack))) if ack.version == VERSION => Ok(connection),
                Some(Frame::Control(Control::Failed(failed))) => Err(ConnectionError::Refused(failed)),
                Some(_) => Err(ConnectionError::Unexpected { what: "no reply to the hello" }),
                None => Err(ConnectionError::Closed),
            }
        };
        timeout(CONNECT_DEADLINE, opening).await.map_err(|_| ConnectionError::TimedOut { what: "connecting" })?
    }

    /// Lets the peer read why an operation failed: a socket that is closed over unread bytes resets the connection, and
    /// what was said last is lost. What still comes is not looked at, and the connection is of no further use.
    pub(crate) async fn drain(&mut self) {
        let mut nowhere = tokio::io::sink();
        let _ = timeout(DRAIN_DEADLINE, tokio::io::copy(&mut self.reader.stream, &mut nowhere)).await;
    }

    /// The same after a record that did not decrypt: what was said last is the alert of TLS, and the stream gives no more.
    pub(crate) async fn drain_socket(self) {
        let (Either::Left(reader), Either::Left(writer)) = (self.reader.stream.into_inner(), self.writer.stream) else {
            return;
        };
        let mut stream = reader.unsplit(writer);
        let _ = timeout(DRAIN_DEADLINE, tokio::io::copy(stream.get_mut().0, &mut tokio::io::sink())).await;
    }
}

/// The receiving direction. [`FrameReader::next`] may be dropped at any time without losing bytes.
#[derive(Debug)]
pub(crate) struct FrameReader {
    stream: BufReader<Either<ReadHalf<Encrypted>, OwnedReadHalf>>,
    buffers: Buffers,
    head: [u8; HEADER],
    have: usize,
    body: Option<(Header, Body)>,
    /// When the first byte of the current frame came.
    begun: Option<Instant>,
}

/// The capacity of a pooled buffer: the longest body, and the padding that aligns its data.
pub(crate) const BUFFER_SIZE: usize = frame::MAX_BODY + direct::ALIGNMENT;
/// The bytes that are read with a header, so that a short frame takes one system call. Longer reads bypass the buffer.
const READ_AHEAD: usize = 16 << 10;
/// Bytes that are reserved for a control frame before they arrive.
const USUAL_CONTROL: usize = 2048;

/// Packets and pieces go into large buffers that are used again; control messages are small.
#[derive(Debug)]
enum Body {
    /// The body follows `padding` unused bytes.
    Pooled {
        buffer: Buffer,
        padding: usize,
    },
    Small(Vec<u8>),
}

impl Body {
    /// Returns a buffer in which large data begins at a page boundary, as direct writes require.
    fn pooled(header: Header, buffers: &Buffers) -> Self {
        let mut buffer = buffers.take();
        let data = buffer.as_ref().as_ptr().addr() + header.data_offset();
        let padding =
            if header.length < direct::MIN_LENGTH { 0 } else { data.next_multiple_of(direct::ALIGNMENT) - data };
        buffer.bytes_mut().resize(padding, 0);
        Self::Pooled { buffer, padding }
    }

    fn len(&self) -> usize {
        match self {
            Self::Pooled { buffer, padding } => buffer.len() - padding,
            Self::Small(bytes) => bytes.len(),
        }
    }

    fn bytes_mut(&mut self) -> &mut Vec<u8> {
        match self {
            Self::Pooled { buffer, .. } => buffer.bytes_mut(),
            Self::Small(bytes) => bytes,
        }
    }

    fn freeze(self) -> Bytes {
        match self {
            Self::Pooled { buffer, padding } => buffer.freeze().slice(padding..),
            Self::Small(bytes) => bytes.into(),
        }
    }
}

impl FrameReader {
    /// The next frame; none when the peer closed the connection between two frames.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, ConnectionError> {
        self.next_frame(true).await
    }

    /// The same from a peer that has shown no token yet: it gets memory only for the bytes of a control frame that it has sent.
    pub(crate) async fn next_request(&mut self) -> Result<Option<Frame>, ConnectionError> {
        self.next_frame(false).await
    }

    async fn next_frame(&mut self, takes_data: bool) -> Result<Option<Frame>, ConnectionError> {
        loop {
            let deadline = self.begun.map(|begun| begun + FRAME_DEADLINE);
            let received = match deadline {
                None => self.receive().await?,
                Some(deadline) => timeout_at(deadline, self.receive())
                    .await
                    .map_err(|_| ConnectionError::TimedOut { what: "receiving a frame" })??,
            };
            if received == 0 {
                return if self.begun.is_none() { Ok(None) } else { Err(ConnectionError::Closed) };
            }
            self.begun.get_or_insert_with(Instant::now);
            if self.body.is_none() && self.have == HEADER {
                let header = Header::decode(&self.head)?;
                let body = match header.kind {
                    Kind::Control => Body::Small(Vec::with_capacity(header.length.min(USUAL_CONTROL))),
                    Kind::Packet | Kind::Piece if !takes_data => return Err(ConnectionError::DataWithoutRequest),
                    Kind::Packet | Kind::Piece => Body::pooled(header, &self.buffers),
                };
                self.body = Some((header, body));
            }
            if let Some((header, body)) = self.body.take_if(|(header, body)| body.len() == header.length) {
                self.have = 0;
                self.begun = None;
                return Ok(Some(frame::decode_body(header, body.freeze())?));
            }
        }
    }

    async fn receive(&mut self) -> io::Result<usize> {
        match &mut self.body {
            None => {
                let count = self.stream.read(&mut self.head[self.have..]).await?;
                self.have += count;
                Ok(count)
            }
            Some((header, body)) => {
                let missing = header.length - body.len();
                self.stream.read_buf(&mut body.bytes_mut().limit(missing)).await
            }
        }
    }
}

/// The sending direction.
#[derive(Debug)]
pub(crate) struct FrameWriter {
    stream: Either<WriteHalf<Encrypted>, OwnedWriteHalf>,
}

type Encrypted = Box<tls::TlsStream<TcpStream>>;

impl FrameWriter {
    pub(crate) async fn send(&mut self, control: &Control) -> Result<(), ConnectionError> {
        self.send_bytes(&control.to_frame()).await
    }

    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) -> Result<(), ConnectionError> {
        in_time(self.stream.write_all(bytes)).await?;
        in_time(self.stream.flush()).await
    }

    pub(crate) async fn send_packet(&mut self, packet: &Packet) -> Result<(), ConnectionError> {
        self.send_parts([&packet.head(), &packet.words, &packet.data]).await
    }

    /// Sends the head, the checksums and the data of a frame without copying them.
    pub(crate) async fn send_parts(&mut self, parts: [&[u8]; 3]) -> Result<(), ConnectionError> {
        let mut parts = parts.map(IoSlice::new);
        let mut left = &mut parts[..];
        while !left.is_empty() {
            let sent = in_time(self.stream.write_vectored(left)).await?;
            if sent == 0 {
                return Err(ConnectionError::Closed);
            }
            IoSlice::advance_slices(&mut left, sent);
        }
        in_time(self.stream.flush()).await
    }

    /// The socket, if what is written to it is not encrypted.
    pub(crate) fn plain(&self) -> Option<&TcpStream> {
        match &self.stream {
            Either::Left(_) => None,
            Either::Right(plain) => Some(plain.as_ref()),
        }
    }
}

async fn in_time<T>(sending: impl Future<Output = io::Result<T>>) -> Result<T, ConnectionError> {
    let sent = timeout(SEND_DEADLINE, sending).await.map_err(|_| ConnectionError::TimedOut { what: "sending" })?;
    Ok(sent?)
}

/// Where another datanode is, and the key by which it is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    pub(crate) key: Option<PublicKey>,
}

impl From<&Hop> for Peer {
    fn from(hop: &Hop) -> Self {
        Self { address: hop.address, key: hop.key.map(|key| PublicKey::from_bytes(key.into())) }
    }
}

/// Connections to other datanodes that wait for their next use.
#[derive(Debug)]
pub(crate) struct Peers {
    connector: Connector,
    cluster: ClusterId,
    buffers: Buffers,
    idle: Arc<nonpoison::Mutex<Vec<Idle>>>,
    /// Those whose machine did not answer, until it does again.
    unreachable: Unreachable,
}

#[derive(Debug)]
struct Idle {
    peer: Peer,
    since: Instant,
    connection: Connection,
}

/// More are closed rather than kept.
const MAX_IDLE: usize = 64;
/// Well below the time after which the other side closes them.
const MAX_IDLE_TIME: Duration = Duration::from_secs(20);

impl Peers {
    pub(crate) fn new(cluster: ClusterId, buffers: Buffers) -> Self {
        Self {
            connector: Connector::anonymous(),
            cluster,
            buffers,
            idle: Arc::default(),
            unreachable: Unreachable::default(),
        }
    }

    /// A connection that was used before. The other side may have closed it.
    pub(crate) fn reuse(&self, peer: Peer) -> Option<Connection> {
        let mut idle = self.lock();
        idle.retain(|idle| idle.since.elapsed() < MAX_IDLE_TIME);
        let at = idle.iter().rposition(|idle| idle.peer == peer)?;
        Some(idle.swap_remove(at).connection)
    }

    pub(crate) async fn open(&self, peer: Peer) -> Result<Connection, ConnectionError> {
        let opened = Connection::open(&self.connector, peer, self.cluster, &self.buffers).await;
        if let Err(ConnectionError::Connect(ConnectError::Io(_)) | ConnectionError::TimedOut { .. }) = &opened {
            self.unreachable.suspect(peer.address);
        }
        opened
    }

    /// Checks in the background that the machine at `address` answers, and lists it as unreachable until it does.
    pub(crate) fn check_reachability(&self, address: SocketAddr) {
        self.unreachable.suspect(address);
    }

    /// The addresses of those whose machine does not answer, with the reasons.
    pub(crate) fn unreachable(&self) -> Vec<(SocketAddr, String)> {
        self.unreachable.list()
    }

    /// Keeps a connection whose last operation is over.
    pub(crate) fn keep(&self, peer: Peer, connection: Connection) {
        let mut idle = self.lock();
        if idle.len() < MAX_IDLE {
            idle.push(Idle { peer, since: Instant::now(), connection });
        }
    }

    fn lock(&self) -> nonpoison::MutexGuard<'_, Vec<Idle>> {
        self.idle.lock()
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use transfer::Piece;
    use types::BlockOffset;

    use super::*;

    #[tokio::test]
    async fn data_before_a_request_is_refused_at_its_header() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut peer = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("it listens");
        peer.write_all(&Piece::head(BlockOffset::new(0), frame::MAX_DATA)).await.expect("sent");
        let (stream, _) = listener.accept().await.expect("accepted");
        let mut connection =
            Connection::new(Either::Right(stream), &Buffers::new(frame::MAX_BODY, 1)).expect("a socket");
        assert!(matches!(connection.reader.next_request().await, Err(ConnectionError::DataWithoutRequest)));
        assert!(connection.reader.body.is_none());
    }

    #[tokio::test]
    async fn large_packets_are_aligned_for_direct_writes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let connected = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("it listens");
        let (accepted, _) = listener.accept().await.expect("accepted");
        let buffers = Buffers::new(BUFFER_SIZE, 1);
        let [mut sender, mut receiver] =
            [connected, accepted].map(|stream| Connection::new(Either::Right(stream), &buffers).expect("a socket"));
        for length in [direct::MIN_LENGTH, frame::MAX_DATA] {
            let words = vec![1; length / 1024].into();
            let data = vec![2; length].into();
            let packet = Packet { sequence: 0, offset: BlockOffset::new(0), flags: transfer::Flags::NONE, words, data };
            let (sent, received) = tokio::join!(sender.writer.send_packet(&packet), receiver.reader.next());
            sent.expect("sent");
            let Ok(Some(Frame::Packet(received))) = received else { panic!("a packet arrives") };
            assert!(received == packet && direct::is_suitable(&received.data));
        }
    }
}
