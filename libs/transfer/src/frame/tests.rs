use proptest::prelude::*;
use types::checksum::append_words;
use types::token::Token;
use types::{BlockId, ByteSize, ClusterId, Code, GenStamp, InodeId, NodeId, StorageId};

use super::*;
use crate::message::{Ack, Alive, Hello, HelloAck};
use crate::{DurabilityLevel, Failed, Hop, OpenLocal, OpenedLocal, Read, ReadReply, Resume, Setup};

fn block() -> BlockId {
    BlockId::new(InodeId::new(0x102), 3)
}

fn storage(id: u8) -> StorageId {
    StorageId::from_bytes([id; 16])
}

fn packet() -> Packet {
    let data = Bytes::from_static(b"123456789");
    let mut checksums = Vec::new();
    append_words(block(), 2, &data, &mut checksums);
    let flags = Flags::FLUSH.with(Flags::SYNC);
    Packet { sequence: 5, offset: BlockOffset::new(8192), flags, words: checksums.into(), data }
}

fn encode_packet(packet: &Packet) -> Vec<u8> {
    [&packet.head()[..], &packet.words, &packet.data].concat()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn decode_all(bytes: &[u8]) -> Result<Option<Frame>, FrameError> {
    decode(&mut BytesMut::from(bytes))
}

fn controls() -> Vec<Control> {
    let hop = Hop {
        node: NodeId::new(2),
        storage: storage(2),
        address: "127.0.0.1:9866".parse().expect("an address"),
        key: None,
        peer_token: None,
    };
    vec![
        Control::Hello(Hello::new(ClusterId::from_bytes([9; 16]))),
        Control::HelloAck(HelloAck { version: 1 }),
        Control::Setup(Setup {
            block: block(),
            generation: GenStamp::new(4),
            storage: storage(1),
            downstream: vec![hop],
            level: DurabilityLevel::Close,
            max_length: ByteSize::mib(128),
            resume: Some(Resume { from_generation: GenStamp::new(3), offset: BlockOffset::new(100) }),
            token: Token::from_bytes(b"token"),
            upstream_hops: None,
        }),
        Control::Ready,
        Control::Failed(Failed::new(storage(1), Code::NoSpace, "full")),
        Control::Ack(Ack { sequence: 5, length: ByteSize::new(8201) }),
        Control::Alive(Alive { store_times: vec![1000, 70_000, 3] }),
        Control::Read(Read {
            block: block(),
            generation: GenStamp::new(4),
            storage: storage(1),
            offset: BlockOffset::new(1),
            length: ByteSize::new(2),
            token: Token::from_bytes(b"token"),
        }),
        Control::ReadReply(ReadReply {
            offset: BlockOffset::new(0),
            length: ByteSize::new(3),
            total: ByteSize::new(3),
            complete: true,
        }),
        Control::OpenLocal(OpenLocal {
            block: block(),
            generation: GenStamp::new(4),
            storage: storage(1),
            token: Token::from_bytes(b"token"),
        }),
        Control::OpenedLocal(OpenedLocal { length: ByteSize::new(3), data: 8192, words: 4096 }),
    ]
}

/// Other versions of this software send these golden bytes.
#[test]
fn control_frames_are_stable() {
    let actual: Vec<_> = controls().iter().map(|control| hex(&control.to_frame())).collect();
    assert_eq!(actual, GOLDEN_CONTROLS);
    for control in controls() {
        assert_eq!(decode_all(&control.to_frame()), Ok(Some(Frame::Control(control))));
    }
}

/// The key and the token follow the fields of earlier versions, which ignore them.
#[test]
fn hop_encoding_with_key_and_token_is_stable() {
    let address = "127.0.0.1:9866".parse().expect("an address");
    let hop = Hop { node: NodeId::new(2), storage: storage(2), address, key: Some([7; 32].into()), peer_token: None };
    let bytes = minicbor::to_vec(&hop).expect("encodes");
    let key = "5820".to_owned() + &"07".repeat(32);
    assert_eq!(hex(&bytes), format!("84025002020202020202020202020202020202820082447f00000119268a{key}"));
    assert_eq!(minicbor::decode::<Hop>(&bytes).expect("a hop"), hop);
    let with_token = Hop { peer_token: Some(Token::from_bytes(b"token")), ..hop };
    let bytes = minicbor::to_vec(&with_token).expect("encodes");
    assert_eq!(hex(&bytes), format!("85025002020202020202020202020202020202820082447f00000119268a{key}45746f6b656e"));
    assert_eq!(minicbor::decode::<Hop>(&bytes).expect("a hop"), with_token);
}

#[test]
fn upstream_hops_follow_the_fields_of_earlier_versions() {
    let Control::Setup(setup) = controls().remove(2) else { panic!("the third message is a setup") };
    let earlier = minicbor::to_vec(&setup).expect("encodes");
    let forwarded = minicbor::to_vec(Setup { upstream_hops: Some(2), ..setup }).expect("encodes");
    assert_eq!(hex(&forwarded), format!("89{}02", hex(&earlier[1..])));
}

const GOLDEN_CONTROLS: [&str; 11] = [
    "417302011b000000a4bfec463b8ff3e4820081834441534854025009090909090909090909090909090909",
    "4173020105000000a19bd000762f14698201818101",
    "417302014a00000003eee644fe905cd48202818882190102030450010101010101010101010101010101018183025002020202020202020202020202020202820082447f00000119268a011a080000008203186445746f6b656e",
    "41730201030000001fc665db1af301be820380",
    "417302011b000000731c67fb9363e9e98204818350010101010101010101010101010101010f6466756c6c",
    "41730201080000002da2bff04f68fc218205818205192009",
    "417302010e000000ad4afc5ceea50fa982068181831903e81a0001117003",
    "417302012300000010ba4b005e12f958820781868219010203045001010101010101010101010101010101010245746f6b656e",
    "41730201080000008f29e532e25bc01e82088184000303f5",
    "4173020121000000534496b9500c0caa82098184821901020304500101010101010101010101010101010145746f6b656e",
    "417302010b0000002ad77772e4420b60820a818303192000191000",
];

#[test]
fn packets_are_stable() {
    let packet = packet();
    assert_eq!(hex(&encode_packet(&packet)), GOLDEN_PACKET);
    assert_eq!(decode_all(&encode_packet(&packet)), Ok(Some(Frame::Packet(packet.clone()))));
    assert_eq!(packet.verify(block()), Ok(()));
    let empty = Packet {
        sequence: 0,
        offset: BlockOffset::new(77),
        flags: Flags::FINISH,
        words: Bytes::new(),
        data: Bytes::new(),
    };
    assert_eq!(decode_all(&encode_packet(&empty)), Ok(Some(Frame::Packet(empty))));
}

const GOLDEN_PACKET: &str =
    "417302022500000003bbddce7177b2bf05000000000000000020000000000000090000000300000069a284e3313233343536373839";

#[test]
fn pieces_are_stable() {
    let Packet { offset, words, data, .. } = packet();
    let bytes = [&ReadPiece::head(offset, data.len())[..], &words, &data].concat();
    assert_eq!(hex(&bytes), GOLDEN_PIECE);
    assert_eq!(decode_all(&bytes), Ok(Some(Frame::Piece(ReadPiece { offset, words, data }))));
}

const GOLDEN_PIECE: &str = "417302031d000000e06e317b14c9a9f80020000000000000090000000000000069a284e3313233343536373839";

#[test]
fn partial_frame_is_not_consumed() {
    let bytes = encode_packet(&packet());
    for end in 0..bytes.len() {
        let mut buffer = BytesMut::from(&bytes[..end]);
        assert_eq!(decode(&mut buffer), Ok(None));
        assert_eq!(buffer.len(), end);
    }
    let mut buffer = BytesMut::from(&[&bytes[..], &bytes[..]].concat()[..]);
    assert_eq!(decode(&mut buffer), Ok(Some(Frame::Packet(packet()))));
    assert_eq!(decode(&mut buffer), Ok(Some(Frame::Packet(packet()))));
    assert_eq!(decode(&mut buffer), Ok(None));
}

#[test]
fn damaged_frame_reports_its_cause() {
    let valid_frame = encode_packet(&packet());
    let decode_patched = |position: usize, byte: u8| {
        let mut bytes = valid_frame.clone();
        bytes[position] = byte;
        decode_all(&bytes).expect_err("must be refused")
    };
    assert_eq!(decode_patched(0, b'X'), FrameError::Magic { found: *b"Xs" });
    assert_eq!(decode_patched(2, 9), FrameError::Version { found: 9 });
    assert_eq!(decode_patched(7, 1), FrameError::DamagedHeader);
    assert_eq!(decode_patched(HEADER + 8, 1), FrameError::DamagedHead { kind: FrameKind::Packet });
}

#[test]
fn invalid_frame_reports_its_cause() {
    let valid_frame = encode_packet(&packet());
    // Recompute the checksums, as if the peer had sent these bytes.
    let decode_patched = |position: usize, byte: u8| {
        let mut bytes = valid_frame.clone();
        bytes[position] = byte;
        update_checksums(&mut bytes, PACKET_HEAD);
        decode_all(&bytes).expect_err("must be refused")
    };
    assert_eq!(decode_patched(3, 0), FrameError::Kind { found: 0 });
    assert_eq!(decode_patched(7, 1), FrameError::Length { kind: FrameKind::Packet, length: (1 << 24) + 37 });
    assert_eq!(decode_patched(HEADER + 8, 1), FrameError::Unaligned { kind: FrameKind::Packet, offset: 8193 });
    assert_eq!(decode_patched(HEADER + 15, 0xff), FrameError::Overflow { kind: FrameKind::Packet });
    assert_eq!(decode_patched(HEADER + 16, 10), FrameError::Data { kind: FrameKind::Packet, data: 10, body: 37 });
    assert_eq!(decode_patched(HEADER + 20, 8), FrameError::Flags { found: 8 });
    assert_eq!(decode_patched(HEADER + 21, 1), FrameError::Reserved { kind: FrameKind::Packet });
}

/// Recomputes the checksums of a frame whose body has a head of `head` bytes.
fn update_checksums(frame: &mut [u8], head: usize) {
    let (header, body) = frame.split_at_mut(HEADER);
    header[8..HEADER_CRC_OFFSET].copy_from_slice(&crc32fast::hash(&body[..head]).to_le_bytes());
    let header_crc = crc32fast::hash(&header[..HEADER_CRC_OFFSET]);
    header[HEADER_CRC_OFFSET..].copy_from_slice(&header_crc.to_le_bytes());
}

/// Wraps arbitrary bytes in a frame. Its checksums are valid if the body is at least as long as its head.
fn frame_with_checksums(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut frame = vec![0; HEADER];
    frame[..4].copy_from_slice(&[b'A', b's', VERSION, kind]);
    frame[4..8].copy_from_slice(&(body.len() as u32).to_le_bytes());
    frame.extend_from_slice(body);
    let head = [body.len(), PACKET_HEAD, PIECE_HEAD][usize::from(kind.saturating_sub(1)).min(2)];
    update_checksums(&mut frame, head.min(body.len()));
    frame
}

/// Checks invariant 5.
#[test]
fn every_flipped_bit_is_detected() {
    let packet = packet();
    let piece = [&ReadPiece::head(packet.offset, packet.data.len())[..], &packet.words, &packet.data].concat();
    let frames =
        controls().into_iter().map(|control| control.to_frame().to_vec()).chain([encode_packet(&packet), piece]);
    for valid_frame in frames {
        for bit in 0..8 * valid_frame.len() {
            let mut corrupt_frame = valid_frame.clone();
            corrupt_frame[bit / 8] ^= 1 << (bit % 8);
            let is_detected = match decode_all(&corrupt_frame) {
                Err(_) => true,
                Ok(None) => false,
                Ok(Some(Frame::Control(_))) => false,
                Ok(Some(Frame::Packet(packet))) => packet.verify(block()).is_err(),
                Ok(Some(Frame::Piece(piece))) => piece.verify(block()).is_err(),
            };
            assert!(is_detected, "bit {bit} of {}", hex(&valid_frame));
        }
    }
}

#[test]
fn malformed_or_trailing_control_bytes_are_rejected() {
    for body in [&[0x82, 0x03, 0x80, 0x00], &[0xff, 0x03, 0x80, 0x00]] {
        assert!(matches!(decode_all(&frame_with_checksums(1, body)), Err(FrameError::Control { .. })));
    }
}

/// Earlier versions send the message without a field.
#[test]
fn alive_without_store_times_decodes() {
    let bytes = frame_with_checksums(1, &[0x82, 0x06, 0x80]);
    assert_eq!(decode_all(&bytes), Ok(Some(Frame::Control(Control::Alive(Alive::default())))));
}

#[test]
fn failure_message_is_truncated_at_char_boundary() {
    let failure = Failed::new(storage(1), Code::Io, "\u{e4}".repeat(2000));
    assert_eq!(failure.message.len(), 1024);
    assert!(Control::Failed(failure).to_frame().len() < MAX_CONTROL);
}

proptest! {
    /// Checks invariant 1.
    #[test]
    fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..256)) {
        let _ = decode_all(&bytes);
    }

    /// Checks invariant 1 behind a valid header.
    #[test]
    fn random_body_never_panics(kind in 1_u8..4, body in proptest::collection::vec(any::<u8>(), 0..256)) {
        let _ = decode_all(&frame_with_checksums(kind, &body));
    }

    /// Checks invariant 1 for frames that differ from a valid one in one byte.
    #[test]
    fn changed_byte_never_panics(index in 0_usize..9, position in 0_usize..200, byte: u8) {
        let mut bytes = controls()[index].to_frame().to_vec();
        let position = position % bytes.len();
        bytes[position] = byte;
        let _ = decode_all(&bytes);
    }
}

#[test]
fn header_locates_the_data() {
    for length in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, MAX_DATA - CHUNK + 1, MAX_DATA] {
        let head = ReadPiece::head(BlockOffset::new(0), length);
        let header = Header::decode(head.first_chunk().expect("a header")).expect("valid");
        assert_eq!(header.data_offset(), header.length - length);
    }
}
