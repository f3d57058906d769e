//! Reads of a range that spans several extents.
//!
//! All extents are located first. Extents that are close to each other in one block are read as one range, and several
//! ranges are read concurrently.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tracing::debug;

use super::blocks::ReaderFileState;
use super::map::MapPiece;
use super::range::RangeReader;
use crate::boxed;
use crate::model::error::Fault;
use crate::model::wire::LocatedExtent;

/// Parts of a block are read together if fewer bytes than this lie between them.
const MAX_GAP: u64 = 64 << 10;
/// The maximum number of concurrent block reads of one call.
const MAX_CONCURRENT: usize = 16;

/// A part of the caller's buffer that one extent fills.
#[derive(Debug)]
struct Segment<'a> {
    extent: Arc<LocatedExtent>,
    /// The offset in the file.
    offset: u64,
    buffer: &'a mut [u8],
}

impl Segment<'_> {
    fn block_start(&self) -> u64 {
        self.extent.block_offset + (self.offset - self.extent.offset)
    }

    fn block_end(&self) -> u64 {
        self.block_start() + self.buffer.len() as u64
    }

    /// Copies its share of `bytes`, which begin at `position` of the block.
    fn fill(&mut self, position: u64, bytes: &[u8]) {
        let start = self.block_start();
        let from = start.max(position);
        let to = self.block_end().min(position + bytes.len() as u64);
        if from < to {
            let source = &bytes[(from - position) as usize..(to - position) as usize];
            self.buffer[(from - start) as usize..(to - start) as usize].copy_from_slice(source);
        }
    }
}

/// A range of one block, and the segments that it contains.
#[derive(Debug)]
struct MergedRead<'a> {
    start: u64,
    end: u64,
    /// The segments to fill; there is at least one.
    segments: Vec<Segment<'a>>,
}

impl MergedRead<'_> {
    async fn run(mut self, file: &Arc<ReaderFileState>) -> Result<(), Fault> {
        let Err(fault) = self.read_block(file).await else { return Ok(()) };
        // The block map may be outdated, or only bytes between the segments may be damaged.
        debug!(%fault, "merged read failed; reading each extent separately");
        for segment in self.segments {
            read_in_order(file, segment.offset, segment.buffer).await?;
        }
        Ok(())
    }

    async fn read_block(&mut self, file: &Arc<ReaderFileState>) -> Result<(), Fault> {
        let mut position = self.start;
        let mut range = RangeReader::for_block(Arc::clone(file), &self.segments[0].extent, self.start, self.end);
        while let Some(bytes) = range.next().await? {
            self.segments.iter_mut().for_each(|segment| segment.fill(position, &bytes));
            position += bytes.len() as u64;
        }
        Ok(())
    }
}

/// Fills `buffer` with the bytes at `offset`. The range must be within the file.
#[boxed]
pub(super) async fn read(file: &Arc<ReaderFileState>, offset: u64, buffer: &mut [u8]) -> Result<(), Fault> {
    if !is_fragmented(file, offset, offset + buffer.len() as u64).await? {
        return read_in_order(file, offset, buffer).await;
    }
    // Boxed, so that the future of an unfragmented read stays small.
    Box::pin(read_fragments(file, offset, buffer)).await
}

/// Returns the bytes `offset..end`. The range must be within the file.
#[boxed]
pub(super) async fn read_bytes(file: &Arc<ReaderFileState>, offset: u64, end: u64) -> Result<Bytes, Fault> {
    let length = (end - offset) as usize;
    if is_fragmented(file, offset, end).await? {
        let mut buffer = vec![0; length];
        Box::pin(read_fragments(file, offset, &mut buffer)).await?;
        return Ok(buffer.into());
    }
    let mut range = RangeReader::new(Arc::clone(file), offset, end).with_large_pieces();
    let mut joined = Vec::new();
    while let Some(bytes) = range.next().await? {
        if bytes.len() == length {
            return Ok(bytes);
        }
        joined.reserve_exact(length - joined.len());
        joined.extend_from_slice(&bytes);
    }
    Ok(joined.into())
}

async fn is_fragmented(file: &ReaderFileState, offset: u64, end: u64) -> Result<bool, Fault> {
    Ok(offset < end && file.inline().is_none() && file.locate_for(offset, end).await?.end() < end)
}

async fn read_in_order(file: &Arc<ReaderFileState>, offset: u64, buffer: &mut [u8]) -> Result<(), Fault> {
    let mut range = RangeReader::new(Arc::clone(file), offset, offset + buffer.len() as u64);
    let mut filled = 0;
    while let Some(bytes) = range.next().await? {
        buffer[filled..filled + bytes.len()].copy_from_slice(&bytes);
        filled += bytes.len();
    }
    Ok(())
}

async fn read_fragments(file: &Arc<ReaderFileState>, offset: u64, buffer: &mut [u8]) -> Result<(), Fault> {
    read_segments(file, locate(file, &[], offset, buffer).await?).await
}

/// Fills `buffer` with the concatenated ranges of a file that is stored in blocks. Its length must be the sum of
/// theirs.
///
/// `known` holds extents that are already located, sorted by offset.
#[boxed]
pub(super) async fn read_ranges(
    file: &Arc<ReaderFileState>,
    ranges: &[std::ops::Range<u64>],
    known: &[Arc<LocatedExtent>],
    mut buffer: &mut [u8],
) -> Result<(), Fault> {
    let mut segments = Vec::new();
    for range in ranges {
        let (part, rest) = buffer.split_at_mut((range.end - range.start) as usize);
        segments.extend(locate(file, known, range.start, part).await?);
        buffer = rest;
    }
    read_segments(file, segments).await
}

async fn read_segments(file: &Arc<ReaderFileState>, segments: Vec<Segment<'_>>) -> Result<(), Fault> {
    // Connections beyond those that the pool keeps would be opened again for each call.
    let pooled = file.client.0.config.idle_connections.saturating_mul(file.attributes.replication.into());
    let limit = pooled.clamp(1, MAX_CONCURRENT);
    let mut running = FuturesUnordered::new();
    for read in merge(segments) {
        if running.len() == limit {
            running.next().await.transpose()?;
        }
        running.push(read.run(file));
    }
    while running.next().await.transpose()?.is_some() {}
    Ok(())
}

/// Divides `buffer` among the extents from `offset` on, and fills the holes with zeros.
async fn locate<'a>(
    file: &ReaderFileState,
    known: &[Arc<LocatedExtent>],
    mut offset: u64,
    mut buffer: &'a mut [u8],
) -> Result<Vec<Segment<'a>>, Fault> {
    let end = offset + buffer.len() as u64;
    let mut segments = Vec::new();
    while offset < end {
        let nearest = known[..known.partition_point(|extent| extent.offset <= offset)].last();
        let piece = match nearest.filter(|extent| offset < extent.offset + extent.length) {
            Some(extent) => MapPiece::Block(Arc::clone(extent)),
            None => file.locate_for(offset, end).await?,
        };
        let next = piece.end().min(end);
        let (part, rest) = buffer.split_at_mut((next - offset) as usize);
        match piece {
            MapPiece::Block(extent) => segments.push(Segment { extent, offset, buffer: part }),
            MapPiece::Hole { .. } => part.fill(0),
        }
        offset = next;
        buffer = rest;
    }
    Ok(segments)
}

fn merge(mut segments: Vec<Segment<'_>>) -> Vec<MergedRead<'_>> {
    let block_of = |segment: &Segment<'_>| (segment.extent.block, segment.extent.generation);
    segments.sort_by_key(|segment| (block_of(segment), segment.block_start()));
    let mut reads: Vec<MergedRead<'_>> = Vec::new();
    for segment in segments {
        let start = segment.block_start();
        let end = segment.block_end();
        match reads.last_mut() {
            Some(read) if block_of(&read.segments[0]) == block_of(&segment) && start < read.end + MAX_GAP => {
                // Cloned extents may overlap in their block.
                read.end = read.end.max(end);
                read.segments.push(segment);
            }
            _ => reads.push(MergedRead { start, end, segments: vec![segment] }),
        }
    }
    reads
}
