//! A read of one block from the file of a replica on this machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nonpoison::{Mutex, MutexGuard};
use tokio::time::Instant;
use transfer::OpenLocal;
use types::checksum::CHUNK;
use types::{BlockId, GenStamp, StorageId};

use super::attempt::ReadRange;
use crate::blocks::local::{self, LocalError, LocalReplica};
use crate::client::Client;
use crate::model::wire::{LocatedExtent, ReplicaSource};

/// The maximum number of open replica files, and of recorded failures, for one file.
const MAX_ENTRIES: usize = 64;
/// The timeout of a request for a descriptor. It is short because a healthy datanode replies immediately.
const OPEN_TIMEOUT: Duration = Duration::from_millis(500);
/// The time after a failure during which the local read is not retried.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The open files of the replicas of one file.
#[derive(Debug, Default)]
pub(super) struct LocalReplicas(Mutex<LocalReplicaCache>);

type ReplicaKey = (BlockId, GenStamp, StorageId);

#[derive(Debug, Default)]
struct LocalReplicaCache {
    /// The open files, each with the value of `uses` at its last use.
    files: BTreeMap<ReplicaKey, (u64, Arc<LocalReplica>)>,
    uses: u64,
    /// The storages, or single blocks on them, that are read over the network, with the time of the failure.
    avoided: BTreeMap<(StorageId, Option<BlockId>), Instant>,
}

impl LocalReplicaCache {
    fn get(&mut self, key: &ReplicaKey) -> Option<Arc<LocalReplica>> {
        self.uses += 1;
        let (used, file) = self.files.get_mut(key)?;
        *used = self.uses;
        Some(Arc::clone(file))
    }

    /// Adds a file, and closes the least recently used one if there are too many.
    fn insert(&mut self, key: ReplicaKey, file: Arc<LocalReplica>) {
        if self.files.len() >= MAX_ENTRIES
            && let Some((&oldest, _)) = self.files.iter().min_by_key(|(_, (used, _))| *used)
        {
            self.files.remove(&oldest);
        }
        self.files.insert(key, (self.uses, file));
    }
}

impl LocalReplicas {
    /// Returns the open file of a replica, and requests it from the datanode if it is not cached.
    pub(super) async fn open(
        &self,
        client: &Client,
        block: &LocatedExtent,
        replica: &ReplicaSource,
    ) -> Result<Arc<LocalReplica>, LocalError> {
        let storage = replica.hop.storage;
        let key = (block.block, block.generation, storage);
        if let Some(cached) = self.state().get(&key) {
            return Ok(cached);
        }
        let socket = replica.socket.as_ref().ok_or(LocalError::Protocol("it has no local socket"))?;
        let token = block.token.clone();
        let request = OpenLocal { block: block.block, generation: block.generation, storage, token };
        let timeout = client.0.config.connect_timeout.min(OPEN_TIMEOUT);
        let opened = Arc::new(local::open(socket, client.0.metadata.cluster(), request, timeout).await?);
        self.state().insert(key, Arc::clone(&opened));
        Ok(opened)
    }

    /// Returns whether a replica is local and has not failed recently.
    pub(super) fn may_open(&self, block: BlockId, replica: &ReplicaSource) -> bool {
        let storage = replica.hop.storage;
        let state = self.state();
        let is_avoided =
            |block| state.avoided.get(&(storage, block)).is_some_and(|since| since.elapsed() < RETRY_AFTER);
        replica.socket.is_some() && !is_avoided(None) && !is_avoided(Some(block))
    }

    /// Suspends local reads of the replica's storage, or only of this block if the error is specific to it.
    pub(super) fn avoid(&self, block: BlockId, replica: &ReplicaSource, error: &LocalError) {
        let block = match error {
            LocalError::Refused(_) | LocalError::Corrupt(_) | LocalError::Short { .. } => Some(block),
            LocalError::Socket(_) | LocalError::Silent(_) | LocalError::Protocol(_) | LocalError::Read(_) => None,
        };
        let mut state = self.state();
        state.avoided.retain(|_, since| since.elapsed() < RETRY_AFTER);
        if state.avoided.len() >= MAX_ENTRIES {
            state.avoided.pop_first();
        }
        state.avoided.insert((replica.hop.storage, block), Instant::now());
    }

    /// Returns a copy with only the files of `blocks`: an open file of a deleted block would keep its disk space.
    pub(super) fn restricted_to(&self, blocks: impl Iterator<Item = BlockId>) -> Self {
        let state = self.state();
        let mut unused: BTreeSet<BlockId> = state.files.keys().map(|(block, ..)| *block).collect();
        for block in blocks {
            unused.remove(&block);
        }
        let mut files = state.files.clone();
        files.retain(|(block, ..), _| !unused.contains(block));
        Self(Mutex::new(LocalReplicaCache { files, uses: state.uses, avoided: state.avoided.clone() }))
    }

    /// Closes the cached files, because their blocks may no longer belong to the file.
    pub(super) fn clear(&self) {
        self.state().files.clear();
    }

    fn state(&self) -> MutexGuard<'_, LocalReplicaCache> {
        self.0.lock()
    }
}

/// A local read in progress.
#[derive(Debug)]
pub(super) struct LocalBlockRead {
    file: Arc<LocalReplica>,
    remaining: ReadRange,
    pub(super) replica: ReplicaSource,
    pub(super) block: Arc<LocatedExtent>,
}

impl LocalBlockRead {
    pub(super) fn new(
        file: Arc<LocalReplica>,
        block: Arc<LocatedExtent>,
        replica: ReplicaSource,
        remaining: ReadRange,
    ) -> Self {
        Self { file, remaining, replica, block }
    }

    /// Returns the next verified bytes, at most `piece` of them. The read must not be done.
    pub(super) async fn next(&mut self, client: &Client, piece: usize) -> Result<Bytes, LocalError> {
        let ReadRange { offset, length } = self.remaining;
        // Pieces end where chunks do, so no chunk is read twice.
        let end = (offset + length).min(offset - offset % CHUNK as u64 + piece as u64);
        let bytes = self.file.read(offset, end - offset, client.0.datanodes.buffers_for(end - offset)).await?;
        self.remaining = ReadRange { offset: end, length: offset + length - end };
        Ok(bytes)
    }

    pub(super) fn is_done(&self) -> bool {
        self.remaining.length == 0
    }
}
