//! A read of one block from the file of a replica on this machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use descriptors::DescriptorUse;
use nonpoison::{Mutex, MutexGuard};
use tokio::time::Instant;
use tracing::{debug, info};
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
    /// The open files, each with the value of `use_counter` at its last use.
    files: BTreeMap<ReplicaKey, (u64, Arc<LocalReplica>)>,
    use_counter: u64,
    /// The storages, or single blocks on them, that are read over the network, with the time of the failure.
    recent_failures: BTreeMap<(StorageId, Option<BlockId>), Instant>,
}

impl LocalReplicaCache {
    fn get(&mut self, key: &ReplicaKey) -> Option<Arc<LocalReplica>> {
        self.use_counter += 1;
        let (last_use, file) = self.files.get_mut(key)?;
        *last_use = self.use_counter;
        Some(Arc::clone(file))
    }

    /// Adds a file, and closes the least recently used one if there are too many.
    fn insert(&mut self, key: ReplicaKey, file: Arc<LocalReplica>) {
        if self.files.len() >= MAX_ENTRIES
            && let Some((&oldest, _)) = self.files.iter().min_by_key(|(_, (last_use, _))| *last_use)
        {
            self.files.remove(&oldest);
        }
        self.files.insert(key, (self.use_counter, file));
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
        if let Some(cached_file) = self.state().get(&key) {
            return Ok(cached_file);
        }
        let socket = replica.socket.as_ref().ok_or(LocalError::Protocol("it has no local socket"))?;
        DescriptorUse::Cluster.check().map_err(LocalError::Socket)?;
        let token = block.token.clone();
        let request = OpenLocal { block: block.block, generation: block.generation, storage, token };
        let timeout = client.0.config.connect_timeout.min(OPEN_TIMEOUT);
        let file =
            Arc::new(local::open(socket, client.0.metadata.cluster(), request, block.key.clone(), timeout).await?);
        // The limit for one file does not bound a process that has many files open.
        if DescriptorUse::Cache.has_room() {
            self.state().insert(key, Arc::clone(&file));
        }
        Ok(file)
    }

    /// Returns the first replica that can be read from its file.
    pub(super) fn choose<'a>(
        &self,
        client: &Client,
        block: BlockId,
        replicas: &'a [ReplicaSource],
    ) -> Option<&'a ReplicaSource> {
        let is_healthy =
            |replica: &ReplicaSource| !replica.silent && !client.0.datanodes.is_suspect(replica.hop.address);
        replicas
            .iter()
            .find(|replica| client.0.config.local_reads && is_healthy(replica) && self.may_open(block, replica))
    }

    /// Returns whether a replica is local and has not failed recently.
    fn may_open(&self, block: BlockId, replica: &ReplicaSource) -> bool {
        let storage = replica.hop.storage;
        let state = self.state();
        let has_recent_failure = |block| {
            state.recent_failures.get(&(storage, block)).is_some_and(|failed_at| failed_at.elapsed() < RETRY_AFTER)
        };
        replica.socket.is_some() && !has_recent_failure(None) && !has_recent_failure(Some(block))
    }

    /// Suspends local reads of the replica's storage, or only of this block if the error is specific to it.
    pub(super) fn avoid(&self, client: &Client, block: BlockId, replica: &ReplicaSource, error: &LocalError) {
        let storage = replica.hop.storage;
        if let LocalError::Silent(_) = error {
            info!(%block, %storage, %error, "reading from another replica");
            client.0.datanodes.suspect(replica.hop.address);
        } else {
            debug!(%block, %storage, %error, "local read failed; reading over the network");
        }
        let block = match error {
            LocalError::Refused(_) | LocalError::Corrupt(_) | LocalError::Short { .. } => Some(block),
            LocalError::Socket(_) | LocalError::Silent(_) | LocalError::Protocol(_) | LocalError::Read(_) => None,
        };
        let mut state = self.state();
        state.recent_failures.retain(|_, failed_at| failed_at.elapsed() < RETRY_AFTER);
        if state.recent_failures.len() >= MAX_ENTRIES {
            state.recent_failures.pop_first();
        }
        state.recent_failures.insert((storage, block), Instant::now());
    }

    /// Returns a copy with only the files of `blocks`: an open file of a deleted block would keep its disk space.
    pub(super) fn restricted_to(&self, blocks: impl Iterator<Item = BlockId>) -> Self {
        let state = self.state();
        let mut unused_blocks: BTreeSet<BlockId> = state.files.keys().map(|(block, ..)| *block).collect();
        for block in blocks {
            unused_blocks.remove(&block);
        }
        let mut files = state.files.clone();
        files.retain(|(block, ..), _| !unused_blocks.contains(block));
        Self(Mutex::new(LocalReplicaCache {
            files,
            use_counter: state.use_counter,
            recent_failures: state.recent_failures.clone(),
        }))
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

    /// Returns the next verified bytes, at most `max_length` of them. The read must not be done.
    pub(super) async fn next(&mut self, client: &Client, max_length: usize) -> Result<Bytes, LocalError> {
        let ReadRange { offset, length } = self.remaining;
        // Pieces end where chunks do, so no chunk is read twice.
        let end = (offset + length).min(offset - offset % CHUNK as u64 + max_length as u64);
        let read = self.file.read(offset, end - offset, client.0.datanodes.buffers_for(end - offset));
        let timeout = client.0.config.read_timeout;
        let bytes = tokio::time::timeout(timeout, read).await.unwrap_or(Err(LocalError::Silent(timeout)))?;
        self.remaining = ReadRange { offset: end, length: offset + length - end };
        Ok(bytes)
    }

    pub(super) fn is_done(&self) -> bool {
        self.remaining.length == 0
    }
}
