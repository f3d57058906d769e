//! Reads verified chunks and their checksums from one replica, on this datanode or on another.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use transfer::frame::MAX_DATA;
use transfer::{Failed, Frame, Read, ReadError, ReadMachine, ReadPiece};
use types::{BlockOffset, ByteSize, Code, ErrorKind};

use crate::connection::{ConnectionError, TransferConnection};
use crate::node::NodeContext;
use crate::source::ReplicaSource;
use crate::store::{StoreError, Volume};
use crate::stripe::StripeBlock;

/// The longest wait for a frame or for a local disk.
const SOURCE_DEADLINE: Duration = Duration::from_secs(10);

/// The reason why one replica could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("the replica has {found} bytes instead of {expected}")]
    Length { found: u64, expected: u64 },
}

impl SourceError {
    pub(super) fn code(&self) -> Code {
        match self {
            Self::Connection(_) => Code::Io,
            Self::Read(ReadError::Corrupt(_) | ReadError::Short { .. }) | Self::Length { .. } => Code::Corrupt,
            Self::Read(ReadError::Failed(failed)) => failed.code,
            Self::Read(ReadError::Protocol { .. }) => Code::Incompatible,
        }
    }

    pub(super) const fn read_error(&self) -> Option<&ReadError> {
        if let Self::Read(error) = self { Some(error) } else { None }
    }

    /// Returns whether the replica is missing or damaged, as opposed to unreachable.
    pub(super) fn is_damage(&self) -> bool {
        matches!(self.code().kind(), ErrorKind::Corrupt | ErrorKind::NotFound)
    }
}

/// A read of a range of one replica with a single request. The range begins at a chunk, and ends at one or at the end of the block.
#[derive(Debug)]
pub(super) struct ReplicaStream {
    node: Arc<NodeContext>,
    source: ReplicaSource,
    /// The part of the range that has not been returned.
    request: Read,
    block_length: u64,
    remote: Option<(TransferConnection, ReadMachine)>,
}

impl ReplicaStream {
    pub(super) fn new(
        node: &Arc<NodeContext>,
        block: &StripeBlock,
        source: &ReplicaSource,
        range: &Range<u64>,
    ) -> Self {
        let request = Read {
            block: block.id,
            generation: block.generation,
            storage: source.storage,
            offset: BlockOffset::new(range.start),
            length: ByteSize::new(range.end - range.start),
            token: block.token.clone(),
        };
        Self { node: Arc::clone(node), source: *source, request, block_length: block.length, remote: None }
    }

    /// Returns the next verified piece, or `None` at the end of the range. The stream is unusable after an error or a cancellation.
    pub(super) async fn next(&mut self) -> Result<Option<ReadPiece>, SourceError> {
        let Read { offset, length, .. } = self.request;
        if length == ByteSize::ZERO {
            return Ok(None);
        }
        let piece = match self.node.volumes.get(&self.source.storage) {
            Some(volume) => {
                let request = Read { length: length.min(ByteSize::new(MAX_DATA as u64)), ..self.request.clone() };
                read_local(volume, request, self.block_length).await?
            }
            None => self.next_remote().await?,
        };
        self.request.offset = BlockOffset::new(offset.get() + piece.data.len() as u64);
        self.request.length = ByteSize::new(length.get().saturating_sub(piece.data.len() as u64));
        Ok(Some(piece))
    }

    async fn next_remote(&mut self) -> Result<ReadPiece, SourceError> {
        let peers = &self.node.peers;
        let peer = self.source.peer;
        let mut idle = if self.remote.is_none() { peers.reuse(peer) } else { None };
        loop {
            let is_reused = idle.is_some();
            let is_requested = self.remote.is_some();
            let (mut connection, mut reader) = match (self.remote.take(), idle.take()) {
                (Some(remote), _) => remote,
                (None, Some(connection)) => (connection, ReadMachine::new(self.request.clone())),
                (None, None) => (peers.open(peer).await?, ReadMachine::new(self.request.clone())),
            };
            let result = receive(&mut connection, &mut reader, is_requested).await;
            match &result {
                Ok(_) => check_length(reader.replica_length(), self.block_length)?,
                Err(SourceError::Read(ReadError::Failed(_))) => {}
                // The peer may have closed the connection while it was idle.
                Err(SourceError::Connection(ConnectionError::Closed | ConnectionError::Io(_))) if is_reused => continue,
                Err(_) => return result,
            }
            match result.is_ok() && !reader.is_done() {
                true => self.remote = Some((connection, reader)),
                false => peers.release(peer, connection),
            }
            return result;
        }
    }
}

/// Returns the next piece of a read, after sending its request if necessary.
async fn receive(
    connection: &mut TransferConnection,
    reader: &mut ReadMachine,
    is_requested: bool,
) -> Result<ReadPiece, SourceError> {
    if !is_requested {
        connection.writer.send(&reader.request()).await?;
    }
    loop {
        let frame = with_source_timeout(connection.reader.next()).await??.ok_or(ConnectionError::Closed)?;
        let piece = if let Frame::Piece(piece) = &frame { Some(piece.clone()) } else { None };
        reader.handle(frame)?;
        if let Some(piece) = piece {
            return Ok(piece);
        }
    }
}

async fn read_local(volume: &Arc<Volume>, request: Read, expected: u64) -> Result<ReadPiece, SourceError> {
    let Read { block, generation, storage, offset, length, .. } = request;
    let failed = move |error: StoreError| error.into_read_error(storage);
    let job_volume = Arc::clone(volume);
    let read = volume.disk.run(move || {
        let replica = job_volume.open_replica(block, generation).map_err(failed)?;
        check_length(replica.extent.length, expected)?;
        let piece = replica.piece(offset, length.get()).map_err(failed)?;
        piece.verify(block).map_err(ReadError::Corrupt)?;
        Ok(piece)
    });
    with_source_timeout(read).await?.map_err(|stopped| ReadError::Failed(Failed::new(storage, Code::Io, stopped)))?
}

async fn with_source_timeout<T>(read: impl Future<Output = T>) -> Result<T, ConnectionError> {
    timeout(SOURCE_DEADLINE, read).await.map_err(|_| ConnectionError::TimedOut { description: "reading from a source" })
}

fn check_length(found: u64, expected: u64) -> Result<(), SourceError> {
    if found == expected { Ok(()) } else { Err(SourceError::Length { found, expected }) }
}
