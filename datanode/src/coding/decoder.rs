//! Decodes pieces of one member from the other columns of its stripe.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt as _};
use nonpoison::{Mutex, MutexGuard};
use tokio::time::timeout;
use tracing::error;
use transfer::ReadPiece;
use types::checksum::CHUNK;
use types::{BlockId, BlockOffset};

use super::columns::ColumnReader;
use super::error::{ColumnError, DecodeError};
use crate::node::NodeContext;
use crate::stripe::verify::decode_member;
use crate::stripe::{ColumnSlice, LocatedStripe, StripeBlock, StripeLayout};

/// One more column is read whenever none has arrived for this long.
const LATE_AFTER: Duration = Duration::from_millis(100);
const CHUNK_BYTES: u64 = CHUNK as u64;

/// The state that the pieces of one read share.
#[derive(Debug)]
pub(super) struct MemberDecoder {
    pub(super) reader: ColumnReader,
    stripe: Arc<LocatedStripe>,
    pub(super) member: StripeBlock,
    /// The ranges that could not be read, with their columns.
    unreadable: Mutex<Vec<(usize, ColumnError)>>,
}

/// The same range of at least k columns, and at least one copy of the chunks of the table for it.
struct DecodeInputs {
    range: Range<u64>,
    slices: Vec<ColumnSlice>,
    tables: Vec<ColumnSlice>,
}

impl DecodeInputs {
    fn decode(&self, layout: &StripeLayout, member: &StripeBlock) -> Option<ReadPiece> {
        let first_row = (layout.table_offset(self.range.start) - layout.table_chunks(&self.range).start) as usize;
        let tables: Vec<_> = self.tables.iter().map(|table| &table.data[first_row..]).collect();
        decode_member(layout, member, self.range.start, &self.slices, &tables)
    }
}

impl MemberDecoder {
    pub(super) fn new(node: &Arc<NodeContext>, stripe: Arc<LocatedStripe>, block: BlockId) -> Self {
        let member = stripe.layout.member(block).expect("the stripe was located by this member").clone();
        let reader = ColumnReader::new(node, Arc::clone(&stripe.layout), &node.suspects);
        Self { reader, stripe, member, unreadable: Mutex::default() }
    }

    /// Returns whether a replica of the member may serve the chunk at `offset`. A slow replica counts, a failing one does not.
    pub(super) async fn has_replica(&self, offset: u64) -> bool {
        let start = self.member.start + offset;
        let chunk = start..start + CHUNK_BYTES;
        let probe = timeout(LATE_AFTER, self.reader.read(self.member.column, &chunk));
        self.member.has_live_source() && !matches!(probe.await, Ok(Err(_)))
    }

    /// Decodes a range of the member that begins at a chunk, as one or more verified pieces.
    pub(super) async fn decode(&self, range: Range<u64>) -> Result<Vec<ReadPiece>, DecodeError> {
        let mut start = self.member.start + range.start;
        let end = self.member.start + range.end.next_multiple_of(CHUNK_BYTES);
        let mut pieces = Vec::new();
        let mut is_searching = false;
        while start < end {
            let decoded = match is_searching {
                true => self.search(start).await.map(Some),
                false => self.gather(start..end, false).await.map(|inputs| inputs.decode(self.layout(), &self.member)),
            };
            let piece = match decoded {
                Ok(Some(piece)) => piece,
                Ok(None) => {
                    error!(stripe = %self.layout().id, block = %self.member.id, "decoded bytes do not match their checksums");
                    self.reader.node.metrics.decode_mismatches.inc();
                    is_searching = true;
                    continue;
                }
                Err(error) => self.read_member_replica(start..end).await.ok_or(error)?,
            };
            start += (piece.data.len() as u64).next_multiple_of(CHUNK_BYTES);
            pieces.push(piece);
        }
        Ok(pieces)
    }

    /// Reads the beginning of a range from a replica of the member itself. A damaged one has intact chunks that the other columns may lack.
    async fn read_member_replica(&self, range: Range<u64>) -> Option<ReadPiece> {
        let read = async |range: Range<u64>| self.reader.read(self.member.column, &range).await;
        let ColumnSlice { mut data, checksums, .. } = match read(range.clone()).await {
            Ok(slice) => slice,
            Err(error) if error.range.start > range.start => read(range.start..error.range.start).await.ok()?,
            Err(_) => return None,
        };
        data.truncate((self.member.extent().end - range.start) as usize);
        let offset = BlockOffset::new(range.start - self.member.start);
        Some(ReadPiece { offset, words: checksums.into(), data: data.into() })
    }

    /// Returns k other columns that are expected to be readable in `range`, or `None` if there are fewer.
    pub(super) fn healthy_columns(&self, range: &Range<u64>) -> Option<Vec<usize>> {
        let layout = self.layout();
        let mut columns = self.candidates(0..layout.code.width(), range);
        columns.retain(|&column| layout.blocks_in(column, range).all(|(block, _)| block.has_live_source()));
        columns.get(..layout.code.data()).map(<[usize]>::to_vec)
    }

    /// Returns the rows of the checksum table for a range of the columns.
    pub(super) async fn table_rows(&self, range: &Range<u64>) -> Option<Bytes> {
        let layout = self.layout();
        let chunks = layout.table_chunks(range);
        let table = self.race(self.candidates(layout.parity_columns(), &chunks), &chunks, 1).await.pop()?;
        let [first, end] = [range.start, range.end].map(|offset| (layout.table_offset(offset) - chunks.start) as usize);
        Some(Bytes::from(table.data).slice(first..end))
    }

    /// Makes later reads prefer other columns.
    pub(super) fn demote(&self, column: usize) {
        self.stripe.set_demoted(column, true);
    }

    /// Decodes one chunk with every choice of columns and tables, until one verifies.
    async fn search(&self, start: u64) -> Result<ReadPiece, DecodeError> {
        let inputs = self.gather(start..start + CHUNK_BYTES, true).await?;
        let layout = Arc::clone(&self.stripe.layout);
        let member = self.member.clone();
        let found = tokio::task::spawn_blocking(move || inputs.decode(&layout, &member)).await;
        found.ok().flatten().ok_or(DecodeError::Unverified { offset: start - self.member.start })
    }

    /// Reads k columns and a table, or `all` that are readable. The range is shortened if that leaves enough readable columns.
    async fn gather(&self, mut range: Range<u64>, all: bool) -> Result<DecodeInputs, DecodeError> {
        let layout = self.layout();
        let k = self.layout().code.data();
        // Each iteration shortens the range or finds another unreadable part of it.
        loop {
            let table_range = layout.table_chunks(&range);
            let columns = self.candidates(0..layout.code.width(), &range);
            let parity = self.candidates(layout.parity_columns(), &table_range);
            if columns.len() < k || parity.is_empty() {
                let chunks = (range.end - range.start) / CHUNK_BYTES;
                if chunks == 1 {
                    return Err(self.too_few_columns(range.start));
                }
                range.end = range.start + chunks / 2 * CHUNK_BYTES;
                continue;
            }
            let (required, required_tables) = if all { (columns.len(), parity.len()) } else { (k, 1) };
            let (slices, tables) =
                tokio::join!(self.race(columns, &range, required), self.race(parity, &table_range, required_tables));
            if slices.len() >= k && !tables.is_empty() {
                return Ok(DecodeInputs { range, slices, tables });
            }
        }
    }

    /// Returns the other columns that are not known to be unreadable in a range, the most promising first.
    fn candidates(&self, columns: Range<usize>, range: &Range<u64>) -> Vec<usize> {
        let blocks = |column| self.layout().blocks_in(column, range).map(|(block, _)| block);
        let unreadable = self.unreadable();
        let has_failed = |column| {
            let overlaps = |failed: &Range<u64>| failed.start < range.end && range.start < failed.end;
            unreadable.iter().any(|(failed, error)| *failed == column && overlaps(&error.range))
        };
        let is_local = |block: &StripeBlock| {
            block.sources.iter().any(|source| self.reader.node.volumes.contains_key(&source.storage))
        };
        let mut columns: Vec<_> = columns
            .filter(|&column| column != self.member.column && !has_failed(column))
            .filter(|&column| blocks(column).all(|block| !block.sources.is_empty()))
            .collect();
        columns.sort_by_cached_key(|&column| {
            let is_silent = !blocks(column).all(StripeBlock::has_live_source);
            (is_silent, self.stripe.is_demoted(column), !blocks(column).all(is_local))
        });
        columns
    }

    /// Reads the first `required` candidates, and one more for each failure or delay. Returns fewer only if the others
    /// have failed.
    async fn race(&self, candidates: Vec<usize>, range: &Range<u64>, required: usize) -> Vec<ColumnSlice> {
        let mut candidates = candidates.into_iter();
        let mut running = FuturesUnordered::new();
        let mut pending = BTreeSet::new();
        let mut slices = Vec::with_capacity(required);
        let mut to_start = required;
        while slices.len() < required {
            for column in candidates.by_ref().take(std::mem::take(&mut to_start)) {
                pending.insert(column);
                running.push(async move { (column, self.reader.read(column, range).await) });
            }
            match timeout(LATE_AFTER, running.next()).await {
                Ok(None) => break,
                Ok(Some((column, result))) => {
                    pending.remove(&column);
                    self.stripe.set_demoted(column, result.is_err());
                    match result {
                        Ok(slice) => slices.push(slice),
                        Err(error) => {
                            self.unreadable().push((column, error));
                            to_start = 1;
                        }
                    }
                }
                Err(_) => {
                    pending.iter().for_each(|&column| self.stripe.set_demoted(column, true));
                    to_start = 1;
                }
            }
        }
        slices
    }

    fn too_few_columns(&self, offset: u64) -> DecodeError {
        let last_failure = self.unreadable().last().map(|(_, error)| error.to_string());
        let reason = last_failure.unwrap_or_else(|| "their blocks have no replicas".to_owned());
        DecodeError::TooFewColumns { offset: offset - self.member.start, reason }
    }

    fn layout(&self) -> &StripeLayout {
        &self.stripe.layout
    }

    fn unreadable(&self) -> MutexGuard<'_, Vec<(usize, ColumnError)>> {
        self.unreadable.lock()
    }
}
