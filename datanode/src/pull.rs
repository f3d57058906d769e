//! Appends a range of an existing block to a new replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use encryption::DataKey;
use tokio::time::timeout;
use transfer::{Control, DamagedChunks, Failed, Frame, Read, ReadError, ReadMachine};
use types::token::Token;
use types::{BlockId, BlockOffset, ByteSize, Code, ErrorKind, GenStamp, StorageId};

use crate::connection::{ConnectionError, TransferConnection};
use crate::node::NodeContext;
use crate::range::reply_to;
use crate::replica_builder::ReplicaBuilder;
use crate::source::ReplicaSource;
use crate::store::{StoreError, Volume};

/// The time after which a source that sends nothing is abandoned.
const SOURCE_DEADLINE: Duration = Duration::from_secs(30);
/// The maximum length of a range that is read from a local replica, if there is one. A connection would cost more than
/// such a read.
const MAX_LOCAL_RANGE: ByteSize = ByteSize::kib(256);

/// A byte range of a block, with the replicas from which it can be read.
#[derive(Debug, Clone)]
pub(crate) struct PullRange {
    pub(crate) block: BlockId,
    pub(crate) generation: GenStamp,
    pub(crate) offset: u64,
    pub(crate) length: ByteSize,
    pub(crate) sources: Vec<ReplicaSource>,
    pub(crate) token: Token,
    /// The key with which the range is decrypted, or `None` to append it as it is stored.
    pub(crate) key: Option<DataKey>,
}

/// The result of a pull, and the sources whose replica was damaged, short or missing.
#[derive(Debug)]
pub(crate) struct PullOutcome {
    pub(crate) result: Result<(), (Code, String)>,
    pub(crate) bad_sources: Vec<StorageId>,
}

pub(crate) enum PullError {
    Source {
        is_bad: bool,
        code: Code,
        reason: String,
        /// The read error, or `None` if the connection has failed.
        error: Option<ReadError>,
    },
    /// A local failure, which another source would not fix.
    Local(Code, String),
}

impl From<ConnectionError> for PullError {
    fn from(error: ConnectionError) -> Self {
        Self::Source { is_bad: false, code: Code::Io, reason: error.to_string(), error: None }
    }
}

impl From<ReadError> for PullError {
    fn from(error: ReadError) -> Self {
        let (is_bad, code) = match &error {
            ReadError::Corrupt(_) => (true, Code::Corrupt),
            ReadError::Short { .. } => (true, Code::NoSuchBlock),
            ReadError::Failed(failure) => {
                (matches!(failure.code.kind(), ErrorKind::Corrupt | ErrorKind::NotFound), failure.code)
            }
            ReadError::Protocol { .. } => (false, Code::Incompatible),
        };
        Self::Source { is_bad, code, reason: error.to_string(), error: Some(error) }
    }
}

/// Appends a range from the first source that has it; the next source resumes where one fails. If all are damaged,
/// their intact chunks are combined. `rate` limits all rate-limited pulls together, in bytes per second; 0 is
/// unlimited.
pub(crate) async fn pull(
    node: &NodeContext,
    range: &PullRange,
    rate: u64,
    builder: &mut ReplicaBuilder,
) -> PullOutcome {
    let mut bad_sources = Vec::new();
    let mut damaged_chunks = DamagedChunks::default();
    let mut bytes_pulled = 0;
    let mut last_error = (Code::NoSuchBlock, format!("no source is specified for {}", range.block));
    let mut sources: Vec<_> = range.sources.iter().collect();
    sources.sort_by_key(|source| local_volume(node, range, source).is_none());
    let mut untried_sources = sources.iter().map(|source| (source.storage, u64::MAX));
    while let Some((storage, end)) =
        untried_sources.next().or_else(|| damaged_chunks.longest_intact(range.offset + bytes_pulled))
    {
        let source = sources.iter().find(|source| source.storage == storage).expect("only sources are recorded");
        let length = range.length.get().min(end - range.offset);
        match pull_from(node, range, (**source, length), rate, &mut bytes_pulled, builder).await {
            Ok(()) if bytes_pulled == range.length.get() => return PullOutcome { result: Ok(()), bad_sources },
            Ok(()) => {}
            Err(PullError::Local(code, reason)) => {
                last_error = (code, reason);
                break;
            }
            Err(PullError::Source { is_bad, code, reason, error }) => {
                tracing::info!(block = %range.block, source = %storage, reason, "copy source failed");
                // A copy keeps the checksums of whole chunks, so it cannot change its source where a short replica ends.
                damaged_chunks.record(storage, error.as_ref().filter(|error| matches!(error, ReadError::Corrupt(_))));
                if is_bad && !bad_sources.contains(&storage) {
                    bad_sources.push(storage);
                }
                last_error = (code, format!("storage {storage}: {reason}"));
            }
        }
    }
    PullOutcome { result: Err(last_error), bad_sources }
}

/// Appends the remainder of the first `length` bytes of a range from one source, and advances `bytes_pulled`.
async fn pull_from(
    node: &NodeContext,
    range: &PullRange,
    (source, length): (ReplicaSource, u64),
    rate: u64,
    bytes_pulled: &mut u64,
    builder: &mut ReplicaBuilder,
) -> Result<(), PullError> {
    if *bytes_pulled == length {
        return Ok(());
    }
    let request = Read {
        block: range.block,
        generation: range.generation,
        storage: source.storage,
        offset: BlockOffset::new(range.offset + *bytes_pulled),
        length: ByteSize::new(length - *bytes_pulled),
        token: range.token.clone(),
    };
    let mut reader = ReadMachine::new(request.clone());
    if let Some(volume) = local_volume(node, range, &source) {
        for frame in read_local(volume, request).await? {
            *bytes_pulled += append(node, (range, *bytes_pulled), rate, &mut reader, frame, builder).await?;
        }
        return Ok(());
    }
    let mut connection = node.peers.open(source.peer).await?;
    connection.writer.send(&reader.request()).await?;
    while !reader.is_done() {
        let frame = next_frame(&mut connection).await?;
        *bytes_pulled += append(node, (range, *bytes_pulled), rate, &mut reader, frame, builder).await?;
    }
    node.peers.release(source.peer, connection);
    Ok(())
}

/// Verifies a frame, appends its data, and returns the number of bytes appended.
async fn append(
    node: &NodeContext,
    (range, bytes_pulled): (&PullRange, u64),
    rate: u64,
    reader: &mut ReadMachine,
    frame: Frame,
    builder: &mut ReplicaBuilder,
) -> Result<u64, PullError> {
    let piece = if let Frame::Piece(piece) = &frame { Some((piece.words.clone(), piece.data.len())) } else { None };
    let Some(mut bytes) = reader.handle(frame)? else { return Ok(0) };
    if let Some(key) = &range.key {
        let mut plaintext = BytesMut::from(bytes);
        key.decrypt(range.offset + bytes_pulled, &mut plaintext);
        bytes = plaintext.freeze();
    }
    let length = bytes.len() as u64;
    node.pace.wait(length, rate).await;
    node.throttle(length).await;
    // Checksums depend on the block, so compaction cannot keep them.
    let result = match piece.filter(|(_, length)| builder.block() == range.block && *length == bytes.len()) {
        Some((checksums, _)) => builder.append_with_checksums(bytes, checksums).await,
        None => builder.append(bytes).await,
    };
    result.map_err(|(code, reason)| PullError::Local(code, reason))?;
    node.metrics.copied.inc_by(length);
    Ok(length)
}

fn local_volume<'a>(node: &'a NodeContext, range: &PullRange, source: &ReplicaSource) -> Option<&'a Arc<Volume>> {
    node.volumes.get(&source.storage).filter(|_| range.length <= MAX_LOCAL_RANGE)
}

/// Returns the frames that this node would send for a request.
async fn read_local(volume: &Arc<Volume>, request: Read) -> Result<[Frame; 2], PullError> {
    let job_volume = Arc::clone(volume);
    let storage = request.storage;
    let read = volume.disk.run(move || {
        let replica = job_volume.open_prefix(request.block, request.generation)?;
        let reply = reply_to(&request, replica.extent.length, replica.complete);
        let piece = replica.piece(reply.offset, reply.length.get())?;
        Ok::<_, StoreError>([Frame::Control(Control::ReadReply(reply)), Frame::Piece(piece)])
    });
    let read = timeout(SOURCE_DEADLINE, read)
        .await
        .map_err(|_| ConnectionError::TimedOut { description: "reading a replica" })?;
    let frames = read.map_err(|error| ReadError::Failed(Failed::new(storage, Code::Io, error)))?;
    Ok(frames.map_err(|error| error.into_read_error(storage))?)
}

async fn next_frame(connection: &mut TransferConnection) -> Result<Frame, ConnectionError> {
    let frame = timeout(SOURCE_DEADLINE, connection.reader.next()).await;
    frame
        .map_err(|_| ConnectionError::TimedOut { description: "reading from a source" })??
        .ok_or(ConnectionError::Closed)
}
