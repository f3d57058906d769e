use bytes::{Bytes, BytesMut};
use transfer::frame::{self, Frame, HEADER, Header};
use types::{BlockId, InodeId};

/// Decodes a stream of frames, and checks that each round-trips. Returns whether there is at least one.
pub(crate) fn frame(input: &[u8]) -> bool {
    let mut buffer = BytesMut::from(input);
    let mut has_frame = false;
    while let Ok(Some(frame)) = frame::decode(&mut buffer) {
        check_round_trip(frame);
        has_frame = true;
    }
    has_frame
}

/// Returns whether the input is a valid frame, and checks that it round-trips. The input is the kind byte followed by
/// the body; the header and its checksums are added here.
pub(crate) fn frame_body(input: &[u8]) -> bool {
    let Some((kind, body)) = input.split_first() else { return false };
    let checksummed_length = match kind {
        1 => body.len(),
        2 => 24,
        _ => 16,
    };
    let Some(checksummed_bytes) = body.get(..checksummed_length) else { return false };
    let mut header = [0; HEADER];
    header[..4].copy_from_slice(&[b'A', b's', 2, *kind]);
    header[4..8].copy_from_slice(&u32::try_from(body.len()).expect("inputs are short").to_le_bytes());
    header[8..12].copy_from_slice(&crc32fast::hash(checksummed_bytes).to_le_bytes());
    let header_crc = crc32fast::hash(&header[..12]);
    header[12..].copy_from_slice(&header_crc.to_le_bytes());
    let Ok(header) = Header::decode(&header) else { return false };
    let Ok(frame) = frame::decode_body(header, Bytes::copy_from_slice(body)) else { return false };
    check_round_trip(frame);
    true
}

fn check_round_trip(frame: Frame) {
    let block = BlockId::new(InodeId::new(1), 0);
    let bytes = match &frame {
        Frame::Control(control) => control.to_frame(),
        Frame::Packet(packet) => {
            // Verification may fail, but must not panic.
            let _ = packet.verify(block);
            assert_eq!(packet.end(), packet.offset.get() + packet.data.len() as u64);
            [&packet.head()[..], &packet.words, &packet.data].concat().into()
        }
        Frame::Piece(piece) => {
            let _ = piece.verify(block);
            let head = frame::ReadPiece::head(piece.offset, piece.data.len());
            [&head[..], &piece.words, &piece.data].concat().into()
        }
    };
    let mut bytes = BytesMut::from(bytes);
    assert_eq!(frame::decode(&mut bytes), Ok(Some(frame)));
    assert!(bytes.is_empty());
}
