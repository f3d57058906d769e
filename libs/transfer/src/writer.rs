//! The client end of a pipeline. It splits the written bytes into packets, keeps them until every hop has acknowledged
//! them, and resends them when a failed pipeline is replaced.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use types::checksum::{CHUNK, append_words};
use types::token::Token;
use types::{BlockId, BlockOffset, ByteSize, Code, GenStamp, StorageId};

use crate::frame::MAX_DATA;
use crate::message::{Ack, Alive};
use crate::slow_hop::{SlowHop, SlowHopDetector, slow_hop_failure};
use crate::{
    Buffer, Buffers, Control, DurabilityLevel, Failed, Flags, Frame, Hop, Packet, Resume, STALLED_AFTER, Setup,
};

/// The parameters of a block write, which are independent of its pipeline.
#[derive(Debug, Clone)]
pub struct WriterOptions {
    pub block: BlockId,
    pub level: DurabilityLevel,
    /// The maximum length of the block.
    pub max_length: ByteSize,
    /// The number of data bytes in a full packet: whole chunks, at most [`MAX_DATA`].
    pub packet: usize,
    /// The pipeline length at or below which slow hops are not evicted.
    pub min_hops: usize,
    /// The time after which a hop that is ten times as slow as the others is evicted.
    pub slow_hop_after: Duration,
    /// The result of [`WriteMachine::slow_hop`] for an earlier block of the same file.
    pub slow_before: Option<SlowHop>,
    /// Whether the first packet follows the setup without waiting for [`Control::Ready`], which saves a round trip.
    pub early_packet: bool,
    /// Whether the last hop of a pipeline that was ready survives the loss of its connection, or a refusal as busy. The
    /// caller limits the attempts.
    pub keeps_last_hop: bool,
}

impl WriterOptions {
    /// Returns the defaults: packets of 1 MiB, and eviction of a slow hop as long as another one remains.
    pub fn new(block: BlockId, level: DurabilityLevel, max_length: ByteSize) -> Self {
        let packet = MAX_DATA;
        let slow_hop_after = Duration::from_secs(10);
        Self {
            block,
            level,
            max_length,
            packet,
            min_hops: 1,
            slow_hop_after,
            slow_before: None,
            early_packet: false,
            keeps_last_hop: false,
        }
    }
}

/// An event for a [`WriteMachine`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriterInput {
    /// The first input.
    Start,
    /// The connection that [`WriterOutput::Connect`] requested is established, and hellos are exchanged.
    Connected,
    /// A control frame from the first hop.
    Frame(Control),
    /// The connection has failed or delivered an invalid frame. [`Code::Corrupt`] means damage in transit.
    Disconnected { code: Code, reason: String },
    /// A reused connection has closed without a reply to the setup. It is replaced, and no hop is lost.
    Reconnect,
    /// Bytes to append. The caller limits [`WriteMachine::outstanding`].
    Write(Bytes),
    /// Flushes the bytes written so far; answered by [`WriterOutput::Flushed`] with the same ticket.
    Flush { ticket: u64, sync: bool },
    /// No more bytes follow; answered by [`WriterOutput::Finished`].
    Finish,
    /// Continues after [`WriterOutput::Lost`] with these hops, under a new generation and its token.
    Resume { generation: GenStamp, token: Token, hops: Vec<Hop> },
    /// The time of [`WriteMachine::deadline`] has passed.
    Tick,
}

/// An action or a notification for the caller of a [`WriteMachine`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriterOutput {
    /// Connect to this hop and exchange hellos.
    Connect(Hop),
    /// Close the connection, and discard any further frames from it.
    Disconnect,
    Send(Frame),
    /// Every hop has stored the first `length` bytes.
    Acked {
        length: ByteSize,
    },
    /// All bytes written before the flush are acknowledged with the requested durability.
    Flushed {
        ticket: u64,
        length: ByteSize,
    },
    /// The block is complete on these storages; the connection may serve the next operation.
    Finished {
        length: ByteSize,
        replicas: Vec<StorageId>,
    },
    /// The pipeline has failed, and the writer waits for [`WriterInput::Resume`]. Every survivor has at least `acked` bytes.
    /// All hops survive if data was damaged in transit or the last hop is kept.
    Lost {
        failed: Failed,
        survivors: Vec<StorageId>,
        acked: ByteSize,
    },
    /// The write has failed permanently, because no hop is left or another writer has taken over.
    Broken {
        failed: Failed,
    },
}

/// The number of consecutive attempts with damage in transit after which the receiving hop is evicted.
const MAX_CORRUPT_ATTEMPTS: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PipelinePhase {
    New,
    Connecting,
    SettingUp,
    Streaming,
    Lost,
    Finished,
    Broken,
}

#[derive(Debug)]
struct UnackedPacket {
    packet: Packet,
    tickets: Vec<u64>,
}

impl UnackedPacket {
    fn send(&self) -> WriterOutput {
        WriterOutput::Send(Frame::Packet(self.packet.clone()))
    }
}

/// The state machine of one block write. The caller passes it inputs, performs its outputs, and ticks it at
/// [`WriteMachine::deadline`].
#[derive(Debug)]
pub struct WriteMachine {
    options: WriterOptions,
    generation: GenStamp,
    token: Token,
    hops: Vec<Hop>,
    /// The generation of the last pipeline that became ready.
    ready_generation: GenStamp,
    /// Whether the next setup resumes existing replicas.
    is_resumed: bool,
    phase: PipelinePhase,
    /// The unacknowledged packets, oldest first.
    unacked: VecDeque<UnackedPacket>,
    next_sequence: u64,
    acked: u64,
    buffers: Buffers,
    /// The bytes for the next packet, from the chunk boundary `tail_start` on. The first `tail_sent` of them were
    /// already sent by a flush that ended within a chunk.
    tail: Buffer,
    tail_start: u64,
    tail_sent: usize,
    is_finishing: bool,
    /// The time of the last message from the first hop, or at which a reply became outstanding.
    last_contact: Duration,
    slow_hops: SlowHopDetector,
    /// The number of attempts with damage in transit since the last acknowledgement.
    corrupt_attempts: u32,
}

impl WriteMachine {
    /// Creates the writer of a new block. The token must be for `generation`, and `buffers` must hold a full packet.
    pub fn new(
        options: WriterOptions,
        (generation, token): (GenStamp, Token),
        hops: Vec<Hop>,
        buffers: Buffers,
    ) -> Self {
        let slow_hops = SlowHopDetector::new(options.slow_hop_after, options.slow_before);
        assert!(!hops.is_empty(), "a pipeline has at least one hop");
        let packet = options.packet;
        assert!(
            packet.is_multiple_of(CHUNK) && (CHUNK..=MAX_DATA).contains(&packet),
            "the packet size must be whole chunks, at most MAX_DATA"
        );
        Self {
            options,
            generation,
            token,
            hops,
            ready_generation: generation,
            is_resumed: false,
            phase: PipelinePhase::New,
            unacked: VecDeque::new(),
            next_sequence: 0,
            acked: 0,
            tail: buffers.take_for(packet),
            buffers,
            tail_start: 0,
            tail_sent: 0,
            is_finishing: false,
            last_contact: Duration::ZERO,
            slow_hops,
            corrupt_attempts: 0,
        }
    }

    /// Sets the data size of future packets in bytes: whole chunks, at most [`MAX_DATA`].
    pub fn set_packet(&mut self, packet: usize) {
        assert!(
            packet.is_multiple_of(CHUNK) && (CHUNK..=MAX_DATA).contains(&packet),
            "the packet size must be whole chunks, at most MAX_DATA"
        );
        self.options.packet = packet;
    }

    /// Returns the hop that is slow, but not yet for long enough to be evicted.
    pub fn slow_hop(&self) -> Option<SlowHop> {
        self.slow_hops.slow_hop()
    }

    /// Returns whether no packet is unacknowledged. Buffered bytes then wait for a write, a flush or the end of the
    /// block.
    pub fn is_idle(&self) -> bool {
        self.unacked.is_empty()
    }

    /// Returns the number of buffered and unacknowledged bytes. The caller limits it to bound its memory.
    pub fn outstanding(&self) -> usize {
        let unacked_bytes: usize = self.unacked.iter().map(|pending| pending.packet.data.len()).sum();
        unacked_bytes + self.tail.len()
    }

    /// Returns the number of bytes written, whether acknowledged or not.
    pub fn length(&self) -> ByteSize {
        ByteSize::new(self.tail_start + self.tail.len() as u64)
    }

    /// Returns the number of bytes that every hop has acknowledged.
    pub fn acked(&self) -> ByteSize {
        ByteSize::new(self.acked)
    }

    pub fn generation(&self) -> GenStamp {
        self.generation
    }

    /// Returns the storages of the current pipeline.
    pub fn replicas(&self) -> Vec<StorageId> {
        self.hops.iter().map(|hop| hop.storage).collect()
    }

    /// Returns the time at which [`WriterInput::Tick`] is due, or `None` if no reply is outstanding.
    pub fn deadline(&self) -> Option<Duration> {
        self.silent_since().map(|last_contact| last_contact + STALLED_AFTER)
    }

    /// Returns the time since which the first hop has been silent, or `None` if no reply is outstanding.
    pub fn silent_since(&self) -> Option<Duration> {
        self.awaits_reply().then_some(self.last_contact)
    }

    pub fn handle(&mut self, now: Duration, input: WriterInput) -> Vec<WriterOutput> {
        if matches!(self.phase, PipelinePhase::Finished | PipelinePhase::Broken) {
            return Vec::new();
        }
        let was_waiting = self.awaits_reply();
        let mut out = Vec::new();
        match input {
            WriterInput::Start => self.connect(&mut out),
            WriterInput::Connected => self.handle_connected(now, &mut out),
            WriterInput::Frame(control) => self.handle_frame(now, control, &mut out),
            WriterInput::Disconnected { code, reason } => self.fail_first_hop(code, reason, &mut out),
            WriterInput::Reconnect => self.reconnect(&mut out),
            WriterInput::Write(bytes) => self.write(bytes, &mut out),
            WriterInput::Flush { ticket, sync } => self.flush(ticket, sync, &mut out),
            WriterInput::Finish => self.finish(&mut out),
            WriterInput::Resume { generation, token, hops } => self.resume(generation, token, hops, &mut out),
            WriterInput::Tick => {
                if self.deadline().is_some_and(|deadline| deadline <= now) {
                    self.fail_first_hop(Code::TimedOut, format!("no reply for {STALLED_AFTER:?}"), &mut out);
                }
            }
        }
        if !was_waiting {
            self.last_contact = now;
        }
        out
    }

    /// Returns whether a reply from the first hop is outstanding.
    fn awaits_reply(&self) -> bool {
        match self.phase {
            PipelinePhase::Connecting | PipelinePhase::SettingUp => true,
            PipelinePhase::Streaming => !self.unacked.is_empty(),
            PipelinePhase::New | PipelinePhase::Lost | PipelinePhase::Finished | PipelinePhase::Broken => false,
        }
    }

    fn connect(&mut self, out: &mut Vec<WriterOutput>) {
        self.phase = PipelinePhase::Connecting;
        out.push(WriterOutput::Connect(self.hops[0].clone()));
    }

    fn reconnect(&mut self, out: &mut Vec<WriterOutput>) {
        if self.phase == PipelinePhase::SettingUp {
            out.push(WriterOutput::Disconnect);
            self.connect(out);
        }
    }

    /// Returns how many of the unacknowledged packets are sent while the pipeline is set up.
    fn early_packets(&self) -> usize {
        self.options.early_packet.into()
    }

    fn handle_connected(&mut self, now: Duration, out: &mut Vec<WriterOutput>) {
        if self.phase != PipelinePhase::Connecting {
            return;
        }
        self.last_contact = now;
        self.phase = PipelinePhase::SettingUp;
        let resume = self
            .is_resumed
            .then_some(Resume { from_generation: self.ready_generation, offset: BlockOffset::new(self.acked) });
        out.push(WriterOutput::Send(Frame::Control(Control::Setup(Setup {
            block: self.options.block,
            generation: self.generation,
            storage: self.hops[0].storage,
            downstream: self.hops[1..].to_vec(),
            level: self.options.level,
            max_length: self.options.max_length,
            resume,
            token: self.token.clone(),
            upstream_hops: None,
        }))));
        out.extend(self.unacked.iter().take(self.early_packets()).map(UnackedPacket::send));
    }

    fn handle_frame(&mut self, now: Duration, control: Control, out: &mut Vec<WriterOutput>) {
        if self.phase == PipelinePhase::Lost {
            return;
        }
        self.last_contact = now;
        match control {
            Control::Alive(alive) => self.handle_alive(now, &alive, out),
            Control::Ready if self.phase == PipelinePhase::SettingUp => {
                self.phase = PipelinePhase::Streaming;
                self.ready_generation = self.generation;
                out.extend(self.unacked.iter().skip(self.early_packets()).map(UnackedPacket::send));
            }
            Control::Ack(ack) if self.phase == PipelinePhase::Streaming => self.handle_ack(ack, out),
            // A restarted datanode refuses all tokens until it has their keys.
            Control::Failed(failed) if failed.code == Code::Busy && self.hops.len() == 1 => {
                self.fail_first_hop(failed.code, failed.message, out);
            }
            Control::Failed(failed) => self.fail_pipeline(failed, out),
            Control::Ready
            | Control::Ack(_)
            | Control::Hello(_)
            | Control::HelloAck(_)
            | Control::Setup(_)
            | Control::Read(_)
            | Control::ReadReply(_)
            | Control::OpenLocal(_)
            | Control::OpenedLocal(_) => self.fail_first_hop(Code::Incompatible, "unsolicited reply".to_owned(), out),
        }
    }

    /// Evicts a hop whose disk is persistently much slower than the others, because it delays the whole pipeline.
    fn handle_alive(&mut self, now: Duration, alive: &Alive, out: &mut Vec<WriterOutput>) {
        if !matches!(self.phase, PipelinePhase::SettingUp | PipelinePhase::Streaming)
            || self.hops.len() <= self.options.min_hops
        {
            return;
        }
        let times: Vec<_> = alive.store_times.iter().map(|time| Duration::from_micros((*time).into())).collect();
        let outlier = self.slow_hops.report(now, self.hops.iter().map(|hop| hop.storage), &times);
        if let Some(outlier) = outlier {
            self.fail_pipeline(slow_hop_failure(outlier), out);
        }
    }

    fn handle_ack(&mut self, ack: Ack, out: &mut Vec<WriterOutput>) {
        let position = self.unacked.iter().position(|pending| pending.packet.sequence == ack.sequence);
        let Some(index) = position.filter(|index| self.unacked[*index].packet.end() == ack.length.get()) else {
            return self.fail_first_hop(Code::Incompatible, format!("{ack:?} matches no packet"), out);
        };
        self.acked = ack.length.get();
        self.corrupt_attempts = 0;
        out.push(WriterOutput::Acked { length: ack.length });
        let mut is_finished = false;
        for pending in self.unacked.drain(..=index) {
            is_finished |= pending.packet.flags.has(Flags::FINISH);
            let length = ByteSize::new(pending.packet.end());
            out.extend(pending.tickets.into_iter().map(|ticket| WriterOutput::Flushed { ticket, length }));
        }
        if is_finished {
            self.phase = PipelinePhase::Finished;
            out.push(WriterOutput::Finished { length: ack.length, replicas: self.replicas() });
        }
    }

    fn write(&mut self, mut bytes: Bytes, out: &mut Vec<WriterOutput>) {
        assert!(!self.is_finishing, "write after finish");
        let remaining = self.options.max_length.get() - self.length().get();
        assert!(
            bytes.len() as u64 <= remaining,
            "{} has space for {remaining} more bytes, got {}",
            self.options.block,
            bytes.len()
        );
        while !bytes.is_empty() {
            if self.tail.is_empty() && bytes.len() >= self.options.packet {
                let data = bytes.split_to(self.options.packet);
                self.emit_packet(data, Flags::NONE, None, out);
                continue;
            }
            // The packet size may have been reduced below the length of the tail.
            let prefix = bytes.split_to(bytes.len().min(self.options.packet.saturating_sub(self.tail.len())));
            self.tail.bytes_mut().extend_from_slice(&prefix);
            if self.tail.len() >= self.options.packet {
                self.emit_tail(Flags::NONE, None, out);
            }
        }
    }

    fn flush(&mut self, ticket: u64, sync: bool, out: &mut Vec<WriterOutput>) {
        assert!(!self.is_finishing, "flush after finish");
        let sync = sync || self.options.level == DurabilityLevel::Always;
        let flags = if sync { Flags::FLUSH.with(Flags::SYNC) } else { Flags::FLUSH };
        if self.tail.len() > self.tail_sent || sync {
            self.emit_tail(flags, Some(ticket), out);
        } else if let Some(last) = self.unacked.back_mut() {
            last.tickets.push(ticket);
        } else {
            out.push(WriterOutput::Flushed { ticket, length: self.length() });
        }
    }

    fn finish(&mut self, out: &mut Vec<WriterOutput>) {
        assert!(!self.is_finishing, "the block is already finishing");
        self.is_finishing = true;
        self.emit_tail(Flags::FINISH, None, out);
    }

    /// Emits the tail as a packet, or an empty packet with the flags if the tail has no new bytes.
    fn emit_tail(&mut self, flags: Flags, ticket: Option<u64>, out: &mut Vec<WriterOutput>) {
        if self.tail.len() == self.tail_sent {
            let offset = BlockOffset::new(self.length().get());
            return self.push(offset, Bytes::new(), flags, ticket, out);
        }
        let data = std::mem::replace(&mut self.tail, self.buffers.take_for(self.options.packet)).freeze();
        self.emit_packet(data, flags, ticket, out);
    }

    /// Emits `data`, which starts at `tail_start`, as a packet. A partial last chunk also stays in the tail, because
    /// the next packet must start at its boundary.
    fn emit_packet(&mut self, data: Bytes, flags: Flags, ticket: Option<u64>, out: &mut Vec<WriterOutput>) {
        let offset = BlockOffset::new(self.tail_start);
        self.tail_sent = data.len() % CHUNK;
        self.tail_start += (data.len() - self.tail_sent) as u64;
        self.tail.bytes_mut().extend_from_slice(&data[data.len() - self.tail_sent..]);
        self.push(offset, data, flags, ticket, out);
    }

    fn push(
        &mut self,
        offset: BlockOffset,
        data: Bytes,
        flags: Flags,
        ticket: Option<u64>,
        out: &mut Vec<WriterOutput>,
    ) {
        let mut checksums = Vec::with_capacity(4 * data.len().div_ceil(CHUNK));
        append_words(self.options.block, offset.get() / CHUNK as u64, &data, &mut checksums);
        let packet = Packet { sequence: self.next_sequence, offset, flags, words: checksums.into(), data };
        self.next_sequence += 1;
        let is_early = self.phase == PipelinePhase::SettingUp && self.unacked.len() < self.early_packets();
        if self.phase == PipelinePhase::Streaming || is_early {
            out.push(WriterOutput::Send(Frame::Packet(packet.clone())));
        }
        self.unacked.push_back(UnackedPacket { packet, tickets: ticket.into_iter().collect() });
    }

    fn resume(&mut self, generation: GenStamp, token: Token, hops: Vec<Hop>, out: &mut Vec<WriterOutput>) {
        assert!(
            self.phase == PipelinePhase::Lost && !hops.is_empty(),
            "resume requires a lost pipeline and at least one hop"
        );
        assert!(generation > self.generation, "resume requires a newer generation");
        self.generation = generation;
        self.token = token;
        self.hops = hops;
        self.slow_hops = SlowHopDetector::new(self.options.slow_hop_after, None);
        self.is_resumed = true;
        self.next_sequence = 0;
        for pending in &mut self.unacked {
            pending.packet.sequence = self.next_sequence;
            self.next_sequence += 1;
        }
        self.connect(out);
    }

    fn fail_first_hop(&mut self, code: Code, reason: String, out: &mut Vec<WriterOutput>) {
        let failed = Failed::new(self.hops[0].storage, code, reason);
        let was_ready = self.is_resumed || self.phase == PipelinePhase::Streaming;
        let may_recover = self.hops.len() == 1 && matches!(code, Code::Io | Code::TimedOut | Code::Busy);
        if self.options.keeps_last_hop && may_recover && was_ready && self.phase != PipelinePhase::Lost {
            self.phase = PipelinePhase::Lost;
            out.extend([
                WriterOutput::Disconnect,
                WriterOutput::Lost { failed, survivors: self.replicas(), acked: self.acked() },
            ]);
        } else {
            self.fail_pipeline(failed, out);
        }
    }

    fn fail_pipeline(&mut self, mut failed: Failed, out: &mut Vec<WriterOutput>) {
        if matches!(self.phase, PipelinePhase::New | PipelinePhase::Lost) {
            return;
        }
        out.push(WriterOutput::Disconnect);
        if !self.hops.iter().any(|hop| hop.storage == failed.storage) {
            // The failure blames a storage outside the pipeline, so its sender is at fault.
            failed.storage = self.hops[0].storage;
        }
        let mut survivors = self.replicas();
        self.corrupt_attempts += u32::from(failed.code == Code::Corrupt);
        if failed.code != Code::Corrupt || self.corrupt_attempts == MAX_CORRUPT_ATTEMPTS {
            survivors.retain(|storage| *storage != failed.storage);
            self.corrupt_attempts = 0;
        }
        let is_fenced = failed.code.kind() == types::ErrorKind::Fenced;
        if survivors.is_empty() || is_fenced {
            self.phase = PipelinePhase::Broken;
            out.push(WriterOutput::Broken { failed });
        } else {
            self.phase = PipelinePhase::Lost;
            out.push(WriterOutput::Lost { failed, survivors, acked: self.acked() });
        }
    }
}

#[cfg(test)]
mod tests;
