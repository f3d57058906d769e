//! Writes a block directly to each of its datanodes, which takes one round trip instead of one for each replica.
//!
//! 1. An operation succeeds when every replica has acknowledged it, and the first failure ends the block.
//! 2. All replicas receive the same bytes, and none is more than one sync ahead of another.

use std::convert::Infallible;
use std::sync::Arc;

use futures::future::try_join_all;
use nonpoison::Mutex;
use tokio::time::Instant;
use transfer::StragglerDetector;
use types::ByteSize;

use super::pipeline::{FinishedBlock, Pipeline, PipelineError, PipelineSettings, warn_if_too_few_targets};
use crate::blocks::cipher::StoredBytes;
use crate::client::Client;
use crate::model::wire::NewBlock;

/// The writer of a block with a single generation, over one pipeline of one hop for each replica.
pub(super) struct FanOut {
    pipelines: Vec<Pipeline>,
    stragglers: Mutex<StragglerDetector>,
    started_at: Instant,
}

impl FanOut {
    /// Starts setting up all replicas of a new block.
    pub(super) fn start(client: &Client, settings: &PipelineSettings, block: &NewBlock) -> Result<Self, PipelineError> {
        assert!(settings.single_generation, "independent pipelines cannot change the generation of their block");
        warn_if_too_few_targets(settings, block);
        let memory = Arc::new(client.0.write_memory.join(client.requester()));
        let pipelines = block.targets.iter().map(|target| {
            let replica = NewBlock { targets: vec![target.clone()], ..block.clone() };
            Pipeline::start_with_memory(client.clone(), settings.clone(), replica, Arc::clone(&memory))
        });
        let storages = block.targets.iter().map(|target| target.storage);
        let stragglers = StragglerDetector::new(storages, settings.min_replicas, client.0.config.slow_hop_after);
        Ok(Self {
            pipelines: pipelines.collect::<Result<_, _>>()?,
            stragglers: Mutex::new(stragglers),
            started_at: Instant::now(),
        })
    }

    pub(super) fn length(&self) -> ByteSize {
        self.pipelines[0].length()
    }

    /// Returns whether more bytes may be written before the next sync.
    pub(super) fn has_capacity(&self) -> bool {
        self.pipelines.iter().all(Pipeline::has_capacity)
    }

    /// Appends bytes, which must fit in the block.
    pub(super) fn write(&mut self, bytes: &StoredBytes) -> Result<(), PipelineError> {
        self.pipelines.iter_mut().try_for_each(|pipeline| pipeline.write(bytes.clone()))
    }

    /// Waits until every replica has all bytes on disk.
    pub(super) async fn sync(&mut self) -> Result<(), PipelineError> {
        self.pipelines.iter_mut().try_for_each(|pipeline| pipeline.start_flush(true).map(drop))?;
        self.wait_for_acks().await
    }

    /// Ends the block and waits until every replica is complete.
    pub(super) async fn finish(&mut self) -> Result<FinishedBlock, PipelineError> {
        self.pipelines.iter_mut().try_for_each(Pipeline::start_finish)?;
        self.wait_for_acks().await?;
        let first = &self.pipelines[0];
        let replicas = self.pipelines.iter().flat_map(Pipeline::replicas).collect();
        Ok(FinishedBlock { block: first.block(), generation: first.generation(), length: first.length(), replicas })
    }

    /// Waits until a replica is lost between two operations. This method is cancel safe.
    pub(super) async fn failure(&mut self) -> PipelineError {
        try_join_all(self.pipelines.iter_mut().map(run_until_failure)).await.expect_err("a block has a target")
    }

    async fn wait_for_acks(&mut self) -> Result<(), PipelineError> {
        let stragglers = &self.stragglers;
        let started_at = self.started_at;
        stragglers.lock().start_operation(started_at.elapsed());
        let acks = self.pipelines.iter_mut().enumerate().map(|(index, pipeline)| async move {
            while !pipeline.is_acknowledged() {
                pipeline.step().await?;
                if let Some(store_time) = pipeline.take_store_time()
                    && let Some(failed) = stragglers.lock().record_report(started_at.elapsed(), index, store_time)
                {
                    pipeline.exclude(&failed);
                    return Err(PipelineError::Setup(failed));
                }
            }
            stragglers.lock().record_ack(started_at.elapsed(), index);
            Ok(())
        });
        try_join_all(acks).await.map(drop)
    }
}

async fn run_until_failure(pipeline: &mut Pipeline) -> Result<Infallible, PipelineError> {
    loop {
        pipeline.step().await?;
    }
}
