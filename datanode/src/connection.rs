//! Reads and writes the frames of the transfer protocol on a socket.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use tls::{AcceptError, ConnectError, Connector, DataStream, PublicKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, Empty, ReadHalf, WriteHalf, empty};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::either::Either;
use transfer::frame::{self, FrameKind, HEADER, Header};
use transfer::message::{Hello, VERSION};
use transfer::{Buffer, Buffers, Control, Failed, Frame, FrameError, Hop, Packet};
use types::{ClusterId, Code};

use crate::direct;
use crate::unreachable::UnreachablePeers;

/// The time allowed for the rest of a frame after its first byte. When it expires, the connection is closed.
const FRAME_DEADLINE: Duration = Duration::from_secs(30);
/// The time after which a peer that accepts no bytes is considered dead.
pub(crate) const SEND_DEADLINE: Duration = Duration::from_secs(30);
const CONNECT_DEADLINE: Duration = Duration::from_secs(3);
/// The time that a peer has to close the connection after it was sent a failure.
const DRAIN_DEADLINE: Duration = Duration::from_secs(2);

/// An error that makes a connection unusable.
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
    #[error("{description} timed out")]
    TimedOut { description: &'static str },
    #[error("the peer sent {description}")]
    Unexpected { description: &'static str },
    #[error("received data without a request")]
    DataWithoutRequest,
    #[error("refused: {0}")]
    Refused(Failed),
}

impl ConnectionError {
    /// Returns the error code to report to a writer.
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Frame(error) => error.code(),
            Self::TimedOut { .. } => Code::TimedOut,
            Self::Unexpected { .. } => Code::Incompatible,
            Self::DataWithoutRequest => Code::InvalidArgument,
            Self::Refused(failure) => failure.code,
            // A TLS record that fails to decrypt was corrupted in transit, like a frame with a wrong checksum.
            Self::Io(error) if tls::is_damage(error) => Code::Corrupt,
            Self::Io(_) | Self::Connect(_) | Self::Accept(_) | Self::Closed => Code::Io,
        }
    }
}

/// A connection of the transfer protocol, split into its two directions.
#[derive(Debug)]
pub(crate) struct TransferConnection {
    pub(crate) reader: FrameReader,
    pub(crate) writer: FrameWriter,
}

impl TransferConnection {
    pub(crate) fn new(stream: DataStream, buffers: &Buffers) -> io::Result<Self> {
        let socket = match &stream {
            Either::Left(tls_stream) => tls_stream.get_ref().0,
            Either::Right(tcp_stream) => tcp_stream,
        };
        tls::configure_data_socket(socket)?;
        let (reader, writer) = split(stream);
        Ok(Self::from_halves(BufReader::with_capacity(READ_AHEAD, reader), writer, buffers))
    }

    fn from_halves(reader: BufReader<StreamReader>, writer: StreamWriter, buffers: &Buffers) -> Self {
        let reader = FrameReader {
            stream: reader,
            buffers: buffers.clone(),
            head: [0; HEADER],
            head_filled: 0,
            body: None,
            frame_started: None,
        };
        Self { reader, writer: FrameWriter { stream: writer } }
    }

    /// Takes the connection, and leaves a closed one in its place.
    pub(crate) fn take(&mut self) -> Self {
        let closed = Self::from_halves(BufReader::with_capacity(1, Either::Right(empty())), None, &self.reader.buffers);
        std::mem::replace(self, closed)
    }

    /// Lets `runtime` poll the socket from now on. Buffered bytes are kept, and an error changes nothing.
    pub(crate) fn move_to(&mut self, runtime: &Handle) -> io::Result<()> {
        let Some(mut stream) = self.take_stream() else { return Ok(()) };
        let socket = match &mut stream {
            Either::Left(tls_stream) => tls_stream.get_mut().0,
            Either::Right(tcp_stream) => tcp_stream,
        };
        let _runtime = runtime.enter();
        let duplicate =
            socket.as_fd().try_clone_to_owned().and_then(|descriptor| TcpStream::from_std(descriptor.into()));
        let result = duplicate.map(|duplicate| *socket = duplicate);
        (*self.reader.stream.get_mut(), self.writer.stream) = split(stream);
        result
    }

    /// Joins the two halves of the stream and takes it. Returns `None` if the connection is closed.
    fn take_stream(&mut self) -> Option<DataStream> {
        match (std::mem::replace(self.reader.stream.get_mut(), Either::Right(empty())), self.writer.stream.take()?) {
            (Either::Left(Either::Left(reader)), Either::Left(writer)) => Some(Either::Left(reader.unsplit(writer))),
            (Either::Left(Either::Right(reader)), Either::Right(writer)) => {
                reader.reunite(writer).ok().map(Either::Right)
            }
            _ => None,
        }
    }

    /// Connects to another datanode, and exchanges hellos.
    async fn open(
        connector: &Connector,
        peer: DatanodePeer,
        cluster: ClusterId,
        buffers: &Buffers,
    ) -> Result<Self, ConnectionError> {
        let handshake = async {
            let stream = connector.connect_to_datanode(peer.address, peer.key).await?;
            let mut connection = Self::new(stream, buffers)?;
            connection.writer.send(&Control::Hello(Hello::new(cluster))).await?;
            match connection.reader.next().await? {
                Some(Frame::Control(Control::HelloAck(ack))) if ack.version == VERSION => Ok(connection),
                Some(Frame::Control(Control::Failed(failure))) => Err(ConnectionError::Refused(failure)),
                Some(_) => Err(ConnectionError::Unexpected { description: "no reply to the hello" }),
                None => Err(ConnectionError::Closed),
            }
        };
        timeout(CONNECT_DEADLINE, handshake)
            .await
            .map_err(|_| ConnectionError::TimedOut { description: "connecting" })?
    }

    /// Discards incoming bytes until the peer closes the connection or `DRAIN_DEADLINE` expires.
    ///
    /// This lets the peer read why an operation failed: closing a socket with unread bytes resets the connection, which
    /// loses the last reply. The connection is unusable afterwards.
    pub(crate) async fn drain(&mut self) {
        let mut sink = tokio::io::sink();
        let _ = timeout(DRAIN_DEADLINE, tokio::io::copy(&mut self.reader.stream, &mut sink)).await;
    }

    /// Drains the raw socket after a TLS record failed to decrypt, so that the peer receives the TLS alert. The TLS
    /// stream itself returns no more data.
    pub(crate) async fn drain_socket(mut self) {
        let Some(Either::Left(mut stream)) = self.take_stream() else { return };
        let _ = timeout(DRAIN_DEADLINE, tokio::io::copy(stream.get_mut().0, &mut tokio::io::sink())).await;
    }
}

/// The receiving half of a connection. [`FrameReader::next`] is cancellation safe.
#[derive(Debug)]
pub(crate) struct FrameReader {
    stream: BufReader<StreamReader>,
    buffers: Buffers,
    head: [u8; HEADER],
    head_filled: usize,
    body: Option<(Header, FrameBody)>,
    /// The arrival time of the first byte of the current frame.
    frame_started: Option<Instant>,
}

/// The capacity of a pooled buffer: the longest body, and the padding that aligns its data.
pub(crate) const BUFFER_SIZE: usize = frame::MAX_BODY + direct::ALIGNMENT;
/// The bytes that are read with a header, so that a short frame takes one system call. Longer reads bypass the buffer.
const READ_AHEAD: usize = 16 << 10;
/// The bytes allocated for a control frame before its body arrives.
const CONTROL_CAPACITY: usize = 2048;

/// The body of a partially received frame. Packets and pieces use large pooled buffers, control messages a small
/// allocation.
#[derive(Debug)]
enum FrameBody {
    /// The body follows `padding` unused bytes.
    Pooled {
        buffer: Buffer,
        padding: usize,
    },
    Small(Vec<u8>),
}

impl FrameBody {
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
    /// Returns the next frame, or `None` if the peer closed the connection between two frames.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, ConnectionError> {
        self.next_frame(true).await
    }

    /// Like [`Self::next`], but rejects data frames. A peer that has not presented a token thus gets memory only for
    /// the control bytes that it has actually sent.
    pub(crate) async fn next_request(&mut self) -> Result<Option<Frame>, ConnectionError> {
        self.next_frame(false).await
    }

    async fn next_frame(&mut self, accepts_data: bool) -> Result<Option<Frame>, ConnectionError> {
        loop {
            let deadline = self.frame_started.map(|frame_started| frame_started + FRAME_DEADLINE);
            let bytes_read = match deadline {
                None => self.receive().await?,
                Some(deadline) => timeout_at(deadline, self.receive())
                    .await
                    .map_err(|_| ConnectionError::TimedOut { description: "receiving a frame" })??,
            };
            if bytes_read == 0 {
                return if self.frame_started.is_none() { Ok(None) } else { Err(ConnectionError::Closed) };
            }
            self.frame_started.get_or_insert_with(Instant::now);
            if self.body.is_none() && self.head_filled == HEADER {
                let header = Header::decode(&self.head)?;
                let body = match header.kind {
                    FrameKind::Control => FrameBody::Small(Vec::with_capacity(header.length.min(CONTROL_CAPACITY))),
                    FrameKind::Packet | FrameKind::Piece if !accepts_data => {
                        return Err(ConnectionError::DataWithoutRequest);
                    }
                    FrameKind::Packet | FrameKind::Piece => FrameBody::pooled(header, &self.buffers),
                };
                self.body = Some((header, body));
            }
            if let Some((header, body)) = self.body.take_if(|(header, body)| body.len() == header.length) {
                self.head_filled = 0;
                self.frame_started = None;
                return Ok(Some(frame::decode_body(header, body.freeze())?));
            }
        }
    }

    async fn receive(&mut self) -> io::Result<usize> {
        match &mut self.body {
            None => {
                let count = self.stream.read(&mut self.head[self.head_filled..]).await?;
                self.head_filled += count;
                Ok(count)
            }
            Some((header, body)) => {
                let missing_bytes = header.length - body.len();
                self.stream.read_buf(&mut body.bytes_mut().limit(missing_bytes)).await
            }
        }
    }
}

/// The sending half of a connection.
#[derive(Debug)]
pub(crate) struct FrameWriter {
    stream: StreamWriter,
}

type EncryptedStream = Box<tls::TlsStream<TcpStream>>;
/// The receiving half of an encrypted or plain stream. It is empty if the connection is closed.
type StreamReader = Either<Either<ReadHalf<EncryptedStream>, OwnedReadHalf>, Empty>;
/// The sending half of an encrypted or plain stream. It is `None` if the connection is closed.
type StreamWriter = Option<Either<WriteHalf<EncryptedStream>, OwnedWriteHalf>>;

fn split(stream: DataStream) -> (StreamReader, StreamWriter) {
    let (reader, writer) = match stream {
        Either::Left(tls_stream) => {
            let (reader, writer) = tokio::io::split(tls_stream);
            (Either::Left(reader), Either::Left(writer))
        }
        Either::Right(tcp_stream) => {
            let (reader, writer) = tcp_stream.into_split();
            (Either::Right(reader), Either::Right(writer))
        }
    };
    (Either::Left(reader), Some(writer))
}

impl FrameWriter {
    pub(crate) async fn send(&mut self, control: &Control) -> Result<(), ConnectionError> {
        self.send_bytes(&control.to_frame()).await
    }

    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) -> Result<(), ConnectionError> {
        let stream = self.stream.as_mut().ok_or(ConnectionError::Closed)?;
        with_send_timeout(stream.write_all(bytes)).await?;
        with_send_timeout(stream.flush()).await
    }

    pub(crate) async fn send_packet(&mut self, packet: &Packet) -> Result<(), ConnectionError> {
        self.send_parts([&packet.head(), &packet.words, &packet.data]).await
    }

    /// Sends the head, the checksums and the data of a frame without copying them.
    pub(crate) async fn send_parts(&mut self, parts: [&[u8]; 3]) -> Result<(), ConnectionError> {
        let stream = self.stream.as_mut().ok_or(ConnectionError::Closed)?;
        let mut parts = parts.map(IoSlice::new);
        let mut unsent_parts = &mut parts[..];
        while !unsent_parts.is_empty() {
            let bytes_sent = with_send_timeout(stream.write_vectored(unsent_parts)).await?;
            if bytes_sent == 0 {
                return Err(ConnectionError::Closed);
            }
            IoSlice::advance_slices(&mut unsent_parts, bytes_sent);
        }
        with_send_timeout(stream.flush()).await
    }

    /// Returns the socket, or `None` if the connection is encrypted.
    pub(crate) fn unencrypted_socket(&self) -> Option<&TcpStream> {
        match self.stream.as_ref()? {
            Either::Left(_) => None,
            Either::Right(write_half) => Some(write_half.as_ref()),
        }
    }
}

async fn with_send_timeout<T>(send: impl Future<Output = io::Result<T>>) -> Result<T, ConnectionError> {
    let result =
        timeout(SEND_DEADLINE, send).await.map_err(|_| ConnectionError::TimedOut { description: "sending" })?;
    Ok(result?)
}

/// The address of another datanode and the public key that identifies it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DatanodePeer {
    pub(crate) address: SocketAddr,
    pub(crate) key: Option<PublicKey>,
}

impl From<&Hop> for DatanodePeer {
    fn from(hop: &Hop) -> Self {
        Self { address: hop.address, key: hop.key.map(|key| PublicKey::from_bytes(key.into())) }
    }
}

/// A pool of idle connections to other datanodes.
#[derive(Debug)]
pub(crate) struct PeerPool {
    connector: Connector,
    cluster: ClusterId,
    buffers: Buffers,
    idle: Arc<nonpoison::Mutex<Vec<IdleConnection>>>,
    /// The peers whose host currently does not respond.
    unreachable: UnreachablePeers,
}

#[derive(Debug)]
struct IdleConnection {
    peer: DatanodePeer,
    idle_since: Instant,
    connection: TransferConnection,
}

/// The maximum number of idle connections. Further ones are closed.
const MAX_IDLE: usize = 64;
/// The time for which an idle connection is kept. It is well below the peer's idle timeout.
const MAX_IDLE_TIME: Duration = Duration::from_secs(20);

impl PeerPool {
    pub(crate) fn new(cluster: ClusterId, buffers: Buffers) -> Self {
        Self {
            connector: Connector::anonymous(),
            cluster,
            buffers,
            idle: Arc::default(),
            unreachable: UnreachablePeers::default(),
        }
    }

    /// Takes an idle connection to `peer` from the pool, if there is one. The peer may have closed it.
    pub(crate) fn reuse(&self, peer: DatanodePeer) -> Option<TransferConnection> {
        let mut idle = self.lock();
        idle.retain(|idle| idle.idle_since.elapsed() < MAX_IDLE_TIME);
        let index = idle.iter().rposition(|idle| idle.peer == peer)?;
        Some(idle.swap_remove(index).connection)
    }

    pub(crate) async fn open(&self, peer: DatanodePeer) -> Result<TransferConnection, ConnectionError> {
        let result = TransferConnection::open(&self.connector, peer, self.cluster, &self.buffers).await;
        if let Err(ConnectionError::Connect(ConnectError::Io(_)) | ConnectionError::TimedOut { .. }) = &result {
            self.unreachable.suspect(peer.address);
        }
        result
    }

    /// Checks in the background whether the host at `address` responds, and lists it as unreachable until it does.
    pub(crate) fn check_reachability(&self, address: SocketAddr) {
        self.unreachable.suspect(address);
    }

    /// Returns the addresses of the unreachable peers, each with its error.
    pub(crate) fn unreachable(&self) -> Vec<(SocketAddr, String)> {
        self.unreachable.list()
    }

    /// Returns a connection to the pool. Its last operation must have finished.
    pub(crate) fn release(&self, peer: DatanodePeer, connection: TransferConnection) {
        let mut idle = self.lock();
        if idle.len() < MAX_IDLE {
            idle.push(IdleConnection { peer, idle_since: Instant::now(), connection });
        }
    }

    fn lock(&self) -> nonpoison::MutexGuard<'_, Vec<IdleConnection>> {
        self.idle.lock()
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use transfer::ReadPiece;
    use types::BlockOffset;

    use super::*;

    #[tokio::test]
    async fn data_before_a_request_is_refused_at_its_header() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let mut peer = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connects");
        peer.write_all(&ReadPiece::head(BlockOffset::new(0), frame::MAX_DATA)).await.expect("sent");
        let (stream, _) = listener.accept().await.expect("accepted");
        let mut connection = TransferConnection::new(Either::Right(stream), &Buffers::new(frame::MAX_BODY, 1))
            .expect("the socket options are set");
        assert!(matches!(connection.reader.next_request().await, Err(ConnectionError::DataWithoutRequest)));
        assert!(connection.reader.body.is_none());
    }

    #[tokio::test]
    async fn large_packets_are_aligned_for_direct_writes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let client_stream = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connects");
        let (server_stream, _) = listener.accept().await.expect("accepted");
        let buffers = Buffers::new(BUFFER_SIZE, 1);
        let [mut sender, mut receiver] = [client_stream, server_stream].map(|stream| {
            TransferConnection::new(Either::Right(stream), &buffers).expect("the socket options are set")
        });
        for length in [direct::MIN_LENGTH, frame::MAX_DATA] {
            let checksums = vec![1; length / 1024].into();
            let data = vec![2; length].into();
            let packet = Packet {
                sequence: 0,
                offset: BlockOffset::new(0),
                flags: transfer::Flags::NONE,
                words: checksums,
                data,
            };
            let (send_result, received) = tokio::join!(sender.writer.send_packet(&packet), receiver.reader.next());
            send_result.expect("sent");
            let Ok(Some(Frame::Packet(received))) = received else { panic!("expected a packet") };
            assert!(received == packet && direct::is_suitable(&received.data));
        }
    }
}
