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
use crate::model::wire::{LocatedBlock, Replica};

/// Files kept open for an open file of ours, and failures remembered.
const KEPT: usize = 64;
/// A datanode that is well answers at once; one that does not is not worth more of the reader's time.
const PATIENCE: Duration = Duration::from_millis(500);
/// Where a file could not be had, nobody asks again for so long.
const AVOIDED: Duration = Duration::from_secs(10);

/// The open files of the replicas of one file.
#[derive(Debug, Default)]
pub(super) struct LocalReplicas(Mutex<State>);

type ReplicaKey = (BlockId, GenStamp, StorageId);

#[derive(Debug, Default)]
struct State {
    /// Each with the value of `uses` at its last use.
    files: BTreeMap<ReplicaKey, (u64, Arc<LocalReplica>)>,
    uses: u64,
    /// Storages, or single blocks on them, that are read over the network.
    avoided: BTreeMap<(StorageId, Option<BlockId>), Instant>,
}

impl State {
    fn get(&mut self, key: &ReplicaKey) -> Option<Arc<LocalReplica>> {
        self.uses += 1;
        let (used, file) = self.files.get_mut(key)?;
        *used = self.uses;
        Some(Arc::clone(file))
    }

    /// Adds a file, and closes the least recently used one if there are too many.
    fn insert(&mut self, key: ReplicaKey, file: Arc<LocalReplica>) {
        if self.files.len() >= KEPT
            && let Some((&oldest, _)) = self.files.iter().min_by_key(|(_, (used, _))| *used)
        {
            self.files.remove(&oldest);
        }
        self.files.insert(key, (self.uses, file));
    }
}

impl LocalReplicas {
    /// The open file of a replica, asked for if need be.
    pub(super) async fn open(
        &self,
        client: &Client,
        block: &LocatedBlock,
        replica: &Replica,
    ) -> Result<Arc<LocalReplica>, LocalError> {
        let storage = replica.hop.storage;
        let key = (block.block, block.generation, storage);
        if let Some(known) = self.state().get(&key) {
            return Ok(known);
        }
        let socket = replica.socket.as_ref().ok_or(LocalError::Protocol("it has no local socket"))?;
        let token = block.token.clone();
        let request = OpenLocal { block: block.block, generation: block.generation, storage, token };
        let patience = client.0.config.connect_timeout.min(PATIENCE);
        let opened = Arc::new(local::open(socket, client.0.metadata.cluster(), request, patience).await?);
        self.state().insert(key, Arc::clone(&opened));
        Ok(opened)
    }

    /// Whether a replica is worth trying.
    pub(super) fn may_open(&self, block: BlockId, replica: &Replica) -> bool {
        let storage = replica.hop.storage;
        let state = self.state();
        let is_avoided = |block| state.avoided.get(&(storage, block)).is_some_and(|since| since.elapsed() < AVOIDED);
        replica.socket.is_some() && !is_avoided(None) && !is_avoided(Some(block))
    }

    /// Has a replica read over the network for a while: all of its storage, unless only this block was refused.
    pub(super) fn avoid(&self, block: BlockId, replica: &Replica, error: &LocalError) {
        let block = match error {
            LocalError::Refused(_) | LocalError::Corrupt(_) | LocalError::Short { .. } => Some(block),
            LocalError::Socket(_) | LocalError::Silent(_) | LocalError::Protocol(_) | LocalError::Read(_) => None,
        };
        let mut state = self.state();
        state.avoided.retain(|_, since| since.elapsed() < AVOIDED);
        if state.avoided.len() >= KEPT {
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
        Self(Mutex::new(State { files, uses: state.uses, avoided: state.avoided.clone() }))
    }

    /// Lets go of the files: their blocks may not be the file's any more.
    pub(super) fn clear(&self) {
        self.state().files.clear();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

/// A read under way.
#[derive(Debug)]
pub(super) struct NearRead {
    file: Arc<LocalReplica>,
    wanted: ReadRange,
    pub(super) replica: Replica,
    pub(super) block: Arc<LocatedBlock>,
}

impl NearRead {
    pub(super) fn new(file: Arc<LocalReplica>, block: Arc<LocatedBlock>, replica: Replica, wanted: ReadRange) -> Self {
        Self { file, wanted, replica, block }
    }

    /// Returns the next verified bytes, at most `piece` of them. The read must not be done.
    pub(super) async fn next(&mut self, client: &Client, piece: usize) -> Result<Bytes, LocalError> {
        let ReadRange { offset, length } = self.wanted;
        // Pieces end where chunks do, so no chunk is read twice.
        let end = (offset + length).min(offset - offset % CHUNK as u64 + piece as u64);
        let bytes = self.file.read(offset, end - offset, client.0.datanodes.buffers_for(end - offset)).await?;
        self.wanted = ReadRange { offset: end, length: offset + length - end };
        Ok(bytes)
    }

    pub(super) fn is_done(&self) -> bool {
        self.wanted.length == 0
    }
}
