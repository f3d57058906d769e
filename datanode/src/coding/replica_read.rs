//! Reads verified chunks and their checksums from one replica, on this datanode or on another.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use transfer::{Failed, Frame, Piece, Read, ReadError, Reader};
use types::{BlockOffset, ByteSize, Code, ErrorKind};

use crate::connection::{Connection, ConnectionError};
use crate::node::Node;
use crate::source::Source;
use crate::store::{StoreError, Volume};
use crate::stripe::{ColumnSlice, StripeBlock};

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

    /// Returns whether the replica is missing or damaged, as opposed to unreachable.
    pub(super) fn is_damage(&self) -> bool {
        matches!(self.code().kind(), ErrorKind::Corrupt | ErrorKind::NotFound)
    }
}

/// Appends a range of a block to `slice`. The range begins at a chunk, and ends at one or at the end of the block.
///
/// After an error, `slice` may contain a part of the range.
pub(super) async fn read_replica(
    node: &Node,
    block: &StripeBlock,
    source: &Source,
    range: &Range<u64>,
    slice: &mut ColumnSlice,
) -> Result<(), SourceError> {
    let request = Read {
        block: block.id,
        generation: block.generation,
        storage: source.storage,
        offset: BlockOffset::new(range.start),
        length: ByteSize::new(range.end - range.start),
        token: block.token.clone(),
    };
    if let Some(volume) = node.volumes.get(&source.storage) {
        append(slice, &read_local(volume, request, block.length).await?);
        return Ok(());
    }
    let before = slice.data.len();
    let mut idle = node.peers.reuse(source.peer);
    loop {
        let is_reused = idle.is_some();
        let mut connection = match idle.take() {
            Some(connection) => connection,
            None => node.peers.open(source.peer).await?,
        };
        let result = read_remote(&mut connection, request.clone(), block.length, slice).await;
        match result {
            Ok(()) | Err(SourceError::Read(ReadError::Failed(_))) => node.peers.keep(source.peer, connection),
            // The peer may have closed the connection while it was idle.
            Err(SourceError::Connection(ConnectionError::Closed | ConnectionError::Io(_))) if is_reused => {
                slice.resize(before);
                continue;
            }
            Err(_) => {}
        }
        return result;
    }
}

async fn read_remote(
    connection: &mut Connection,
    request: Read,
    expected: u64,
    slice: &mut ColumnSlice,
) -> Result<(), SourceError> {
    let mut reader = Reader::new(request);
    connection.writer.send(&reader.request()).await?;
    while !reader.is_done() {
        let frame = in_time(connection.reader.next()).await??.ok_or(ConnectionError::Closed)?;
        let piece = if let Frame::Piece(piece) = &frame { Some(piece.clone()) } else { None };
        reader.handle(frame)?;
        if let Some(piece) = piece {
            check_length(reader.replica_length(), expected)?;
            append(slice, &piece);
        }
    }
    Ok(())
}

async fn read_local(volume: &Arc<Volume>, request: Read, expected: u64) -> Result<Piece, SourceError> {
    let Read { block, generation, storage, offset, length, .. } = request;
    let failed = move |error: StoreError| error.into_read_error(storage);
    let on_disk = Arc::clone(volume);
    let read = volume.disk.run(move || {
        let replica = on_disk.open_replica(block, generation).map_err(failed)?;
        check_length(replica.extent.length, expected)?;
        let piece = replica.piece(offset, length.get()).map_err(failed)?;
        piece.verify(block).map_err(ReadError::Corrupt)?;
        Ok(piece)
    });
    in_time(read).await?.map_err(|gone| ReadError::Failed(Failed::new(storage, Code::Io, gone)))?
}

async fn in_time<T>(read: impl Future<Output = T>) -> Result<T, ConnectionError> {
    timeout(SOURCE_DEADLINE, read).await.map_err(|_| ConnectionError::TimedOut { what: "reading from a source" })
}

fn check_length(found: u64, expected: u64) -> Result<(), SourceError> {
    if found == expected { Ok(()) } else { Err(SourceError::Length { found, expected }) }
}

fn append(slice: &mut ColumnSlice, piece: &Piece) {
    slice.data.extend_from_slice(&piece.data);
    slice.words.extend_from_slice(&piece.words);
}
