use types::{InodeId, NodeId};

use super::*;

const NOW: Duration = Duration::from_secs(100);

fn block() -> BlockId {
    BlockId::new(InodeId::new(7), 0)
}

fn hop(id: u8) -> Hop {
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], 9000 + u16::from(id)));
    Hop { node: NodeId::new(u64::from(id)), storage: storage(id), address, key: None, peer_token: None }
}

fn storage(id: u8) -> StorageId {
    StorageId::from_bytes([id; 16])
}

/// Returns a dummy token. The writer forwards tokens without inspecting them.
fn token(generation: u64) -> Token {
    Token::from_bytes(&generation.to_le_bytes())
}

fn writer() -> WriteMachine {
    let options = WriterOptions {
        block: block(),
        level: DurabilityLevel::Close,
        max_length: ByteSize::mib(1),
        packet: 2 * CHUNK,
        min_hops: 2,
        slow_hop_after: Duration::from_secs(10),
        slow_before: None,
        early_packet: false,
        keeps_last_hop: false,
    };
    WriteMachine::new(options, (GenStamp::new(1), token(1)), vec![hop(1), hop(2), hop(3)], Buffers::new(2 * CHUNK, 4))
}

fn setup(generation: u64, hops: &[u8], resume: Option<Resume>) -> WriterOutput {
    WriterOutput::Send(Frame::Control(Control::Setup(Setup {
        block: block(),
        generation: GenStamp::new(generation),
        storage: storage(hops[0]),
        downstream: hops[1..].iter().map(|id| hop(*id)).collect(),
        level: DurabilityLevel::Close,
        max_length: ByteSize::mib(1),
        resume,
        token: token(generation),
        upstream_hops: None,
    })))
}

fn packet(sequence: u64, offset: u64, flags: Flags, data: &[u8]) -> Packet {
    let mut checksums = Vec::new();
    append_words(block(), offset / CHUNK as u64, data, &mut checksums);
    let data = Bytes::copy_from_slice(data);
    Packet { sequence, offset: BlockOffset::new(offset), flags, words: checksums.into(), data }
}

fn send(sequence: u64, offset: u64, flags: Flags, data: &[u8]) -> WriterOutput {
    WriterOutput::Send(Frame::Packet(packet(sequence, offset, flags, data)))
}

fn ack(sequence: u64, length: u64) -> WriterInput {
    WriterInput::Frame(Control::Ack(Ack { sequence, length: ByteSize::new(length) }))
}

fn acked(length: u64) -> WriterOutput {
    WriterOutput::Acked { length: ByteSize::new(length) }
}

fn write(bytes: &[u8]) -> WriterInput {
    WriterInput::Write(Bytes::copy_from_slice(bytes))
}

/// Returns a writer whose pipeline is ready.
fn streaming_writer() -> WriteMachine {
    let mut writer = writer();
    assert_eq!(writer.handle(NOW, WriterInput::Start), [WriterOutput::Connect(hop(1))]);
    assert_eq!(writer.handle(NOW, WriterInput::Connected), [setup(1, &[1, 2, 3], None)]);
    assert_eq!(writer.handle(NOW, WriterInput::Frame(Control::Ready)), []);
    writer
}

fn content(length: usize) -> Vec<u8> {
    (0..length).map(|index| (index / 5) as u8).collect()
}

#[test]
fn writes_are_split_into_packets_and_finished() {
    let mut writer = streaming_writer();
    let bytes = content(3 * CHUNK + 10);
    assert_eq!(writer.handle(NOW, write(&bytes[..100])), []);
    assert_eq!(writer.handle(NOW, write(&bytes[100..])), [send(0, 0, Flags::NONE, &bytes[..2 * CHUNK])]);
    assert_eq!(writer.handle(NOW, WriterInput::Finish), [send(1, 8192, Flags::FINISH, &bytes[2 * CHUNK..])]);
    assert_eq!(writer.handle(NOW, ack(0, 8192)), [acked(8192)]);
    let length = ByteSize::new(12298);
    let replicas = vec![storage(1), storage(2), storage(3)];
    assert_eq!(writer.handle(NOW, ack(1, 12298)), [acked(12298), WriterOutput::Finished { length, replicas }]);
    assert_eq!(writer.deadline(), None);
}

#[test]
fn whole_packets_are_not_copied() {
    let mut writer = streaming_writer();
    let bytes = Bytes::from(content(4 * CHUNK));
    let out = writer.handle(NOW, WriterInput::Write(bytes.clone()));
    let [WriterOutput::Send(Frame::Packet(first)), WriterOutput::Send(Frame::Packet(second))] = &out[..] else {
        panic!("expected two packets, got {out:?}");
    };
    assert_eq!(first.data.as_ptr(), bytes.as_ptr());
    assert_eq!(second.data.as_ptr(), bytes[2 * CHUNK..].as_ptr());
    assert_eq!(writer.outstanding(), 4 * CHUNK);
    assert_eq!(writer.handle(NOW, ack(0, 8192)), [acked(8192)]);
    assert_eq!(writer.outstanding(), 2 * CHUNK);
}

#[test]
fn packet_after_flush_restarts_at_partial_chunk() {
    let mut writer = streaming_writer();
    let bytes = content(CHUNK + 50);
    assert_eq!(writer.handle(NOW, write(&bytes[..CHUNK + 10])), []);
    let flush = |ticket, sync| WriterInput::Flush { ticket, sync };
    assert_eq!(writer.handle(NOW, flush(1, false)), [send(0, 0, Flags::FLUSH, &bytes[..CHUNK + 10])]);
    assert_eq!(writer.handle(NOW, flush(2, false)), []);
    let flushed = |ticket, length| WriterOutput::Flushed { ticket, length: ByteSize::new(length) };
    assert_eq!(writer.handle(NOW, ack(0, 4106)), [acked(4106), flushed(1, 4106), flushed(2, 4106)]);
    assert_eq!(writer.handle(NOW, flush(3, false)), [flushed(3, 4106)]);
    assert_eq!(writer.handle(NOW, flush(4, true)), [send(1, 4106, Flags::FLUSH.with(Flags::SYNC), b"")]);
    assert_eq!(writer.handle(NOW, write(&bytes[CHUNK + 10..])), []);
    assert_eq!(writer.handle(NOW, WriterInput::Finish), [send(2, 4096, Flags::FINISH, &bytes[CHUNK..])]);
    assert_eq!(writer.handle(NOW, ack(1, 4106)), [acked(4106), flushed(4, 4106)]);
}

#[test]
fn reducing_packet_size_loses_no_bytes() {
    let mut writer = streaming_writer();
    let bytes = content(4 * CHUNK);
    // A full packet has two chunks, and this is a little less.
    assert_eq!(writer.handle(NOW, write(&bytes[..2 * CHUNK - 9])), []);
    writer.set_packet(CHUNK);
    assert!(writer.is_idle() && writer.outstanding() > CHUNK, "the tail must stay buffered until the next write");
    let out = writer.handle(NOW, write(&bytes[2 * CHUNK - 9..]));
    let packets = out.iter().map(|output| match output {
        WriterOutput::Send(Frame::Packet(packet)) => (packet.offset.get() as usize, packet.data.clone()),
        other => panic!("{other:?}"),
    });
    let mut replica = vec![0; 4 * CHUNK];
    for (offset, data) in packets.collect::<Vec<_>>() {
        replica[offset..offset + data.len()].copy_from_slice(&data);
    }
    assert!(replica == bytes, "every byte is sent");
}

#[test]
fn empty_block_can_be_finished() {
    let mut writer = streaming_writer();
    assert_eq!(writer.handle(NOW, WriterInput::Finish), [send(0, 0, Flags::FINISH, b"")]);
}

/// Checks invariant 3.
#[test]
fn unacknowledged_packets_are_resent_after_hop_loss() {
    let mut writer = streaming_writer();
    let bytes = content(6 * CHUNK);
    writer.handle(NOW, write(&bytes[..2 * CHUNK + 5]));
    writer.handle(NOW, WriterInput::Flush { ticket: 1, sync: false });
    writer.handle(NOW, ack(1, 8197));
    assert_eq!(writer.handle(NOW, write(&bytes[2 * CHUNK + 5..])).len(), 2);
    let failed = Failed::new(storage(2), Code::Io, "gone");
    let lost = WriterOutput::Lost {
        failed: failed.clone(),
        survivors: vec![storage(1), storage(3)],
        acked: ByteSize::new(8197),
    };
    assert_eq!(writer.handle(NOW, WriterInput::Frame(Control::Failed(failed))), [WriterOutput::Disconnect, lost]);
    assert_eq!(writer.deadline(), None);
    assert_eq!(writer.handle(NOW, WriterInput::Finish), []);
    let hops = vec![hop(1), hop(3)];
    let resume = WriterInput::Resume { generation: GenStamp::new(2), token: token(2), hops };
    assert_eq!(writer.handle(NOW, resume), [WriterOutput::Connect(hop(1))]);
    let resume_point = Resume { from_generation: GenStamp::new(1), offset: BlockOffset::new(8197) };
    assert_eq!(writer.handle(NOW, WriterInput::Connected), [setup(2, &[1, 3], Some(resume_point))]);
    assert_eq!(
        writer.handle(NOW, WriterInput::Frame(Control::Ready)),
        [
            send(0, 8192, Flags::NONE, &bytes[2 * CHUNK..4 * CHUNK]),
            send(1, 16384, Flags::NONE, &bytes[4 * CHUNK..]),
            send(2, 24576, Flags::FINISH, b""),
        ]
    );
}

/// Checks invariant 3: the generation of a pipeline that never became ready has no acknowledged bytes.
#[test]
fn resume_refers_to_last_ready_generation() {
    let mut writer = streaming_writer();
    writer.handle(NOW, WriterInput::Disconnected { code: Code::Io, reason: "reset".to_owned() });
    let resume = |generation, hops| WriterInput::Resume {
        generation: GenStamp::new(generation),
        token: token(generation),
        hops,
    };
    writer.handle(NOW, resume(2, vec![hop(2), hop(3)]));
    let out = writer.handle(NOW, WriterInput::Disconnected { code: Code::Io, reason: "refused".to_owned() });
    let failed = Failed::new(storage(2), Code::Io, "refused");
    assert_eq!(
        out,
        [WriterOutput::Disconnect, WriterOutput::Lost { failed, survivors: vec![storage(3)], acked: ByteSize::ZERO }]
    );
    writer.handle(NOW, resume(3, vec![hop(3)]));
    let resume_point = Resume { from_generation: GenStamp::new(1), offset: BlockOffset::new(0) };
    assert_eq!(writer.handle(NOW, WriterInput::Connected), [setup(3, &[3], Some(resume_point))]);
    let out = writer.handle(NOW, WriterInput::Disconnected { code: Code::Io, reason: "reset".to_owned() });
    assert_eq!(
        out,
        [WriterOutput::Disconnect, WriterOutput::Broken { failed: Failed::new(storage(3), Code::Io, "reset") }]
    );
}

#[test]
fn first_hop_times_out_only_when_silent() {
    let mut writer = streaming_writer();
    assert_eq!(writer.deadline(), None);
    writer.handle(NOW, write(&content(2 * CHUNK)));
    assert_eq!(writer.deadline(), Some(NOW + STALLED_AFTER));
    let later = NOW + STALLED_AFTER - Duration::from_millis(1);
    assert_eq!(writer.handle(later, WriterInput::Frame(Control::Alive(Alive::default()))), []);
    assert_eq!(writer.handle(NOW + STALLED_AFTER, WriterInput::Tick), []);
    let out = writer.handle(later + STALLED_AFTER, WriterInput::Tick);
    let failed = Failed::new(storage(1), Code::TimedOut, "no reply for 5s");
    let survivors = vec![storage(2), storage(3)];
    assert_eq!(out, [WriterOutput::Disconnect, WriterOutput::Lost { failed, survivors, acked: ByteSize::ZERO }]);
}

/// The pipeline of three evicts its slow hop. The pipeline of two is at the minimum length and keeps it.
#[test]
fn slow_hop_is_evicted_only_above_minimum_length() {
    let mut writer = streaming_writer();
    let bytes = content(2 * CHUNK);
    writer.handle(NOW, write(&bytes));
    let alive = |store_times: &[u32]| WriterInput::Frame(Control::Alive(Alive { store_times: store_times.to_vec() }));
    let second = |seconds| NOW + Duration::from_secs(seconds);
    for seconds in 0..10 {
        assert_eq!(writer.handle(second(seconds), alive(&[20_000, 10_000, 2_000_000])), []);
    }
    let out = writer.handle(second(10), alive(&[20_000, 10_000, 2_000_000]));
    let reason = "it is slow: 2s per packet, against at most 20ms on the other hops";
    let failed = Failed::new(storage(3), Code::TimedOut, reason);
    let survivors = vec![storage(1), storage(2)];
    assert_eq!(out, [WriterOutput::Disconnect, WriterOutput::Lost { failed, survivors, acked: ByteSize::ZERO }]);
    writer.handle(
        second(10),
        WriterInput::Resume { generation: GenStamp::new(2), token: token(2), hops: vec![hop(1), hop(2)] },
    );
    writer.handle(second(10), WriterInput::Connected);
    assert_eq!(writer.handle(second(10), WriterInput::Frame(Control::Ready)), [send(0, 0, Flags::NONE, &bytes)]);
    for seconds in 11..60 {
        assert_eq!(writer.handle(second(seconds), alive(&[10, 2_000_000])), []);
    }
}

#[test]
fn fenced_writer_fails_permanently() {
    let mut writer = streaming_writer();
    let failed = Failed::new(storage(3), Code::StaleGeneration, "gen_9 is here");
    let out = writer.handle(NOW, WriterInput::Frame(Control::Failed(failed.clone())));
    assert_eq!(out, [WriterOutput::Disconnect, WriterOutput::Broken { failed }]);
    assert_eq!(writer.handle(NOW, WriterInput::Frame(Control::Ready)), []);
}

#[test]
fn invalid_reply_fails_first_hop() {
    for control in [
        Control::Ready,
        Control::Ack(Ack { sequence: 0, length: ByteSize::new(1) }),
        Control::Ack(Ack { sequence: 7, length: ByteSize::new(8192) }),
        Control::Failed(Failed::new(storage(77), Code::Io, "a stranger")),
    ] {
        let mut writer = streaming_writer();
        writer.handle(NOW, write(&content(2 * CHUNK)));
        let out = writer.handle(NOW, WriterInput::Frame(control));
        assert!(
            matches!(&out[..], [WriterOutput::Disconnect, WriterOutput::Lost { failed, .. }] if failed.storage == storage(1))
        );
    }
}

/// Damage in transit does not affect the acknowledged bytes on the hops.
#[test]
fn corrupted_packet_is_resent_to_same_hops() {
    let mut writer = streaming_writer();
    let failure = Failed::new(storage(2), Code::Corrupt, "chunk 1 does not match");
    writer.handle(NOW, write(&content(2 * CHUNK)));
    for generation in 2..2 + u64::from(MAX_CORRUPT_ATTEMPTS) {
        let out = writer.handle(NOW, WriterInput::Frame(Control::Failed(failure.clone())));
        let [WriterOutput::Disconnect, WriterOutput::Lost { survivors, .. }] = &out[..] else { panic!("{out:?}") };
        // The last attempt evicts the hop, because its network card may be the cause.
        let expected_hops = if generation < 1 + u64::from(MAX_CORRUPT_ATTEMPTS) { vec![1, 2, 3] } else { vec![1, 3] };
        assert_eq!(*survivors, expected_hops.iter().copied().map(storage).collect::<Vec<_>>());
        let hops = expected_hops.into_iter().map(hop).collect();
        writer
            .handle(NOW, WriterInput::Resume { generation: GenStamp::new(generation), token: token(generation), hops });
        writer.handle(NOW, WriterInput::Connected);
        writer.handle(NOW, WriterInput::Frame(Control::Ready));
    }
    // An acknowledgement resets the count.
    writer.handle(NOW, ack(0, 2 * CHUNK as u64));
    let out = writer
        .handle(NOW, WriterInput::Disconnected { code: Code::Corrupt, reason: "an answer was damaged".to_owned() });
    assert!(
        matches!(&out[..], [WriterOutput::Disconnect, WriterOutput::Lost { survivors, .. }] if survivors.len() == 2)
    );
}

#[test]
fn early_packet_is_sent_once_on_each_connection() {
    let data = [7; 4 * CHUNK];
    let half = &data[..2 * CHUNK];
    let mut writer = writer();
    writer.options.early_packet = true;
    writer.handle(NOW, WriterInput::Start);
    assert_eq!(writer.handle(NOW, WriterInput::Connected), [setup(1, &[1, 2, 3], None)]);
    assert_eq!(writer.handle(NOW, write(&data)), [send(0, 0, Flags::NONE, half)]);
    assert_eq!(writer.handle(NOW, WriterInput::Reconnect), [WriterOutput::Disconnect, WriterOutput::Connect(hop(1))]);
    assert_eq!(writer.handle(NOW, WriterInput::Connected), [setup(1, &[1, 2, 3], None), send(0, 0, Flags::NONE, half)]);
    assert_eq!(writer.handle(NOW, WriterInput::Frame(Control::Ready)), [send(1, 2 * CHUNK as u64, Flags::NONE, half)]);
}

#[test]
fn last_hop_is_kept_while_busy_but_not_after_a_disk_error() {
    let mut writer = streaming_writer();
    writer.options.keeps_last_hop = true;
    writer.handle(NOW, WriterInput::Frame(Control::Failed(Failed::new(storage(2), Code::Io, "lost"))));
    let mut refuse_setup = |number, code| {
        let generation = GenStamp::new(number);
        writer.handle(NOW, WriterInput::Resume { generation, token: token(number), hops: vec![hop(1)] });
        writer.handle(NOW, WriterInput::Connected);
        writer.handle(NOW, WriterInput::Frame(Control::Failed(Failed::new(storage(1), code, "refused")))).pop()
    };
    let busy = refuse_setup(2, Code::Busy);
    assert!(matches!(&busy, Some(WriterOutput::Lost { survivors, .. }) if *survivors == [storage(1)]), "{busy:?}");
    let failed = refuse_setup(3, Code::Io);
    assert!(matches!(failed, Some(WriterOutput::Broken { .. })), "{failed:?}");
}
