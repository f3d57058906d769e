//! A read of one block from one replica.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tls::PeerWatch;
use tokio::time::Instant;
use transfer::{PROBE_AFTER, Read, ReadError, ReadMachine};
use types::{BlockOffset, ByteSize, Code};

use crate::blocks::cipher;
use crate::blocks::datanode::{DataConnection, DatanodePool, LinkError, ReadLoadGuard, ReadSizeClass};
use crate::boxed;
use crate::client::Client;
use crate::model::wire::{LocatedExtent, ReplicaSource};

/// The reason why a read from a replica failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ReplicaError {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl ReplicaError {
    /// Returns whether the error shows that the replica is damaged.
    pub(super) fn is_damage(&self, block: &LocatedExtent) -> bool {
        match self {
            Self::Read(ReadError::Corrupt(_)) => true,
            Self::Read(ReadError::Failed(failure)) => failure.code == Code::Corrupt,
            Self::Read(ReadError::Short { .. }) => !block.writing,
            Self::Read(ReadError::Protocol { .. }) | Self::Link(_) => false,
        }
    }

    /// Returns whether the replica may well be sound, and this process or its datanode only lacks resources at the moment.
    pub(super) fn is_busy(&self) -> bool {
        match self {
            Self::Link(error) => matches!(error, LinkError::NoDescriptors(_)),
            Self::Read(error) => matches!(error, ReadError::Failed(failure) if failure.code == Code::Busy),
        }
    }

    /// Returns whether the error concerns the whole datanode rather than one replica.
    pub(super) fn is_node_failure(&self) -> bool {
        match self {
            Self::Link(error) => !matches!(error, LinkError::NoDescriptors(_)),
            Self::Read(ReadError::Failed(_) | ReadError::Short { .. } | ReadError::Corrupt(_)) => false,
            Self::Read(ReadError::Protocol { .. }) => true,
        }
    }
}

/// A byte range to read, with the offset relative to the block.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadRange {
    pub(super) offset: u64,
    pub(super) length: u64,
}

/// Reads a whole replica over the network. Returns the reason of a failure.
#[boxed(Sync)]
pub(crate) async fn read_replica(
    client: &Client,
    block: LocatedExtent,
    replica: ReplicaSource,
) -> Result<Vec<u8>, String> {
    let pool = Arc::clone(&client.0.datanodes);
    let range = ReadRange { offset: 0, length: block.length };
    let content = async {
        let (mut read, first_chunk) =
            BlockRead::start(pool, (Arc::new(block), replica), range, client.0.config.op_timeout).await?;
        let mut content = first_chunk.to_vec();
        while let Some(chunk) = read.next(&client.0.datanodes).await? {
            content.extend_from_slice(&chunk);
        }
        Ok::<_, ReplicaError>(content)
    };
    content.await.map_err(|error| error.to_string())
}

/// Returns the number of bytes that a replica has and serves.
pub(super) async fn replica_length(
    client: &Client,
    block: &LocatedExtent,
    replica: &ReplicaSource,
) -> Result<u64, ReplicaError> {
    let pool = &client.0.datanodes;
    let limits = ReplicaWaitLimits { timeout: client.0.config.read_timeout, probe_address: None };
    let request = request(block, replica, ReadRange { offset: 0, length: 0 });
    let (connection, reader) = send_request(pool, replica, request, limits).await?;
    if !reader.is_done() {
        return Err(ReadError::Protocol { problem: "an empty read got no reply" }.into());
    }
    pool.release(connection);
    Ok(reader.replica_length())
}

fn request(block: &LocatedExtent, replica: &ReplicaSource, range: ReadRange) -> Read {
    Read {
        block: block.block,
        generation: block.generation,
        storage: replica.hop.storage,
        offset: BlockOffset::new(range.offset),
        length: ByteSize::new(range.length),
        token: block.token.clone(),
    }
}

/// A network read in progress. Dropping it early closes its connection, on which more data may still arrive.
#[derive(Debug)]
pub(super) struct BlockRead {
    connection: DataConnection,
    reader: ReadMachine,
    /// The offset in the block of the next byte.
    position: u64,
    load_guard: ReadLoadGuard,
    limits: ReplicaWaitLimits,
    pub(super) replica: ReplicaSource,
    pub(super) block: Arc<LocatedExtent>,
}

impl BlockRead {
    /// Requests a range and waits for its first bytes, which are returned with the read.
    pub(super) async fn start(
        pool: Arc<DatanodePool>,
        (block, replica): (Arc<LocatedExtent>, ReplicaSource),
        range: ReadRange,
        timeout: Duration,
    ) -> Result<(Self, Bytes), ReplicaError> {
        let load_guard = pool.begin_read(replica.hop.address, ReadSizeClass::from_length(range.length));
        let address = replica.hop.address;
        let is_alternative =
            |other: &ReplicaSource| other.hop.address != address && !pool.is_suspect(other.hop.address);
        let limits =
            ReplicaWaitLimits { timeout, probe_address: block.replicas.iter().any(is_alternative).then_some(address) };
        let (connection, reader) = send_request(&pool, &replica, request(&block, &replica, range), limits).await?;
        let mut read = Self { connection, reader, position: range.offset, load_guard, limits, replica, block };
        match read.next(&pool).await? {
            Some(first_chunk) => {
                // Decoding is slower than a normal read, so it would distort the latency statistics.
                if !read.replica.decodes {
                    read.load_guard.record_reply();
                }
                Ok((read, first_chunk))
            }
            None => Err(ReadError::Protocol { problem: "a non-empty read returned no data" }.into()),
        }
    }

    /// Returns the next verified and decrypted bytes, or `None` at the end of the range.
    pub(super) async fn next(&mut self, pool: &DatanodePool) -> Result<Option<Bytes>, ReplicaError> {
        while !self.reader.is_done() {
            let frame = with_limits(self.limits, self.connection.frame()).await?;
            if let Some(bytes) = self.reader.handle(frame)?.filter(|bytes| !bytes.is_empty()) {
                let offset = self.position;
                self.position += bytes.len() as u64;
                let Some(key) = &self.block.key else { return Ok(Some(bytes)) };
                return Ok(Some(cipher::decrypt(key, offset, &bytes, pool.buffers_for(bytes.len() as u64))));
            }
        }
        Ok(None)
    }

    pub(super) fn is_done(&self) -> bool {
        self.reader.is_done()
    }

    /// Returns the connection to the pool if the read is complete, and closes it otherwise.
    pub(super) fn finish(self, pool: &DatanodePool) {
        if self.is_done() {
            pool.release(self.connection);
        }
    }
}

/// Sends a read request and receives the reply.
///
/// If a pooled connection was closed while idle, it retries on a new one, so that the datanode is not blamed.
async fn send_request(
    pool: &DatanodePool,
    replica: &ReplicaSource,
    request: Read,
    limits: ReplicaWaitLimits,
) -> Result<(DataConnection, ReadMachine), ReplicaError> {
    let mut connection = pool.connection(&replica.hop).await?;
    loop {
        let mut reader = ReadMachine::new(request.clone());
        let exchange = async {
            connection.send(&reader.request().to_frame()).await?;
            connection.frame().await
        };
        match with_limits(limits, exchange).await {
            Ok(frame) => {
                // The first frame is the reply and carries no data, so nothing is discarded here.
                reader.handle(frame)?;
                return Ok((connection, reader));
            }
            Err(LinkError::Lost(_)) if connection.reused => connection = pool.connect_new(&replica.hop).await?,
            Err(error) => return Err(error.into()),
        }
    }
}

/// The limits on waiting for an unresponsive datanode.
#[derive(Debug, Clone, Copy)]
struct ReplicaWaitLimits {
    timeout: Duration,
    /// The address to probe, so that the read fails early if its host accepts no connection. It is `None` for the last
    /// replica, because a congested link looks the same.
    probe_address: Option<SocketAddr>,
}

async fn with_limits<T>(
    limits: ReplicaWaitLimits,
    operation: impl Future<Output = Result<T, LinkError>>,
) -> Result<T, LinkError> {
    let started_at = Instant::now();
    let host_unreachable = async {
        PeerWatch::new(limits.probe_address?, PROBE_AFTER).gone(Some(started_at)).await;
        Some(Duration::from_secs(started_at.elapsed().as_secs()))
    };
    tokio::select! {
        biased;
        result = tokio::time::timeout(limits.timeout, operation) => result.unwrap_or(Err(LinkError::Silent(limits.timeout))),
        Some(elapsed) = host_unreachable => Err(LinkError::Silent(elapsed)),
    }
}
