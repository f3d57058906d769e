//! Stores a block whose bytes are all in memory. If its pipeline fails, the bytes are written to a new block.

use bytes::Bytes;
use proto::v1;
use tokio::time::Instant;
use transfer::DurabilityLevel;
use transfer::frame::MAX_DATA;
use transfer::message::MAX_BLOCK;
use types::{ByteSize, Code, NodeId, Reason, Rejection};

use super::fan_out::FanOut;
use super::pipeline::{FinishedBlock, Pipeline, PipelineError, PipelineSettings};
use super::setup_attempts::SetupAttempts;
use super::spares::{AllocatedBlock, allocate_one};
use crate::boxed;
use crate::client::Client;
use crate::files::reader;
use crate::model::error::Fault;
use crate::model::placement::Copies;
use crate::model::wire;

/// The longest block that is sent to each replica directly. For longer ones, the bandwidth of the client matters more
/// than round trips.
const MAX_FAN_OUT_LENGTH: usize = 256 << 10;
/// The length of a test block. It spans many network packets and needs its own file on the datanode.
const PROBE_LENGTH: usize = 256 << 10;
const PROBE_BYTE: u8 = 0xa5;
/// The number of times that one write is repeated under another encryption key.
const MAX_KEY_CHANGES: usize = 3;

/// A block that is complete on its datanodes but does not belong to a file yet.
///
/// Pass it to `Client::commit`. Dropping it uncommitted releases the block.
#[derive(Debug)]
pub struct StoredBlock {
    pub(crate) allocation: AllocatedBlock,
    finished: FinishedBlock,
}

impl StoredBlock {
    /// Returns the length of the block.
    pub fn length(&self) -> ByteSize {
        self.finished.length
    }

    pub(crate) fn id(&self) -> types::BlockId {
        self.finished.block
    }

    pub(crate) fn to_wire(&self) -> v1::BlockDone {
        let FinishedBlock { block, generation, length, replicas } = &self.finished;
        wire::block_done(*block, *generation, *length, replicas)
    }
}

/// Stores `data` as one block of 1 to [`MAX_BLOCK`] bytes.
#[boxed]
pub(crate) async fn store(
    client: &Client,
    data: Vec<Bytes>,
    copies: Copies,
    level: DurabilityLevel,
) -> Result<StoredBlock, Fault> {
    let length = data.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
    if !(1..=MAX_BLOCK.get()).contains(&length) {
        return Err(Fault::Broken(format!("invalid block length {length}: a block holds from 1 byte to {MAX_BLOCK}")));
    }
    let min_replicas = usize::from(client.defaults().min_replicas.min(copies.replication).max(1));
    let started_at = Instant::now();
    let mut attempts = SetupAttempts::begin(client, min_replicas, None).await;
    loop {
        let mut allocation = take_block(client, copies, started_at).await?;
        let settings = PipelineSettings {
            inode: allocation.new.block.inode(),
            session: allocation.session,
            level,
            block_size: MAX_BLOCK,
            replicas: copies.replication.into(),
            min_replicas,
            single_generation: true,
            slow_hop: None,
        };
        let block = allocation.new.block;
        let target_count = allocation.new.targets.len();
        match write(client, settings, &mut allocation, &data).await {
            Ok(finished) => return Ok(StoredBlock { allocation, finished }),
            Err(PipelineError::Fault(fault)) => return Err(fault),
            Err(PipelineError::Setup(failure)) => {
                drop(allocation);
                attempts.retry(block, target_count, failure).await?;
            }
        }
    }
}

/// Takes a block under the encryption key that `client` selects.
async fn take_block(client: &Client, copies: Copies, started_at: Instant) -> Result<AllocatedBlock, Fault> {
    let take = |key| client.0.spares.take(client, copies, key, started_at);
    let Some(file) = client.0.blocks_of else { return take(client.0.encryption_key.clone()).await };
    let key = client.file_key(file).await?;
    match take(key.clone()).await {
        // The file may have moved to another key before this one was retired.
        Err(fault) if fault.is_unusable_key() => match client.fetch_file_key(file).await {
            Ok(current_key) if current_key != key => take(current_key).await,
            Err(lookup_fault) if lookup_fault.code() != Code::Denied => Err(lookup_fault),
            Ok(_) | Err(_) => Err(fault),
        },
        result => result,
    }
}

/// Runs an attempt to store and commit blocks, and repeats it if the encryption key of the file has changed meanwhile.
pub(crate) async fn repeat_on_key_change<T, F: Future<Output = Result<T, Fault>>>(
    attempt: impl Fn() -> F,
) -> Result<T, Fault> {
    let mut changes = 0;
    loop {
        match attempt().await {
            Err(fault) if fault.reason() == Some(Reason::KeyMismatch) && changes < MAX_KEY_CHANGES => changes += 1,
            result => return result,
        }
    }
}

/// Stores a test block durably on `node`, reads it back and releases it. A failure has the code of the datanode.
///
/// The write is skipped if the leader has no target, which another finding reports, or is too old to select `node`.
#[boxed]
pub(crate) async fn probe(client: &Client, node: NodeId, others: &[NodeId]) -> Result<(), Rejection> {
    let mut allocation = match allocate_one(client, node, others).await {
        Ok(Some(allocation)) if allocation.new.targets.iter().all(|hop| hop.node == node) => allocation,
        Err(fault) if fault.code() != Code::NoDatanodes => return Err(Rejection::new(fault.code(), fault)),
        Ok(_) | Err(_) => return Ok(()),
    };
    let inode = allocation.new.block.inode();
    let session = allocation.session;
    let settings = PipelineSettings {
        inode,
        session,
        level: DurabilityLevel::Close,
        block_size: MAX_BLOCK,
        replicas: 1,
        min_replicas: 1,
        single_generation: true,
        slow_hop: None,
    };
    match write(client, settings, &mut allocation, &[vec![PROBE_BYTE; PROBE_LENGTH].into()]).await {
        Ok(_) => read_back(client, &allocation.new)
            .await
            .map_err(|reason| Rejection::new(Code::Io, format!("it cannot be read back: {reason}"))),
        Err(PipelineError::Fault(ref fault @ Fault::PipelineLost { ref failed, .. })) => {
            Err(Rejection::new(failed.code, fault))
        }
        Err(PipelineError::Fault(fault)) => Err(Rejection::new(fault.code(), fault)),
        Err(PipelineError::Setup(failed)) => Err(Rejection::new(failed.code, failed)),
    }
}

/// Reads the test block and compares its content. Does nothing if the leader is too old to issue a read token.
async fn read_back(client: &Client, new_block: &wire::NewBlock) -> Result<(), String> {
    let (Some(token), [hop]) = (new_block.read_token.clone(), &new_block.targets[..]) else { return Ok(()) };
    let replica = wire::ReplicaSource { hop: hop.clone(), distance: 0, silent: false, socket: None, decodes: false };
    let block = new_block.block;
    let generation = new_block.generation;
    let length = PROBE_LENGTH as u64;
    let block = wire::LocatedExtent {
        block,
        generation,
        offset: 0,
        length,
        block_offset: 0,
        writing: false,
        replicas: Vec::new(),
        token,
        key: None,
    };
    let content = reader::read_replica(client, block, replica).await?;
    if content == vec![PROBE_BYTE; PROBE_LENGTH] { Ok(()) } else { Err("its content differs".to_owned()) }
}

async fn write(
    client: &Client,
    settings: PipelineSettings,
    allocation: &mut AllocatedBlock,
    chunks: &[Bytes],
) -> Result<FinishedBlock, PipelineError> {
    let AllocatedBlock { new: block, encryptor, .. } = allocation;
    let mut encrypt = |data| encryptor.encrypt(data, &client.0.buffers);
    if chunks.iter().map(Bytes::len).sum::<usize>() <= MAX_FAN_OUT_LENGTH {
        let mut replicas = FanOut::start(client, &settings, block)?;
        chunks.iter().try_for_each(|data| replicas.write(&encrypt(data.clone())))?;
        return replicas.finish().await;
    }
    let mut pipeline = Pipeline::start(client.clone(), settings, block.clone())?;
    for mut data in chunks.iter().cloned() {
        while !data.is_empty() {
            while !pipeline.has_capacity() {
                pipeline.step().await?;
            }
            pipeline.write(encrypt(data.split_to(data.len().min(MAX_DATA))))?;
        }
    }
    pipeline.finish().await
}
