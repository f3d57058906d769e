//! A read of one block from one replica.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tls::PeerWatch;
use tokio::time::Instant;
use transfer::{ASKED_AFTER, Read, ReadError, Reader};
use types::{BlockOffset, ByteSize, Code};

use crate::blocks::datanode::{Class, DataConnection, LinkError, Pool, UnderWay};
use crate::boxed;
use crate::client::Client;
use crate::model::wire::{LocatedBlock, Replica};

/// Why a replica was left.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ReplicaError {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl ReplicaError {
    /// Whether the replica itself is not what was stored.
    pub(super) fn is_damage(&self, block: &LocatedBlock) -> bool {
        match self {
            Self::Read(ReadError::Corrupt(_)) => true,
            Self::Read(ReadError::Failed(failed)) => failed.code == Code::Corrupt,
            Self::Read(ReadError::Short { .. }) => !block.writing,
            Self::Read(ReadError::Protocol { .. }) | Self::Link(_) => false,
        }
    }

    /// Whether the datanode as a whole is of no use now.
    pub(super) fn is_of_node(&self) -> bool {
        match self {
            Self::Link(_) => true,
            Self::Read(ReadError::Failed(_) | ReadError::Short { .. } | ReadError::Corrupt(_)) => false,
            Self::Read(ReadError::Protocol { .. }) => true,
        }
    }
}

/// What is read of a block: bytes from `offset` on, counted in the block.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadRange {
    pub(super) offset: u64,
    pub(super) length: u64,
}

/// Reads a whole replica over the network. Returns the reason of a failure.
#[boxed(Sync)]
pub(crate) async fn read_replica(client: &Client, block: LocatedBlock, replica: Replica) -> Result<Vec<u8>, String> {
    let pool = Arc::clone(&client.0.datanodes);
    let range = ReadRange { offset: 0, length: block.length };
    let content = async {
        let (mut read, first) =
            BlockRead::start(pool, (Arc::new(block), replica), range, client.0.config.op_timeout).await?;
        let mut content = first.to_vec();
        while let Some(more) = read.next().await? {
            content.extend_from_slice(&more);
        }
        Ok::<_, ReplicaError>(content)
    };
    content.await.map_err(|error| error.to_string())
}

/// Returns the number of bytes that a replica has and serves.
pub(super) async fn replica_length(
    client: &Client,
    block: &LocatedBlock,
    replica: &Replica,
) -> Result<u64, ReplicaError> {
    let pool = &client.0.datanodes;
    let patience = Patience { timeout: client.0.config.read_timeout, watched: None };
    let request = request(block, replica, ReadRange { offset: 0, length: 0 });
    let (connection, reader) = ask(pool, replica, request, patience).await?;
    if !reader.is_done() {
        return Err(ReadError::Protocol { problem: "an empty read got no reply" }.into());
    }
    pool.put_back(connection);
    Ok(reader.replica_length())
}

fn request(block: &LocatedBlock, replica: &Replica, wanted: ReadRange) -> Read {
    Read {
        block: block.block,
        generation: block.generation,
        storage: replica.hop.storage,
        offset: BlockOffset::new(wanted.offset),
        length: ByteSize::new(wanted.length),
        token: block.token.clone(),
    }
}

/// A read under way. Dropped before it is done, its connection is closed: what else would come over it is not known.
#[derive(Debug)]
pub(super) struct BlockRead {
    connection: DataConnection,
    reader: Reader,
    load: UnderWay,
    patience: Patience,
    pub(super) replica: Replica,
    pub(super) block: Arc<LocatedBlock>,
}

impl BlockRead {
    /// Asks for bytes and waits for the first of them, which come beside the read.
    pub(super) async fn start(
        pool: Arc<Pool>,
        (block, replica): (Arc<LocatedBlock>, Replica),
        wanted: ReadRange,
        patience: Duration,
    ) -> Result<(Self, Bytes), ReplicaError> {
        let load = pool.under_way(replica.hop.address, Class::of(wanted.length));
        let address = replica.hop.address;
        let is_alternative = |other: &Replica| other.hop.address != address && !pool.is_suspect(other.hop.address);
        let patience =
            Patience { timeout: patience, watched: block.replicas.iter().any(is_alternative).then_some(address) };
        let (connection, reader) = ask(&pool, &replica, request(&block, &replica, wanted), patience).await?;
        let mut read = Self { connection, reader, load, patience, replica, block };
        match read.next().await? {
            Some(first) => {
                // The time of a decode is no measure of the node's ordinary reads.
                if !read.replica.decodes {
                    read.load.answered();
                }
                Ok((read, first))
            }
            None => Err(ReadError::Protocol { problem: "a non-empty read returned no data" }.into()),
        }
    }

    /// The next bytes, verified; none when all were given.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, ReplicaError> {
        while !self.reader.is_done() {
            let frame = within(self.patience, self.connection.frame()).await?;
            if let Some(bytes) = self.reader.handle(frame)?.filter(|bytes| !bytes.is_empty()) {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }

    pub(super) fn is_done(&self) -> bool {
        self.reader.is_done()
    }

    /// Gives the connection back once all bytes were given.
    pub(super) fn finish(self, pool: &Pool) {
        if self.is_done() {
            pool.put_back(self.connection);
        }
    }
}

/// Sends the request, and sees to it that a connection that was closed while idle is not held against the datanode.
async fn ask(
    pool: &Pool,
    replica: &Replica,
    request: Read,
    patience: Patience,
) -> Result<(DataConnection, Reader), ReplicaError> {
    let mut connection = pool.connection(&replica.hop).await?;
    loop {
        let mut reader = Reader::new(request.clone());
        let asked = async {
            connection.send(&reader.request().to_frame()).await?;
            connection.frame().await
        };
        match within(patience, asked).await {
            Ok(frame) => {
                // Nothing but the reply comes first: no bytes are lost here.
                reader.handle(frame)?;
                return Ok((connection, reader));
            }
            Err(LinkError::Lost(_)) if connection.reused => connection = pool.fresh(&replica.hop).await?,
            Err(error) => return Err(error.into()),
        }
    }
}

/// How long a datanode may be silent.
#[derive(Debug, Clone, Copy)]
struct Patience {
    timeout: Duration,
    /// It is left sooner if its host accepts no connection here. The last replica is not: a congested link looks the same.
    watched: Option<SocketAddr>,
}

async fn within<T>(patience: Patience, question: impl Future<Output = Result<T, LinkError>>) -> Result<T, LinkError> {
    let asked = Instant::now();
    let host_is_gone = async {
        PeerWatch::new(patience.watched?, ASKED_AFTER).gone(Some(asked)).await;
        Some(Duration::from_secs(asked.elapsed().as_secs()))
    };
    tokio::select! {
        biased;
        answer = tokio::time::timeout(patience.timeout, question) => answer.unwrap_or(Err(LinkError::Silent(patience.timeout))),
        Some(after) = host_is_gone => Err(LinkError::Silent(after)),
    }
}
