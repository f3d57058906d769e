//! The destination of one parity block.

use std::sync::Arc;

use bytes::Bytes;
use transfer::Hop;
use types::checksum::{CHUNK, append_words};
use types::token::Token;
use types::{BlockId, ByteSize, Code};

use super::error::StripeTaskError;
use super::remote_writer::RemoteWriter;
use crate::node::NodeContext;
use crate::replica_builder::{BuildStart, ReplicaBuilder};
use crate::store::{StoreError, Volume};
use crate::stripe::StripeBlock;

/// A parity block to compute, and the volume for it.
#[derive(Debug)]
pub(super) struct ParityTarget {
    pub(super) index: usize,
    pub(super) hop: Hop,
    pub(super) token: Token,
}

enum ParityDestination {
    Local(ReplicaBuilder),
    Remote(Box<RemoteWriter>),
    /// An earlier run has stored the block. The checksum is known if the replica is on this datanode.
    Stored(Option<u32>),
}

/// Computes the checksum of a parity block, and stores the block unless it exists.
pub(super) struct ParitySink {
    block: BlockId,
    destination: ParityDestination,
    written: u64,
    checksum: crc32fast::Hasher,
}

impl ParitySink {
    /// Begins the replica. With `is_repeated`, a replica on another datanode is known to be complete.
    pub(super) async fn open(
        node: &NodeContext,
        block: &StripeBlock,
        target: &ParityTarget,
        is_repeated: bool,
    ) -> Result<Self, StripeTaskError> {
        let destination = match node.volumes.get(&target.hop.storage) {
            Some(volume) => open_local(volume, block).await,
            None if is_repeated => Ok(ParityDestination::Stored(None)),
            None => RemoteWriter::open(node, block, target.hop.clone(), target.token.clone())
                .await
                .map(|writer| ParityDestination::Remote(Box::new(writer))),
        };
        let destination = destination.map_err(target_error(block.id))?;
        Ok(Self { block: block.id, destination, written: 0, checksum: crc32fast::Hasher::new() })
    }

    pub(super) const fn is_stored(&self) -> bool {
        matches!(self.destination, ParityDestination::Stored(_))
    }

    /// Returns the CRC-32 of the checksums of the chunks so far.
    pub(super) fn checksum(&self) -> u32 {
        self.checksum.clone().finalize()
    }

    /// Appends at most one packet of data. Only the last call may end within a chunk.
    pub(super) async fn append(&mut self, data: Bytes) -> Result<(), StripeTaskError> {
        let mut checksums = Vec::with_capacity(4 * data.len().div_ceil(CHUNK));
        append_words(self.block, self.written / CHUNK as u64, &data, &mut checksums);
        self.checksum.update(&checksums);
        self.written += data.len() as u64;
        let appended = match &mut self.destination {
            ParityDestination::Local(replica) => replica.append_with_checksums(data, checksums.into()).await,
            ParityDestination::Remote(writer) => writer.write(data).await,
            ParityDestination::Stored(_) => Ok(()),
        };
        appended.map_err(target_error(self.block))
    }

    /// Makes the replica final and durable.
    pub(super) async fn finish(self, node: &NodeContext) -> Result<(), StripeTaskError> {
        let finished = match self.destination {
            ParityDestination::Local(replica) => replica.finish().await.map(drop),
            ParityDestination::Remote(writer) => writer.finish(node).await,
            ParityDestination::Stored(Some(stored)) if stored != self.checksum.finalize() => {
                Err((Code::Exists, "a replica with other content exists".to_owned()))
            }
            ParityDestination::Stored(_) => Ok(()),
        };
        finished.map_err(target_error(self.block))
    }

    /// Removes an unfinished local replica. One on another datanode is removed when its block expires.
    pub(super) async fn abandon(self) {
        if let ParityDestination::Local(replica) = self.destination {
            replica.abandon().await;
        }
    }
}

async fn open_local(volume: &Arc<Volume>, block: &StripeBlock) -> Result<ParityDestination, (Code, String)> {
    let StripeBlock { id, generation, length, .. } = *block;
    if let BuildStart::Started(replica) = ReplicaBuilder::begin(volume, id, generation, ByteSize::new(length)).await? {
        return Ok(ParityDestination::Local(replica));
    }
    let job_volume = Arc::clone(volume);
    let stored = volume.disk.run(move || {
        let mut checksums = Vec::new();
        let read = job_volume.open_replica(id, generation)?.read_checksums(0, length, &mut checksums);
        read.map_err(|source| StoreError::Io { action: "reading the checksums", source })?;
        Ok(ParityDestination::Stored(Some(crc32fast::hash(&checksums))))
    });
    let stored = stored.await.map_err(|stopped| (Code::Io, stopped.to_string()))?;
    stored.map_err(|error: StoreError| (error.code(), error.to_string()))
}

fn target_error(block: BlockId) -> impl Fn((Code, String)) -> StripeTaskError {
    move |(code, reason)| StripeTaskError::Target { block, code, reason }
}
