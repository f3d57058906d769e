//! A pool of connections to the transfer servers of datanodes.

mod exclusions;
mod stats;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use descriptors::DescriptorUse;
use futures::FutureExt as _;
use nonpoison::{Mutex, MutexGuard};
use tls::{Connector, DataStream, PublicKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use transfer::frame::{HEADER, Header, MAX_BODY, decode_body};
use transfer::message::Hello;
use transfer::{Buffers, Control, Failed, Frame, FrameError, Hop};
use types::{ClusterId, Code};

pub(crate) use exclusions::{Exclusions, MAX_EXCLUDED};
pub(crate) use stats::{DatanodeEstimate, ReadSizeClass};

use exclusions::WriteFailures;
use stats::DatanodeStatsTracker;

use crate::blocks::local::LOCAL_PIECE_BYTES;
use crate::model::config::Config;

/// The time after which an idle connection is closed. The idle timeout of datanodes is longer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of idle connections to all datanodes together.
const MAX_IDLE_CONNECTIONS: usize = 256;
/// The number of bytes read along with a header. A short reply takes one read, and little of a long one is copied.
const HEADER_READ_BYTES: usize = 8 << 10;
/// The minimum size in bytes of a body that is read into a pooled buffer.
const LARGE_BODY_BYTES: usize = 64 << 10;
/// The number of buffers that each buffer pool retains.
const POOLED_BUFFERS: usize = 16;
/// The longest wait for a descriptor. It is shorter than the time after which a writer blames the datanode.
const DESCRIPTOR_TIMEOUT: Duration = Duration::from_secs(1);
const DESCRIPTOR_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of writers that retry at a time while datanodes are busy. Each attempt costs two commands and a connection.
const RETRYING_WRITERS: usize = 32;

/// An error that makes a data connection unusable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("cannot connect: {0}")]
    Connect(String),
    #[error("connection lost: {0}")]
    Lost(String),
    #[error("silent for {}", humantime::format_duration(*.0))]
    Silent(Duration),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("refused: {0}")]
    Refused(Failed),
    #[error("unexpected reply to the handshake")]
    Handshake,
    #[error("this process cannot open a connection: {0}")]
    NoDescriptors(String),
}

impl LinkError {
    /// Returns the error code that a writer reports for this failure.
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Frame(error) => error.code(),
            Self::Silent(_) => Code::TimedOut,
            Self::Refused(failure) => failure.code,
            Self::Handshake => Code::Incompatible,
            Self::NoDescriptors(_) => Code::Busy,
            Self::Connect(_) | Self::Lost(_) => Code::Io,
        }
    }
}

/// A connection to a datanode that has completed the handshake.
#[derive(Debug)]
pub(crate) struct DataConnection {
    address: SocketAddr,
    key: Option<PublicKey>,
    stream: DataStream,
    /// The bytes that were received but not decoded yet.
    undecoded: BytesMut,
    large_buffers: Buffers,
    /// Whether the connection came from the pool, in which case the peer may have closed it.
    pub(crate) reused: bool,
}

impl DataConnection {
    async fn dial(
        connector: &Connector,
        hop: &Hop,
        cluster: ClusterId,
        large_buffers: Buffers,
    ) -> Result<Self, LinkError> {
        let address = hop.address;
        let key = public_key(hop);
        let result = connector.connect_to_datanode(address, key).await;
        let stream = result.map_err(|error| LinkError::Connect(error.to_string()))?;
        let mut connection = Self { address, key, stream, undecoded: BytesMut::new(), large_buffers, reused: false };
        connection.send(&Control::Hello(Hello::new(cluster)).to_frame()).await?;
        match connection.frame().await? {
            Frame::Control(Control::HelloAck(_)) => Ok(connection),
            Frame::Control(Control::Failed(failure)) => Err(LinkError::Refused(failure)),
            Frame::Control(_) | Frame::Packet(_) | Frame::Piece(_) => Err(LinkError::Handshake),
        }
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) -> Result<(), LinkError> {
        self.stream.write_all(bytes).await.map_err(connection_lost)?;
        self.stream.flush().await.map_err(connection_lost)
    }

    /// Reads the next frame. It is not cancel safe: after a cancelled call, the connection must be dropped.
    pub(crate) async fn frame(&mut self) -> Result<Frame, LinkError> {
        while self.undecoded.len() < HEADER {
            self.undecoded.reserve(HEADER_READ_BYTES);
            let bytes_read = self
                .stream
                .read_buf(&mut (&mut self.undecoded).limit(HEADER_READ_BYTES))
                .await
                .map_err(connection_lost)?;
            if bytes_read == 0 {
                return Err(LinkError::Lost("closed by the datanode".to_owned()));
            }
        }
        let header = Header::decode(self.undecoded[..HEADER].try_into().expect("the slice has the header length"))?;
        let body = self.read_body(header.length).await?;
        Ok(decode_body(header, body)?)
    }

    /// Reads exactly `length` bytes of body. Decoding the header has checked `length` against the protocol's limit.
    async fn read_body(&mut self, length: usize) -> Result<Bytes, LinkError> {
        let mut undecoded = self.undecoded.split_to(self.undecoded.len().min(HEADER + length)).split_off(HEADER);
        if undecoded.len() == length {
            return Ok(undecoded.freeze());
        }
        if length < LARGE_BODY_BYTES {
            undecoded.reserve(length - undecoded.len());
            read_to_length(&mut self.stream, &mut undecoded, length).await?;
            return Ok(undecoded.freeze());
        }
        let mut buffer = self.large_buffers.take_for(length);
        buffer.bytes_mut().extend_from_slice(&undecoded);
        read_to_length(&mut self.stream, buffer.bytes_mut(), length).await?;
        Ok(buffer.freeze())
    }

    /// Returns whether neither data nor an end of stream has arrived since the last operation.
    fn has_no_pending_input(&mut self) -> bool {
        self.undecoded.is_empty() && self.stream.read(&mut [0]).now_or_never().is_none()
    }

    /// Returns the stream, and the buffer of the bytes that were received and not yet decoded.
    pub(crate) fn parts(&mut self) -> (&mut DataStream, &mut BytesMut) {
        (&mut self.stream, &mut self.undecoded)
    }
}

fn public_key(hop: &Hop) -> Option<PublicKey> {
    hop.key.map(|key| PublicKey::from_bytes(key.into()))
}

fn connection_lost(error: std::io::Error) -> LinkError {
    LinkError::Lost(error.to_string())
}

/// Reads until `target` holds `length` bytes.
async fn read_to_length<B: BufMut + AsRef<[u8]>>(
    stream: &mut DataStream,
    target: &mut B,
    length: usize,
) -> Result<(), LinkError> {
    while target.as_ref().len() < length {
        let remaining_bytes = length - target.as_ref().len();
        if stream.read_buf(&mut (&mut *target).limit(remaining_bytes)).await.map_err(connection_lost)? == 0 {
            return Err(LinkError::Lost("closed by the datanode within a frame".to_owned()));
        }
    }
    Ok(())
}

/// The idle connections to datanodes, with the latency and failure statistics of each datanode.
#[derive(Debug)]
pub(crate) struct DatanodePool {
    connector: Connector,
    cluster: ClusterId,
    max_idle_per_node: usize,
    connect_timeout: Duration,
    large_buffers: Buffers,
    local_buffers: Buffers,
    created_at: Instant,
    idle: Mutex<HashMap<SocketAddr, Vec<(Instant, DataConnection)>>>,
    stats: Mutex<DatanodeStatsTracker>,
    write_failures: Mutex<WriteFailures>,
    /// The queue of the writers that have found a datanode busy.
    pub(crate) retry_turns: Semaphore,
}

/// A guard that counts a read toward the load of its datanode until it is dropped.
#[derive(Debug)]
pub(crate) struct ReadLoadGuard {
    pool: Arc<DatanodePool>,
    address: SocketAddr,
    class: ReadSizeClass,
    started_at: Instant,
}

impl ReadLoadGuard {
    /// Records the latency of the first bytes.
    pub(crate) fn record_reply(&self) {
        let now = self.pool.now();
        self.pool.stats().record_reply(self.address, self.class, self.started_at.elapsed(), now);
    }
}

impl Drop for ReadLoadGuard {
    fn drop(&mut self) {
        self.pool.stats().record_end(self.address);
    }
}

impl DatanodePool {
    pub(crate) fn new(config: &Config, cluster: ClusterId) -> Self {
        let large_buffers = Buffers::new(MAX_BODY, POOLED_BUFFERS);
        let local_buffers = Buffers::new(LOCAL_PIECE_BYTES, POOLED_BUFFERS);
        let max_idle_per_node = config.idle_connections;
        let connect_timeout = config.connect_timeout;
        let idle = Mutex::default();
        let stats = Mutex::default();
        let connector = Connector::anonymous();
        Self {
            connector,
            cluster,
            max_idle_per_node,
            connect_timeout,
            large_buffers,
            local_buffers,
            created_at: Instant::now(),
            idle,
            stats,
            write_failures: Mutex::default(),
            retry_turns: Semaphore::new(RETRYING_WRITERS),
        }
    }

    /// Returns an idle connection to `hop`, or opens a new one. Waits briefly if the process is out of descriptors.
    pub(crate) async fn connection(&self, hop: &Hop) -> Result<DataConnection, LinkError> {
        let mut waited = Duration::ZERO;
        loop {
            if let Some(connection) = self.take_idle(hop) {
                return Ok(connection);
            }
            match DescriptorUse::Cluster.check() {
                Ok(()) => return self.connect_new(hop).await,
                Err(error) if waited >= DESCRIPTOR_TIMEOUT => return Err(LinkError::NoDescriptors(error.to_string())),
                Err(_) => self.idle().clear(),
            }
            tokio::time::sleep(DESCRIPTOR_POLL_INTERVAL).await;
            waited += DESCRIPTOR_POLL_INTERVAL;
        }
    }

    /// Opens a new connection, bypassing the pool.
    pub(crate) async fn connect_new(&self, hop: &Hop) -> Result<DataConnection, LinkError> {
        let dial = DataConnection::dial(&self.connector, hop, self.cluster, self.large_buffers.clone());
        tokio::time::timeout(self.connect_timeout, dial).await.unwrap_or(Err(LinkError::Silent(self.connect_timeout)))
    }

    /// Returns a connection to the pool, or closes it if the pool is full. It must have no operation in flight.
    pub(crate) fn release(&self, mut connection: DataConnection) {
        connection.reused = true;
        let now = Instant::now();
        let mut idle = self.idle();
        idle.retain(|_, connections| {
            connections.retain(|(idle_since, _)| now.duration_since(*idle_since) < IDLE_TIMEOUT);
            !connections.is_empty()
        });
        let total = idle.values().map(Vec::len).sum::<usize>();
        let node_connections = idle.entry(connection.address).or_default();
        if node_connections.len() < self.max_idle_per_node && total < MAX_IDLE_CONNECTIONS {
            node_connections.push((now, connection));
        }
    }

    fn take_idle(&self, hop: &Hop) -> Option<DataConnection> {
        let now = Instant::now();
        let mut idle = self.idle();
        let connections = idle.get_mut(&hop.address)?;
        while let Some((idle_since, mut connection)) = connections.pop() {
            // The key is compared because another node may have taken over the address.
            if now.duration_since(idle_since) < IDLE_TIMEOUT
                && connection.key == public_key(hop)
                && connection.has_no_pending_input()
            {
                return Some(connection);
            }
        }
        None
    }

    /// Records a failure of a datanode and closes its idle connections. Reads prefer other datanodes for a while.
    pub(crate) fn suspect(&self, address: SocketAddr) {
        self.idle().remove(&address);
        let now = self.now();
        self.stats().record_failure(address, now);
    }

    /// Records that a datanode has failed in a write. New blocks avoid it, even if it serves a read meanwhile.
    pub(crate) fn record_write_failure(&self, hop: &Hop, code: Code) {
        if code != Code::Busy {
            self.suspect(hop.address);
        }
        self.write_failures.lock().record(hop.node, code, Instant::now());
    }

    /// Records that these datanodes have accepted a write.
    pub(crate) fn record_write_start(&self, hops: &[Hop]) {
        let mut failures = self.write_failures.lock();
        hops.iter().for_each(|hop| failures.clear_busy(hop.node));
    }

    /// Returns the exclusions for the next block of a write that began at `since`.
    pub(crate) fn exclusions(&self, since: Instant) -> Exclusions {
        self.write_failures.lock().exclusions(since, Instant::now())
    }

    pub(crate) fn is_suspect(&self, address: SocketAddr) -> bool {
        let now = self.now();
        self.stats().is_suspect(address, now)
    }

    /// Records the start of a read, which lasts until the returned guard is dropped.
    pub(crate) fn begin_read(self: &Arc<Self>, address: SocketAddr, class: ReadSizeClass) -> ReadLoadGuard {
        let now = self.now();
        self.stats().record_start(address, now);
        ReadLoadGuard { pool: Arc::clone(self), address, class, started_at: Instant::now() }
    }

    /// Records that a read was abandoned after waiting for `elapsed`, because a hedged read was faster.
    pub(crate) fn record_overtaken(&self, address: SocketAddr, class: ReadSizeClass, elapsed: Duration) {
        let now = self.now();
        self.stats().record_overtaken(address, class, elapsed, now);
    }

    /// Returns an estimate for each datanode, and the delay before a hedged read is sent.
    pub(crate) fn estimate(&self, addresses: &[SocketAddr], class: ReadSizeClass) -> (Vec<DatanodeEstimate>, Duration) {
        let now = self.now();
        let mut stats = self.stats();
        let estimates = addresses.iter().map(|address| stats.estimate(*address, class, now)).collect();
        (estimates, stats.hedge_after(addresses.iter().copied(), class))
    }

    /// Returns the buffers for a piece that is decrypted, or read from a replica on this machine.
    pub(crate) fn buffers_for(&self, length: u64) -> &Buffers {
        if length <= LOCAL_PIECE_BYTES as u64 { &self.local_buffers } else { &self.large_buffers }
    }

    /// Takes one hedged read from the budget. Returns `false` if the budget is exhausted.
    pub(crate) fn may_hedge(&self) -> bool {
        self.stats().may_hedge()
    }

    fn now(&self) -> Duration {
        self.created_at.elapsed()
    }

    fn idle(&self) -> MutexGuard<'_, HashMap<SocketAddr, Vec<(Instant, DataConnection)>>> {
        self.idle.lock()
    }

    fn stats(&self) -> MutexGuard<'_, DatanodeStatsTracker> {
        self.stats.lock()
    }
}
