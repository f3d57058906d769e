//! Decodes a long range of a member with one request for each block of K other columns, straight from the buffers that they arrive in.
//!
//! It does not handle failures: after a source has failed or is late, the read continues piece by piece with other columns.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures::future::join_all;
use tokio::time::timeout;
use transfer::ReadPiece;
use types::BlockId;
use types::checksum::CHUNK;

use super::columns::ColumnReader;
use super::decoder::MemberDecoder;
use super::replica_read::ReplicaStream;
use crate::erasure::Transform;
use crate::source::ReplicaSource;
use crate::stripe::DecodeSlot;
use crate::stripe::verify::verified_piece;

/// The longest wait for a column. Opening the streams again would cost more than a short wait.
const LATE_AFTER: Duration = Duration::from_millis(400);
/// The range of the columns whose checksums are read at a time.
const TABLE_WINDOW: u64 = 64 << 20;

static ZEROS: [u8; 256 << 10] = [0; 256 << 10];

#[derive(Debug)]
pub(super) struct StreamedDecode {
    decoder: Arc<MemberDecoder>,
    columns: Vec<ColumnStream>,
    transform: Transform,
    /// The whole chunks of the columns that are still to be decoded.
    remaining: Range<u64>,
    /// The rows of the checksum table from `remaining.start` on, as far as they were read.
    table: Bytes,
    /// Bounds the memory of all streams.
    _slot: DecodeSlot,
}

impl StreamedDecode {
    /// Chooses the columns for a range of the member that begins at a chunk. Returns `None` unless K of them are expected to respond.
    pub(super) fn new(decoder: &Arc<MemberDecoder>, range: &Range<u64>, slot: DecodeSlot) -> Option<Self> {
        let member = &decoder.member;
        let remaining = member.start + range.start..member.start + range.end.next_multiple_of(CHUNK as u64);
        let inputs = decoder.healthy_columns(&remaining)?;
        let column = |&column: &usize| ColumnStream { column, unread: remaining.clone(), ..ColumnStream::default() };
        Some(Self {
            decoder: Arc::clone(decoder),
            columns: inputs.iter().map(column).collect(),
            transform: Transform::new(decoder.reader.layout.code, &inputs, &[member.column]),
            remaining,
            table: Bytes::new(),
            _slot: slot,
        })
    }

    /// Returns the next verified piece, or `None` if the read has to continue in another way.
    pub(super) async fn next(&mut self) -> Option<ReadPiece> {
        let reader = &self.decoder.reader;
        let fills = join_all(self.columns.iter_mut().map(|column| column.fill(reader)));
        let _ = timeout(LATE_AFTER, fills).await;
        for column in self.columns.iter().filter(|column| column.buffer.is_empty()) {
            self.decoder.demote(column.column);
        }
        let buffered = self.columns.iter().map(|column| column.buffer.len()).min().filter(|length| *length > 0)?;
        if self.table.is_empty() {
            let window = self.remaining.start..self.remaining.end.min(self.remaining.start + TABLE_WINDOW);
            self.table = self.decoder.table_rows(&window).await?;
        }
        let row = 4 * reader.layout.code.data();
        let chunks = (buffered / CHUNK).min(self.table.len() / row);
        let inputs: Vec<&[u8]> = self.columns.iter().map(|column| &column.buffer[..chunks * CHUNK]).collect();
        let data = self.transform.apply(&inputs).remove(0);
        let piece = verified_piece(&reader.layout, &self.decoder.member, self.remaining.start, data, &[&self.table])?;
        self.columns.iter_mut().for_each(|column| column.buffer.advance(chunks * CHUNK));
        self.table.advance(chunks * row);
        self.remaining.start += (chunks * CHUNK) as u64;
        Some(piece)
    }
}

/// A range of one column, across its blocks and their padding.
#[derive(Debug, Default)]
struct ColumnStream {
    column: usize,
    /// The part of the range that has not reached `buffer`.
    unread: Range<u64>,
    /// The buffered data, always a whole number of chunks.
    buffer: Bytes,
    /// The short last chunk of a block, padded, which follows `buffer`.
    last_chunk: Option<Bytes>,
    replica: Option<(BlockId, ReplicaSource, ReplicaStream)>,
}

impl ColumnStream {
    /// Fills an empty buffer. It stays empty after a failure.
    async fn fill(&mut self, reader: &ColumnReader) {
        if self.buffer.is_empty()
            && let Some(bytes) = self.read(reader).await
        {
            self.unread.start += bytes.len() as u64;
            self.buffer = bytes;
        }
    }

    async fn read(&mut self, reader: &ColumnReader) -> Option<Bytes> {
        if let Some(chunk) = self.last_chunk.take() {
            return Some(chunk);
        }
        let Some((block, part)) = reader.layout.blocks_in(self.column, &self.unread).next() else {
            let length = (self.unread.end - self.unread.start).min(ZEROS.len() as u64);
            return Some(Bytes::from_static(&ZEROS[..length as usize]));
        };
        if self.replica.as_ref().is_none_or(|(current, ..)| *current != block.id) {
            let source = *reader.sources(block).first()?;
            self.replica = Some((block.id, source, ReplicaStream::new(&reader.node, block, &source, &part)));
        }
        let (_, source, stream) = self.replica.as_mut()?;
        let piece = stream.next().await.inspect_err(|error| reader.record_failure(block, source, error));
        let mut whole = piece.ok()??.data;
        let short = whole.split_off(whole.len() - whole.len() % CHUNK);
        if !short.is_empty() {
            self.last_chunk = Some([&short, &ZEROS[..CHUNK - short.len()]].concat().into());
        }
        if whole.is_empty() { self.last_chunk.take() } else { Some(whole) }
    }
}
