//! Copies a replica from another node.

use proto::{WireError, v1};
use types::{BlockId, ByteSize, Code, GenStamp, StorageId};

use crate::node::NodeContext;
use crate::pull::{PullOutcome, PullRange, pull};
use crate::replica_builder::{BuildStart, ReplicaBuilder};
use crate::source::ReplicaSource;

/// A validated order to copy a replica.
#[derive(Debug, Clone)]
pub(crate) struct CopyTask {
    pub(crate) storage: StorageId,
    pub(crate) block: BlockId,
    pub(crate) generation: GenStamp,
    range: PullRange,
    rate: u64,
    /// Whether the volume holds a former replica, which is completed instead of replaced.
    resumes: bool,
}

impl CopyTask {
    pub(crate) fn read(task: &v1::CopyReplica) -> Result<Self, WireError> {
        let length = ByteSize::new(task.length);
        if length > transfer::message::MAX_BLOCK {
            return Err(WireError { field: "CopyReplica.length", problem: "exceeds the maximum block size" });
        }
        let block = proto::block_id(task.block, "CopyReplica.block")?;
        let generation = GenStamp::new(task.generation);
        let sources = task.sources.iter().map(ReplicaSource::read).collect::<Result<_, _>>()?;
        let token = proto::token(task.token.clone());
        Ok(Self {
            storage: proto::storage_id(&task.storage, "CopyReplica.storage")?,
            block,
            generation,
            range: PullRange { block, generation, offset: 0, length, sources, token, key: None },
            rate: task.rate,
            resumes: task.resumes,
        })
    }
}

/// Copies the replica, unless an intact one exists already. If the sources fail, a new partial replica is deleted.
pub(crate) async fn run(node: &NodeContext, copy: &CopyTask) -> PullOutcome {
    let CopyTask { storage, block, generation, range, rate, resumes } = copy;
    let without_bad_sources = |result| PullOutcome { result, bad_sources: Vec::new() };
    let Some(volume) = node.volumes.get(storage) else {
        return without_bad_sources(Err((Code::NotFound, format!("storage {storage} is not on this node"))));
    };
    let start = match resumes {
        true => ReplicaBuilder::resume(volume, *block, *generation, range.length).await,
        false => ReplicaBuilder::begin(volume, *block, *generation, range.length).await,
    };
    let mut builder = match start {
        Ok(BuildStart::Started(builder)) => builder,
        Ok(BuildStart::AlreadyExists) => return without_bad_sources(Ok(())),
        Err(error) => return without_bad_sources(Err(error)),
    };
    let offset = builder.position();
    let rest = PullRange { offset, length: ByteSize::new(range.length.get() - offset), ..range.clone() };
    let PullOutcome { result, bad_sources } = match rest.length == ByteSize::ZERO {
        true => without_bad_sources(Ok(())),
        false => pull(node, &rest, *rate, &mut builder).await,
    };
    let result = match result {
        Ok(()) => builder.finish().await.map(drop),
        Err(error) => {
            builder.abandon().await;
            Err(error)
        }
    };
    PullOutcome { result, bad_sources }
}
