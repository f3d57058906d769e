//! The client end of a read. It verifies the data from a datanode and trims it to the requested range.

use bytes::Bytes;
use types::checksum::{CHUNK, Mismatch};

use crate::{Control, Failed, Frame, Read, ReadPiece, ReadReply};

/// The reason why a read ended early. The connection remains usable only after [`ReadError::Failed`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The datanode has reported a failure.
    #[error(transparent)]
    Failed(Failed),
    /// The replica ends before the requested range does.
    #[error("the replica has {total} bytes, but the read ends at {wanted}")]
    Short { wanted: u64, total: u64 },
    /// The data was corrupted on disk or in transit.
    #[error(transparent)]
    Corrupt(Mismatch),
    #[error("the datanode violated the protocol: {problem}")]
    Protocol { problem: &'static str },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReadPhase {
    /// Waiting for the reply.
    Requested,
    /// Waiting for the piece at the offset `next`.
    Pieces {
        next: u64,
        end: u64,
    },
    Done,
}

/// The state machine of one read. The caller passes it the received frames until [`ReadMachine::is_done`].
#[derive(Debug)]
pub struct ReadMachine {
    request: Read,
    phase: ReadPhase,
    replica_length: u64,
}

impl ReadMachine {
    pub fn new(request: Read) -> Self {
        Self { request, phase: ReadPhase::Requested, replica_length: 0 }
    }

    /// Returns the request to send to the datanode.
    pub fn request(&self) -> Control {
        Control::Read(self.request.clone())
    }

    /// Returns whether all bytes have been delivered.
    pub fn is_done(&self) -> bool {
        self.phase == ReadPhase::Done
    }

    /// Returns the length of the whole replica as the datanode has reported it, or zero before its reply.
    pub fn replica_length(&self) -> u64 {
        self.replica_length
    }

    /// Handles a frame. Returns the next verified bytes of the requested range, or `None` for a control frame.
    pub fn handle(&mut self, frame: Frame) -> Result<Option<Bytes>, ReadError> {
        match (self.phase, frame) {
            (ReadPhase::Requested, Frame::Control(Control::ReadReply(reply))) => {
                self.handle_reply(&reply).map(|()| None)
            }
            (ReadPhase::Pieces { next, end }, Frame::Piece(piece)) => self.handle_piece(next, end, piece).map(Some),
            (ReadPhase::Requested | ReadPhase::Pieces { .. }, Frame::Control(Control::Failed(failure))) => {
                Err(ReadError::Failed(failure))
            }
            (ReadPhase::Requested | ReadPhase::Pieces { .. }, Frame::Control(Control::Alive(_))) => Ok(None),
            (ReadPhase::Requested | ReadPhase::Pieces { .. } | ReadPhase::Done, _) => {
                Err(ReadError::Protocol { problem: "unsolicited frame" })
            }
        }
    }

    /// Returns the start and the end of the requested range.
    fn requested_range(&self) -> (u64, u64) {
        let start = self.request.offset.get();
        (start, start.saturating_add(self.request.length.get()))
    }

    fn handle_reply(&mut self, reply: &ReadReply) -> Result<(), ReadError> {
        let (start, requested_end) = self.requested_range();
        let total = reply.total.get();
        if total < requested_end {
            return Err(ReadError::Short { wanted: requested_end, total });
        }
        let chunk = CHUNK as u64;
        let aligned_start = start - start % chunk;
        let end = requested_end.checked_next_multiple_of(chunk).unwrap_or(u64::MAX).min(total);
        if reply.offset.get() != aligned_start || reply.length.get() != end.saturating_sub(aligned_start) {
            return Err(ReadError::Protocol { problem: "the reply covers another range than the request" });
        }
        self.replica_length = total;
        self.phase =
            if aligned_start >= end { ReadPhase::Done } else { ReadPhase::Pieces { next: aligned_start, end } };
        Ok(())
    }

    fn handle_piece(&mut self, next: u64, end: u64, mut piece: ReadPiece) -> Result<Bytes, ReadError> {
        let piece_start = piece.offset.get();
        let piece_end = piece.end();
        let has_valid_end = piece_end == end || (piece_end < end && piece_end.is_multiple_of(CHUNK as u64));
        if piece_start != next || piece_start == piece_end || !has_valid_end {
            return Err(ReadError::Protocol { problem: "a piece is not the next part of the range" });
        }
        piece.verify(self.request.block).map_err(ReadError::Corrupt)?;
        self.phase = if piece_end == end { ReadPhase::Done } else { ReadPhase::Pieces { next: piece_end, end } };
        let (start, requested_end) = self.requested_range();
        let skip = start.saturating_sub(piece_start).min(piece_end - piece_start) as usize;
        let keep = requested_end.min(piece_end).saturating_sub(piece_start) as usize;
        Ok(piece.data.split_to(keep).slice(skip.min(keep)..))
    }
}

#[cfg(test)]
mod tests {
    use types::checksum::append_words;
    use types::token::Token;
    use types::{BlockId, BlockOffset, ByteSize, Code, GenStamp, InodeId, StorageId};

    use super::*;

    const STORAGE: StorageId = StorageId::from_bytes([1; 16]);

    fn block() -> BlockId {
        BlockId::new(InodeId::new(7), 1)
    }

    fn read(offset: u64, length: u64) -> ReadMachine {
        ReadMachine::new(Read {
            block: block(),
            generation: GenStamp::FIRST,
            storage: STORAGE,
            offset: BlockOffset::new(offset),
            length: ByteSize::new(length),
            token: Token::default(),
        })
    }

    fn reply(offset: u64, length: u64, total: u64) -> Frame {
        let length = ByteSize::new(length);
        let total = ByteSize::new(total);
        Frame::Control(Control::ReadReply(ReadReply {
            offset: BlockOffset::new(offset),
            length,
            total,
            complete: true,
        }))
    }

    fn content(length: usize) -> Bytes {
        (0..length).map(|index| (index / 7) as u8).collect::<Vec<_>>().into()
    }

    fn piece(content: &Bytes, from: usize, to: usize) -> Frame {
        let data = content.slice(from..to);
        let mut checksums = Vec::new();
        append_words(block(), (from / CHUNK) as u64, &data, &mut checksums);
        Frame::Piece(ReadPiece { offset: BlockOffset::new(from as u64), words: checksums.into(), data })
    }

    /// Checks invariant 4.
    #[test]
    fn reader_returns_exactly_the_requested_range() {
        let content = content(3 * CHUNK + 100);
        let mut reader = read(5000, 7300);
        assert_eq!(reader.handle(reply(4096, 3 * 4096 + 100 - 4096, 3 * 4096 + 100)), Ok(None));
        let mut received = Vec::new();
        for (from, to) in [(4096, 8192), (8192, 3 * 4096 + 100)] {
            assert!(!reader.is_done());
            received
                .extend_from_slice(&reader.handle(piece(&content, from, to)).expect("a valid piece").expect("bytes"));
        }
        assert!(reader.is_done());
        assert_eq!(received, content[5000..12300]);
    }

    #[test]
    fn short_replica_is_an_error() {
        let mut reader = read(0, 5000);
        assert_eq!(reader.handle(reply(0, 4999, 4999)), Err(ReadError::Short { wanted: 5000, total: 4999 }));
    }

    #[test]
    fn gaps_repeats_and_damage_are_refused() {
        let content = content(2 * CHUNK);
        let is_protocol_error = |result| matches!(result, Err(ReadError::Protocol { .. }));
        let start = || {
            let mut reader = read(0, 8192);
            assert_eq!(reader.handle(reply(0, 8192, 8192)), Ok(None));
            reader
        };
        assert!(is_protocol_error(start().handle(piece(&content, 4096, 8192))));
        assert!(is_protocol_error(start().handle(piece(&content, 0, 100))));
        assert!(is_protocol_error(start().handle(reply(0, 8192, 8192))));
        assert!(is_protocol_error(read(0, 8192).handle(reply(4096, 4096, 8192))));
        let mut reader = start();
        let Frame::Piece(mut corrupt_piece) = piece(&content, 0, 8192) else { unreachable!("expected a piece") };
        corrupt_piece.data = [&content[..8191], &[!content[8191]]].concat().into();
        assert!(
            matches!(reader.handle(Frame::Piece(corrupt_piece)), Err(ReadError::Corrupt(mismatch)) if mismatch.chunk == 1)
        );
    }

    #[test]
    fn empty_read_completes_and_failure_is_returned() {
        let mut reader = read(0, 0);
        assert_eq!(reader.handle(reply(0, 0, 10)), Ok(None));
        assert!(reader.is_done());
        let failure = Failed::new(STORAGE, Code::NoSuchBlock, "gone");
        assert_eq!(
            read(0, 1).handle(Frame::Control(Control::Failed(failure.clone()))),
            Err(ReadError::Failed(failure))
        );
    }
}
