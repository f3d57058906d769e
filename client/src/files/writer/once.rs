//! A block that is written once, from bytes that are all here: when its chain fails, the bytes go into another block.

use bytes::Bytes;
use proto::v1;
use tokio::time::Instant;
use tracing::info;
use transfer::Level;
use transfer::frame::MAX_DATA;
use transfer::message::MAX_BLOCK;
use types::{ByteSize, Code, NodeId, Rejection};

use super::file::{NO_TARGETS, SETUPS, setups_within};
use super::pipeline::{FileFacts, FinishedBlock, Pipeline, PipelineError};
use super::spares::{AllocatedBlock, allocate_one};
use crate::boxed;
use crate::client::Client;
use crate::files::reader;
use crate::model::error::Fault;
use crate::model::placement::Copies;
use crate::model::wire;

/// Fills many packets of the network, and needs a file of its own on the datanode.
const PROBE_LENGTH: usize = 256 << 10;
const PROBE_BYTE: u8 = 0xa5;

/// A block that is complete on its datanodes but does not belong to a file yet.
///
/// Pass it to `Client::commit`. Dropping it uncommitted releases the block.
#[derive(Debug)]
pub struct StoredBlock {
    pub(crate) taken: AllocatedBlock,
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

    pub(crate) fn done(&self) -> v1::BlockDone {
        let FinishedBlock { block, generation, length, replicas } = &self.finished;
        wire::block_done(*block, *generation, *length, replicas)
    }
}

/// Writes a block of these bytes, at least one and at most [`MAX_BLOCK`].
#[boxed]
pub(crate) async fn store(
    client: &Client,
    data: Vec<Bytes>,
    copies: Copies,
    level: Level,
) -> Result<StoredBlock, Fault> {
    let length = data.iter().map(|piece| piece.len() as u64).sum::<u64>();
    if !(1..=MAX_BLOCK.get()).contains(&length) {
        return Err(Fault::Broken(format!("invalid block length {length}: a block holds from 1 byte to {MAX_BLOCK}")));
    }
    let min_replicas = usize::from(client.defaults().min_replicas.min(copies.replication).max(1));
    let mut excluded: Vec<NodeId> = Vec::new();
    let mut chains = 0;
    let mut began = None;
    loop {
        let taken = client.0.spares.take(client, copies, &excluded).await?;
        let facts = FileFacts {
            inode: taken.new.block.inode(),
            session: taken.session,
            level,
            block_size: MAX_BLOCK,
            replicas: copies.replication.into(),
            min_replicas,
            once: true,
            slow_hop: None,
        };
        let block = taken.new.block;
        let targets = taken.new.targets.len();
        match write(Pipeline::start(client.clone(), facts, taken.new.clone()), data.clone()).await {
            Ok(finished) => return Ok(StoredBlock { taken, finished }),
            Err(PipelineError::Fault(fault)) => return Err(fault),
            Err(PipelineError::Setup { node, failed }) => {
                info!(%block, reason = %failed, "a pipeline failed; writing another block");
                chains += 1;
                let began = *began.get_or_insert_with(Instant::now);
                if chains >= SETUPS && began.elapsed() >= setups_within(client) {
                    let left = targets.saturating_sub(1);
                    return Err(Fault::PipelineLost { block, left, wanted: min_replicas, failed: Box::new(failed) });
                }
                excluded.extend(node);
                if chains >= SETUPS {
                    tokio::time::sleep(NO_TARGETS).await;
                }
            }
        }
    }
}

/// Stores a test block durably on `node`, reads it, and gives it back. A failure has the code of the datanode.
///
/// It succeeds without a write if the leader has no target, which is reported otherwise, or is too old to select this one.
#[boxed]
pub(crate) async fn probe(client: &Client, node: NodeId, others: &[NodeId]) -> Result<(), Rejection> {
    let taken = match allocate_one(client, node, others).await {
        Ok(Some(taken)) if taken.new.targets.iter().all(|hop| hop.node == node) => taken,
        Err(fault) if fault.code() != Code::NoDatanodes => return Err(Rejection::new(fault.code(), fault)),
        Ok(_) | Err(_) => return Ok(()),
    };
    let inode = taken.new.block.inode();
    let session = taken.session;
    let facts = FileFacts {
        inode,
        session,
        level: Level::Close,
        block_size: MAX_BLOCK,
        replicas: 1,
        min_replicas: 1,
        once: true,
        slow_hop: None,
    };
    match write(Pipeline::start(client.clone(), facts, taken.new.clone()), vec![vec![PROBE_BYTE; PROBE_LENGTH].into()])
        .await
    {
        Ok(_) => read_back(client, &taken.new)
            .await
            .map_err(|reason| Rejection::new(Code::Io, format!("it cannot be read back: {reason}"))),
        Err(PipelineError::Fault(ref fault @ Fault::PipelineLost { ref failed, .. })) => {
            Err(Rejection::new(failed.code, fault))
        }
        Err(PipelineError::Fault(fault)) => Err(Rejection::new(fault.code(), fault)),
        Err(PipelineError::Setup { failed, .. }) => Err(Rejection::new(failed.code, failed)),
    }
}

/// Does nothing with a leader that is too old to issue a token for it.
async fn read_back(client: &Client, written: &wire::NewBlock) -> Result<(), String> {
    let (Some(token), [hop]) = (written.read_token.clone(), &written.targets[..]) else { return Ok(()) };
    let replica = wire::Replica { hop: hop.clone(), distance: 0, silent: false, socket: None, decodes: false };
    let block = written.block;
    let generation = written.generation;
    let length = PROBE_LENGTH as u64;
    let block = wire::LocatedBlock {
        block,
        generation,
        offset: 0,
        length,
        block_offset: 0,
        writing: false,
        replicas: Vec::new(),
        token,
    };
    let content = reader::read_replica(client, block, replica).await?;
    if content == vec![PROBE_BYTE; PROBE_LENGTH] { Ok(()) } else { Err("its content differs".to_owned()) }
}

async fn write(pipeline: Result<Pipeline, PipelineError>, pieces: Vec<Bytes>) -> Result<FinishedBlock, PipelineError> {
    let mut pipeline = pipeline?;
    for mut data in pieces {
        while !data.is_empty() {
            while !pipeline.has_room() {
                pipeline.turn().await?;
            }
            pipeline.write(data.split_to(data.len().min(MAX_DATA)))?;
        }
    }
    pipeline.finish().await
}
