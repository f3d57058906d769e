use bytes::Bytes;
use types::checksum::append_words;
use types::token::Token;
use types::{BlockOffset, GenStamp, InodeId, NodeId};

use super::*;
use crate::{DurabilityLevel, Hop};

const NOW: Duration = Duration::from_secs(100);

fn block() -> BlockId {
    BlockId::new(InodeId::new(7), 0)
}

fn storage(id: u8) -> StorageId {
    StorageId::from_bytes([id; 16])
}

fn relay(has_downstream: bool, start: Extent) -> RelayMachine {
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], 9000));
    let hop = Hop { node: NodeId::new(2), storage: storage(2), address, key: None, peer_token: None };
    let setup = Setup {
        block: block(),
        generation: GenStamp::FIRST,
        storage: storage(1),
        downstream: if has_downstream { vec![hop] } else { vec![] },
        level: DurabilityLevel::Close,
        max_length: ByteSize::new(5 * CHUNK as u64),
        resume: None,
        token: Token::default(),
        upstream_hops: None,
    };
    RelayMachine::new(&setup, start)
}

fn content(length: usize) -> Vec<u8> {
    (0..length).map(|index| (index / 5) as u8).collect()
}

fn packet(sequence: u64, offset: u64, flags: Flags, data: &[u8]) -> Packet {
    let mut checksums = Vec::new();
    append_words(block(), offset / CHUNK as u64, data, &mut checksums);
    let data = Bytes::copy_from_slice(data);
    Packet { sequence, offset: BlockOffset::new(offset), flags, words: checksums.into(), data }
}

fn extent(length: u64, last: Option<&[u8]>) -> Extent {
    Extent { length, partial: last.map(|bytes| word(block(), length / CHUNK as u64, bytes)) }
}

fn ack(sequence: u64, length: u64) -> Control {
    Control::Ack(Ack { sequence, length: ByteSize::new(length) })
}

fn alive(store_times: &[u32]) -> RelayOutput {
    RelayOutput::Reply(Control::Alive(Alive { store_times: store_times.to_vec() }))
}

fn rejection_code(relay: &mut RelayMachine, packet: Packet) -> Code {
    let out = relay.handle(NOW, RelayInput::Packet(packet));
    let [RelayOutput::Reply(Control::Failed(failure)), RelayOutput::Stopped] = &out[..] else {
        panic!("expected a failure, got {out:?}");
    };
    assert_eq!(failure.storage, storage(1));
    assert!(relay.handle(NOW, RelayInput::Tick).is_empty());
    failure.code
}

/// Checks invariant 2.
#[test]
fn ack_waits_for_local_and_downstream_store() {
    let bytes = content(2 * CHUNK + 7);
    let mut relay = relay(true, Extent::default());
    let first = packet(0, 0, Flags::NONE, &bytes[..CHUNK]);
    let second = packet(1, 4096, Flags::FINISH, &bytes[CHUNK..]);
    for packet in [&first, &second] {
        let out = relay.handle(NOW, RelayInput::Packet(packet.clone()));
        assert_eq!(out, [RelayOutput::Forward(packet.clone()), RelayOutput::Store(packet.clone())]);
    }
    assert_eq!(relay.handle(NOW, RelayInput::Downstream(ack(1, 8199))), []);
    assert_eq!(relay.handle(NOW, RelayInput::Stored { sequence: 1 }), []);
    let full_extent = extent(8199, Some(&bytes[2 * CHUNK..]));
    assert_eq!(
        relay.handle(NOW, RelayInput::Stored { sequence: 0 }),
        [RelayOutput::Acked(full_extent), RelayOutput::Reply(ack(1, 8199)), RelayOutput::Finished]
    );
}

#[test]
fn last_hop_waits_only_for_its_disk() {
    let bytes = content(CHUNK);
    let mut relay = relay(false, Extent::default());
    let packet = packet(0, 0, Flags::NONE, &bytes);
    assert_eq!(relay.handle(NOW, RelayInput::Packet(packet.clone())), [RelayOutput::Store(packet)]);
    assert_eq!(
        relay.handle(NOW, RelayInput::Stored { sequence: 0 }),
        [RelayOutput::Acked(extent(4096, None)), RelayOutput::Reply(ack(0, 4096))]
    );
}

#[test]
fn partial_chunk_can_be_extended_but_not_changed() {
    let bytes = content(CHUNK + 100);
    let start = extent(4196, Some(&bytes[CHUNK..]));
    let extended_chunk = [&bytes[CHUNK..], b"more"].concat();
    let out = relay(false, start).handle(NOW, RelayInput::Packet(packet(0, 4096, Flags::NONE, &extended_chunk)));
    assert!(matches!(&out[..], [RelayOutput::Store(_)]));
    let mut modified_chunk = extended_chunk.clone();
    modified_chunk[3] ^= 1;
    assert_eq!(
        rejection_code(&mut relay(false, start), packet(0, 4096, Flags::NONE, &modified_chunk)),
        Code::InvalidArgument
    );
    assert_eq!(
        rejection_code(&mut relay(false, start), packet(0, 4096, Flags::NONE, &extended_chunk[..99])),
        Code::InvalidArgument
    );
    let out = relay(false, start).handle(NOW, RelayInput::Packet(packet(0, 4196, Flags::FINISH, b"")));
    assert!(matches!(&out[..], [RelayOutput::Store(_)]));
}

#[test]
fn invalid_packet_ends_write() {
    let bytes = content(6 * CHUNK);
    let new_relay = || relay(true, Extent::default());
    assert_eq!(rejection_code(&mut new_relay(), packet(1, 0, Flags::NONE, &bytes)), Code::InvalidArgument);
    assert_eq!(rejection_code(&mut new_relay(), packet(0, 4096, Flags::NONE, &bytes)), Code::InvalidArgument);
    assert_eq!(rejection_code(&mut new_relay(), packet(0, 0, Flags::NONE, &bytes)), Code::TooLarge);
    assert_eq!(rejection_code(&mut new_relay(), packet(0, 5, Flags::FINISH, b"")), Code::InvalidArgument);
    let mut corrupt_packet = packet(0, 0, Flags::NONE, &bytes[..CHUNK]);
    corrupt_packet.data = Bytes::from(vec![1; CHUNK]);
    assert_eq!(rejection_code(&mut new_relay(), corrupt_packet), Code::Corrupt);
    let mut finished_relay = relay(false, Extent::default());
    finished_relay.handle(NOW, RelayInput::Packet(packet(0, 0, Flags::FINISH, &bytes[..10])));
    assert_eq!(rejection_code(&mut finished_relay, packet(1, 10, Flags::NONE, b"")), Code::InvalidArgument);
}

#[test]
fn failure_identifies_faulty_hop() {
    let active_relay = || {
        let mut relay = relay(true, Extent::default());
        relay.handle(NOW, RelayInput::Packet(packet(0, 0, Flags::NONE, &content(CHUNK))));
        relay
    };
    let failure = |storage, code, reason: &str| {
        [RelayOutput::Reply(Control::Failed(Failed::new(storage, code, reason))), RelayOutput::Stopped]
    };
    let reason = || "disk gone".to_owned();
    let store_failure = RelayInput::StoreFailed { code: Code::NoSpace, reason: reason() };
    assert_eq!(active_relay().handle(NOW, store_failure), failure(storage(1), Code::NoSpace, "disk gone"));
    assert_eq!(
        active_relay().handle(NOW, RelayInput::DownstreamLost { code: Code::Io, reason: reason() }),
        failure(storage(2), Code::Io, "disk gone")
    );
    let remote_failure = Failed::new(storage(3), Code::Io, "deep down");
    let out = active_relay().handle(NOW, RelayInput::Downstream(Control::Failed(remote_failure)));
    assert_eq!(out, failure(storage(3), Code::Io, "deep down"));
    let out = active_relay().handle(NOW, RelayInput::Downstream(ack(1, 1)));
    assert!(
        matches!(&out[..], [RelayOutput::Reply(Control::Failed(failure)), RelayOutput::Stopped] if failure.storage == storage(2))
    );
}

#[test]
fn hop_reports_progress_and_times_out_downstream() {
    let mut relay = relay(true, Extent::default());
    assert_eq!(relay.deadline(), None);
    relay.handle(NOW, RelayInput::Packet(packet(0, 0, Flags::NONE, &content(CHUNK))));
    relay.handle(NOW, RelayInput::Stored { sequence: 0 });
    for second in 1..5 {
        let now = NOW + Duration::from_secs(second);
        assert_eq!(relay.deadline(), Some(now));
        assert_eq!(relay.handle(now, RelayInput::Tick), [alive(&[0])]);
    }
    let out = relay.handle(NOW + STALLED_AFTER, RelayInput::Tick);
    let failure = Failed::new(storage(2), Code::TimedOut, "no reply for 5s");
    assert_eq!(out, [RelayOutput::Reply(Control::Failed(failure)), RelayOutput::Stopped]);
}

/// Store times are reported once a second, even while acknowledgements flow.
#[test]
fn report_has_local_and_downstream_store_times() {
    let bytes = content(4 * CHUNK);
    let mut relay = relay(true, Extent::default());
    let at = |millis| NOW + Duration::from_millis(millis);
    for (sequence, start) in [(0_u64, 0), (1, 400), (2, 800)] {
        let offset = sequence * CHUNK as u64;
        let data = &bytes[offset as usize..][..CHUNK];
        relay.handle(at(start), RelayInput::Packet(packet(sequence, offset, Flags::NONE, data)));
        if sequence < 2 {
            relay.handle(at(start + 300), RelayInput::Stored { sequence });
            let out = relay.handle(at(start + 350), RelayInput::Downstream(ack(sequence, offset + CHUNK as u64)));
            assert!(matches!(&out[..], [RelayOutput::Acked(_), RelayOutput::Reply(Control::Ack(_))]));
        }
    }
    for downstream in [[5000, 70], [4000, 90]] {
        let report = Control::Alive(Alive { store_times: downstream.to_vec() });
        assert_eq!(relay.handle(at(900), RelayInput::Downstream(report)), []);
    }
    assert_eq!(relay.deadline(), Some(at(1000)));
    assert_eq!(relay.handle(at(1000), RelayInput::Tick), [alive(&[300_000, 5000, 90])]);
    // The third packet is still being stored, and no new downstream report has arrived.
    assert_eq!(relay.handle(at(2000), RelayInput::Tick), [alive(&[1_200_000])]);
}

#[test]
fn oversized_downstream_report_is_truncated() {
    let mut relay = relay(true, Extent::default());
    relay.handle(NOW, RelayInput::Packet(packet(0, 0, Flags::NONE, &content(CHUNK))));
    relay.handle(NOW, RelayInput::Downstream(Control::Alive(Alive { store_times: vec![1; 9999] })));
    let Some(RelayOutput::Reply(Control::Alive(Alive { store_times }))) =
        relay.handle(NOW + ALIVE_EVERY, RelayInput::Tick).pop()
    else {
        panic!("expected a progress report");
    };
    assert_eq!(store_times.len(), MAX_HOPS);
}

#[test]
fn slow_hop_reports_for_idle_downstream_hops() {
    let mut relay = relay(true, Extent::default());
    relay.handle(NOW, RelayInput::Packet(packet(0, 0, Flags::NONE, &content(CHUNK))));
    relay.handle(NOW + Duration::from_millis(7), RelayInput::Downstream(ack(0, CHUNK as u64)));
    assert_eq!(relay.handle(NOW + ALIVE_EVERY, RelayInput::Tick), [alive(&[1_000_000, 7000])]);
    assert_eq!(relay.handle(NOW + 2 * ALIVE_EVERY, RelayInput::Tick), [alive(&[2_000_000, 7000])]);
}
