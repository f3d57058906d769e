//! Reads ranges of the columns of a stripe, across blocks and padding.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use futures::future::try_join_all;
use nonpoison::{Mutex, MutexGuard};
use tracing::debug;
use transfer::frame::MAX_DATA;
use transfer::{DamagedChunks, ReadError};
use types::checksum::CHUNK;
use types::{Code, StorageId};

use super::error::{ColumnError, StripeTaskError};
use super::replica_read::{ReplicaStream, SourceError};
use crate::node::NodeContext;
use crate::source::ReplicaSource;
use crate::stripe::{ColumnSlice, StripeBlock, StripeLayout};
use crate::suspects::Suspects;

/// The bytes of each column that a task reads in one step.
pub(super) const STEP: usize = MAX_DATA;

/// Reads the columns of one stripe for a task or a decoded read. Every read is independent and may be dropped.
#[derive(Debug)]
pub(super) struct ColumnReader {
    pub(super) node: Arc<NodeContext>,
    pub(super) layout: Arc<StripeLayout>,
    suspects: Arc<Suspects>,
    /// Sources that have failed, and are tried last.
    failed: Mutex<BTreeSet<StorageId>>,
}

impl ColumnReader {
    /// Returns a reader that adds missing and damaged replicas to `suspects`.
    pub(super) fn new(node: &Arc<NodeContext>, layout: Arc<StripeLayout>, suspects: &Arc<Suspects>) -> Self {
        Self { node: Arc::clone(node), layout, suspects: Arc::clone(suspects), failed: Mutex::default() }
    }

    /// Reads a range of whole chunks of one column.
    pub(super) async fn read(&self, column: usize, range: &Range<u64>) -> Result<ColumnSlice, ColumnError> {
        let length = (range.end - range.start) as usize;
        let mut slice = ColumnSlice::with_capacity(column, length);
        for (block, part) in self.layout.blocks_in(column, range) {
            let slice_offset = (block.start + part.start - range.start) as usize;
            self.read_block(block, &part, slice_offset, &mut slice).await?;
        }
        slice.resize(length);
        Ok(slice)
    }

    /// Passes a range of several columns to `consumer` in steps, prefetching the next step. `rate` is in bytes per
    /// second; 0 is unlimited.
    pub(super) async fn scan<C: StepConsumer>(
        &self,
        columns: &[usize],
        range: Range<u64>,
        rate: u64,
        consumer: &mut C,
    ) -> Result<(), StripeTaskError> {
        let read = |start: u64| self.read_step(columns, start..range.end.min(start + STEP as u64), rate);
        let mut slices = read(range.start).await?;
        for start in (range.start..range.end).step_by(STEP) {
            // Neither future is cancelled, because a dropped write could race with the removal of its replica.
            let (consumed, next) = tokio::join!(consumer.consume(start, slices), read(start + STEP as u64));
            consumed?;
            slices = next?;
        }
        Ok(())
    }

    async fn read_step(
        &self,
        columns: &[usize],
        range: Range<u64>,
        rate: u64,
    ) -> Result<Vec<ColumnSlice>, ColumnError> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let bytes = columns.iter().map(|&column| self.layout.stored_bytes(column, &range)).sum();
        self.node.pace.wait(bytes, rate).await;
        self.node.throttle(bytes).await;
        try_join_all(columns.iter().map(|&column| self.read(column, &range))).await
    }

    /// Reads a part of a block into the slice at `slice_offset`. Each source resumes where the previous one failed. If
    /// all sources are damaged, their intact chunks are combined.
    async fn read_block(
        &self,
        block: &StripeBlock,
        part: &Range<u64>,
        slice_offset: usize,
        slice: &mut ColumnSlice,
    ) -> Result<(), ColumnError> {
        slice.resize(slice_offset);
        let position = |slice: &ColumnSlice| part.start + (slice.data.len() - slice_offset) as u64;
        let sources = self.sources(block);
        let mut untried = sources.iter().map(|source| (source.storage, u64::MAX));
        let mut damaged = DamagedChunks::default();
        let mut has_damaged_chunks = false;
        let reason = "it has no readable replica".to_owned();
        let mut failure = ColumnError { block: block.id, range: block.extent(), code: Code::NoSuchBlock, reason };
        while let Some((storage, end)) = untried.next().or_else(|| damaged.longest_intact(position(slice))) {
            let source = sources.iter().find(|source| source.storage == storage).expect("only sources are recorded");
            let stream = ReplicaStream::new(&self.node, block, source, &(position(slice)..end.min(part.end)));
            let error = match append_all(stream, slice).await {
                Ok(()) if end >= part.end => return Ok(()),
                Ok(()) => continue,
                Err(error) => error,
            };
            self.record_failure(block, source, &error);
            damaged.record(storage, error.read_error());
            has_damaged_chunks |= matches!(error, SourceError::Read(ReadError::Corrupt(_)));
            (failure.code, failure.reason) = (error.code(), format!("datanode {}: {error}", source.peer.address));
        }
        // With damaged chunks, the block is readable up to the chunk that all sources lack.
        if has_damaged_chunks {
            let start = block.start + position(slice);
            failure.range = start..start + CHUNK as u64;
        }
        Err(failure)
    }

    /// Returns the sources of a block, the most promising first.
    pub(super) fn sources(&self, block: &StripeBlock) -> Vec<ReplicaSource> {
        let mut sources = block.sources.clone();
        sources.sort_by_key(|source| {
            (self.failed().contains(&source.storage), source.silent, !self.node.volumes.contains_key(&source.storage))
        });
        sources
    }

    pub(super) fn record_failure(&self, block: &StripeBlock, source: &ReplicaSource, error: &SourceError) {
        debug!(block = %block.id, storage = %source.storage, %error, "cannot read a source of a stripe");
        self.failed().insert(source.storage);
        if error.is_damage() && !source.storage.is_decoder() {
            self.suspects.add(source.storage, block.id, block.generation);
        }
    }

    fn failed(&self) -> MutexGuard<'_, BTreeSet<StorageId>> {
        self.failed.lock()
    }
}

async fn append_all(mut stream: ReplicaStream, slice: &mut ColumnSlice) -> Result<(), SourceError> {
    while let Some(piece) = stream.next().await? {
        slice.data.extend_from_slice(&piece.data);
        slice.checksums.extend_from_slice(&piece.words);
    }
    Ok(())
}

/// The part of a task that processes the steps of [`ColumnReader::scan`].
pub(super) trait StepConsumer {
    /// Processes the slices that begin at `offset`, in the order of the requested columns.
    fn consume(
        &mut self,
        offset: u64,
        slices: Vec<ColumnSlice>,
    ) -> impl Future<Output = Result<(), StripeTaskError>> + Send;
}
