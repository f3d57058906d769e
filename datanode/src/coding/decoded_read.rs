//! A read from the decoder of this datanode: admission, pieces in order, and a new layout after a failure.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;
use transfer::{Read, ReadPiece};
use types::{BlockId, GenStamp, StorageId};

use super::decoder::MemberDecoder;
use super::error::DecodeError;
use super::streamed_decode::StreamedDecode;
use crate::node::NodeContext;
use crate::stripe::DecodeSlot;

/// The bytes that are decoded with one slot.
const PIECE: u64 = 256 << 10;
/// The pieces of one read that are decoded at a time.
const READ_AHEAD: usize = 4;
/// A cached layout is used for this long, which is far below the lifetime of its tokens.
const LAYOUT_MAX_AGE: Duration = Duration::from_secs(30);
/// A read is refused only on a layout that is at most this old.
const REFUSAL_MAX_AGE: Duration = Duration::from_secs(1);

/// A read of one member. It is streamed if possible. Otherwise its pieces are decoded in tasks of their own, so slow readers cannot keep
/// others from decoding.
#[derive(Debug)]
pub(crate) struct DecodedRead {
    node: Arc<NodeContext>,
    is_client: bool,
    decoder: Arc<MemberDecoder>,
    /// The bytes that have not been returned yet.
    remaining: Range<u64>,
    /// Set while the rest is streamed. No pieces are running then.
    stream: Option<StreamedDecode>,
    /// Whether streaming has not been attempted yet. It is attempted at most once.
    may_stream: bool,
    /// The pieces at the beginning of `remaining`.
    running: VecDeque<AbortOnDropHandle<Result<Vec<ReadPiece>, DecodeError>>>,
}

impl DecodedRead {
    /// Locates the stripe for a request whose token is valid.
    pub(crate) async fn open(node: &Arc<NodeContext>, request: &Read, is_client: bool) -> Result<Self, DecodeError> {
        if node.id().map(StorageId::decoder) != Some(request.storage) {
            return Err(DecodeError::OtherNode);
        }
        let decoder = locate(node, request.block, request.generation, LAYOUT_MAX_AGE).await?;
        Ok(Self {
            node: Arc::clone(node),
            is_client,
            decoder,
            remaining: 0..0,
            stream: None,
            may_stream: true,
            running: VecDeque::new(),
        })
    }

    pub(crate) fn block_length(&self) -> u64 {
        self.decoder.member.length
    }

    /// Begins to decode a range of the block that starts at a chunk.
    ///
    /// # Errors
    /// [`DecodeError::Busy`] if no slot is free and a client can read a replica instead. Hedged reads would otherwise multiply an overload by k.
    pub(crate) async fn start(&mut self, range: Range<u64>) -> Result<(), DecodeError> {
        self.remaining = range;
        if self.remaining.is_empty() {
            return Ok(());
        }
        let slot = self.node.decode_slots.try_acquire();
        if slot.is_none() && self.is_client && self.decoder.member.has_live_source() {
            self.relocate(REFUSAL_MAX_AGE).await?;
            if self.decoder.has_replica(self.remaining.start).await {
                return Err(DecodeError::Busy);
            }
        }
        // Only one piece for now if there is a replica: a hedged read is often dropped before its first bytes.
        if self.decoder.member.has_live_source() || !self.begin_stream() {
            self.spawn_piece(slot);
        }
        Ok(())
    }

    /// Returns the next verified pieces, or none at the end of the range.
    pub(crate) async fn next(&mut self) -> Result<Vec<ReadPiece>, DecodeError> {
        if self.remaining.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(stream) = &mut self.stream {
            if let Some(piece) = stream.next().await {
                self.remaining.start += piece.data.len() as u64;
                return Ok(vec![piece]);
            }
            self.stream = None;
            self.spawn_piece(None);
        }
        let pieces = match self.first_running().await {
            Ok(pieces) => pieces,
            // Blocks may have moved, tokens expired, or the stripe been replaced.
            Err(_) => {
                self.running.clear();
                self.relocate(Duration::ZERO).await?;
                self.spawn_piece(None);
                self.first_running().await?
            }
        };
        self.remaining.start += PIECE;
        if !self.begin_stream() {
            (self.running.len()..READ_AHEAD).for_each(|_| self.spawn_piece(None));
        }
        Ok(pieces)
    }

    /// Returns whether the rest is streamed from now on. That needs a slot, healthy columns, and more than one piece.
    fn begin_stream(&mut self) -> bool {
        if std::mem::take(&mut self.may_stream) && self.remaining.start + PIECE < self.remaining.end {
            let slot = self.node.stream_slots.try_acquire();
            self.stream = slot.and_then(|slot| StreamedDecode::new(&self.decoder, &self.remaining, slot));
        }
        self.stream.is_some()
    }

    async fn first_running(&mut self) -> Result<Vec<ReadPiece>, DecodeError> {
        self.running.pop_front().expect("the next piece is running").await.expect("decoding does not panic")
    }

    /// Starts the next piece, unless all are running.
    fn spawn_piece(&mut self, slot: Option<DecodeSlot>) {
        let start = self.remaining.start + self.running.len() as u64 * PIECE;
        let range = start..self.remaining.end.min(start + PIECE);
        if range.is_empty() {
            return;
        }
        let node = Arc::clone(&self.node);
        let decoder = Arc::clone(&self.decoder);
        let is_client = self.is_client;
        self.running.push_back(AbortOnDropHandle::new(tokio::spawn(async move {
            let _slot = match slot {
                Some(slot) => slot,
                None => node.decode_slots.acquire(is_client).await,
            };
            decoder.decode(range).await
        })));
    }

    async fn relocate(&mut self, max_age: Duration) -> Result<(), DecodeError> {
        let member = &self.decoder.member;
        let decoder = locate(&self.node, member.id, member.generation, max_age).await?;
        if decoder.member.length != member.length {
            return Err(DecodeError::Generation(decoder.member.generation));
        }
        self.decoder = decoder;
        Ok(())
    }
}

async fn locate(
    node: &Arc<NodeContext>,
    block: BlockId,
    generation: GenStamp,
    max_age: Duration,
) -> Result<Arc<MemberDecoder>, DecodeError> {
    let id = node.id().ok_or(DecodeError::OtherNode)?;
    let stripe = match node.stripes.cached(block) {
        Some((stripe, age)) if age < max_age => stripe,
        // Fall back to the stale layout if no namenode responds. This is safe because all decoded bytes are verified.
        Some((stripe, _)) => node.stripes.locate(id, block).await.unwrap_or(stripe),
        None => node.stripes.locate(id, block).await?,
    };
    let decoder = MemberDecoder::new(node, stripe, block);
    if decoder.member.generation != generation {
        return Err(DecodeError::Generation(decoder.member.generation));
    }
    Ok(Arc::new(decoder))
}
