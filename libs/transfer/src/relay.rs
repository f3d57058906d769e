//! One datanode in a pipeline. It stores the packets from upstream, forwards them, and acknowledges them once this hop
//! and all downstream hops have stored them.

use std::collections::VecDeque;
use std::time::Duration;

use types::checksum::{CHUNK, word};
use types::{BlockId, ByteSize, Code, StorageId};

use crate::message::{Ack, MAX_HOPS};
use crate::{ALIVE_EVERY, Alive, Control, Failed, Flags, Packet, STALLED_AFTER, Setup};

/// The time after which a packet that the local disk has not stored fails the write.
const DISK_STALLED_AFTER: Duration = Duration::from_secs(60);

/// The length of a replica in bytes, and the checksum of its last chunk if that is partial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Extent {
    pub length: u64,
    pub partial: Option<u32>,
}

/// An event for a [`RelayMachine`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RelayInput {
    /// A packet from upstream, not yet verified.
    Packet(Packet),
    /// The local disk has stored the packet and honored its flags.
    Stored {
        sequence: u64,
    },
    /// The local disk has failed to store a packet.
    StoreFailed {
        code: Code,
        reason: String,
    },
    /// A message from the downstream hop.
    Downstream(Control),
    /// The upstream hop has sent an invalid frame. [`Code::Corrupt`] means that it was damaged in transit.
    UpstreamLost {
        code: Code,
        reason: String,
    },
    /// The downstream connection has failed or delivered an invalid frame.
    DownstreamLost {
        code: Code,
        reason: String,
    },
    Tick,
}

/// An action that the caller of a [`RelayMachine`] must perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RelayOutput {
    /// Store this packet after all earlier ones, and report [`RelayInput::Stored`] or [`RelayInput::StoreFailed`].
    Store(Packet),
    /// Send this packet downstream.
    Forward(Packet),
    /// This hop and all downstream hops have this extent, so new readers may see it.
    Acked(Extent),
    /// Send this message upstream.
    Reply(Control),
    /// The block is complete and acknowledged; both connections may serve the next operation.
    Finished,
    /// The write has failed, and the failure was reported upstream. Close both connections.
    Stopped,
}

#[derive(Debug)]
struct RelayedPacket {
    sequence: u64,
    extent: Extent,
    is_last: bool,
    is_stored: bool,
    received_at: Duration,
}

/// The state machine of one hop, from the moment that its pipeline is ready.
#[derive(Debug)]
pub struct RelayMachine {
    block: BlockId,
    storage: StorageId,
    next_hop: Option<StorageId>,
    max_length: u64,
    /// The extent of the replica once all received packets are stored.
    received_extent: Extent,
    next_sequence: u64,
    is_finishing: bool,
    has_ended: bool,
    /// The received packets that are not acknowledged upstream yet, oldest first.
    pending: VecDeque<RelayedPacket>,
    /// The first sequence number that the downstream hop has not acknowledged.
    downstream_next: u64,
    /// The time of the last downstream message, or at which a reply became outstanding.
    last_downstream_contact: Duration,
    /// The time of the last progress report, or at which the upstream hop began to wait.
    last_report: Duration,
    /// The longest local store time since the last report.
    max_store_time: Duration,
    /// The longest store times that the downstream hops have reported since then, in microseconds.
    downstream_store_times: Vec<u32>,
    /// The number of downstream hops.
    downstream: usize,
    /// The latency of the latest downstream acknowledgement, which bounds the latency of every downstream disk for
    /// those packets.
    downstream_latency: Duration,
}

impl RelayMachine {
    /// Creates the state machine for `setup`, on a replica that already has the extent `start`.
    pub fn new(setup: &Setup, start: Extent) -> Self {
        Self {
            block: setup.block,
            storage: setup.storage,
            next_hop: setup.downstream.first().map(|hop| hop.storage),
            max_length: setup.max_length.get(),
            received_extent: start,
            next_sequence: 0,
            is_finishing: false,
            has_ended: false,
            pending: VecDeque::new(),
            downstream_next: 0,
            last_downstream_contact: Duration::ZERO,
            last_report: Duration::ZERO,
            max_store_time: Duration::ZERO,
            downstream_store_times: Vec::new(),
            downstream: setup.downstream.len(),
            downstream_latency: Duration::ZERO,
        }
    }

    /// Returns the number of unacknowledged packets. The caller limits it to bound its memory.
    pub fn outstanding(&self) -> usize {
        self.pending.len()
    }

    /// Returns the time at which [`RelayInput::Tick`] is due, or `None` if no packet is pending.
    pub fn deadline(&self) -> Option<Duration> {
        (!self.has_ended && !self.pending.is_empty()).then(|| {
            let report_deadline = self.last_report + ALIVE_EVERY;
            if self.awaits_downstream() {
                report_deadline.min(self.last_downstream_contact + STALLED_AFTER)
            } else {
                report_deadline
            }
        })
    }

    /// Returns the time since which the downstream hop has been silent, or `None` if no reply is outstanding.
    pub fn downstream_silent_since(&self) -> Option<Duration> {
        (!self.has_ended && self.awaits_downstream()).then_some(self.last_downstream_contact)
    }

    pub fn handle(&mut self, now: Duration, input: RelayInput) -> Vec<RelayOutput> {
        if self.has_ended {
            return Vec::new();
        }
        let mut out = Vec::new();
        match input {
            RelayInput::Packet(packet) => self.handle_packet(now, packet, &mut out),
            RelayInput::Stored { sequence } => {
                let packet = self.pending.iter_mut().find(|pending| pending.sequence == sequence);
                let packet = packet.expect("a stored packet is pending");
                packet.is_stored = true;
                self.max_store_time = self.max_store_time.max(now.saturating_sub(packet.received_at));
                self.acknowledge(&mut out);
            }
            RelayInput::StoreFailed { code, reason } => self.fail(self.storage, code, &reason, &mut out),
            RelayInput::Downstream(control) => self.handle_downstream(now, control, &mut out),
            RelayInput::UpstreamLost { code, reason } => self.fail(self.storage, code, &reason, &mut out),
            RelayInput::DownstreamLost { code, reason } => self.fail_downstream(code, &reason, &mut out),
            RelayInput::Tick => self.tick(now, &mut out),
        }
        out
    }

    fn awaits_downstream(&self) -> bool {
        self.next_hop.is_some() && self.downstream_next < self.next_sequence
    }

    fn handle_packet(&mut self, now: Duration, packet: Packet, out: &mut Vec<RelayOutput>) {
        let extent = match self.validate_packet(&packet) {
            Ok(extent) => extent,
            Err((code, reason)) => return self.fail(self.storage, code, &reason, out),
        };
        if self.pending.is_empty() && self.last_report + ALIVE_EVERY <= now {
            self.last_report = now;
        }
        if !self.awaits_downstream() {
            self.last_downstream_contact = now;
        }
        self.received_extent = extent;
        self.next_sequence += 1;
        self.is_finishing = packet.flags.has(Flags::FINISH);
        self.pending.push_back(RelayedPacket {
            sequence: packet.sequence,
            extent,
            is_last: self.is_finishing,
            is_stored: false,
            received_at: now,
        });
        if self.next_hop.is_some() {
            out.push(RelayOutput::Forward(packet.clone()));
        }
        out.push(RelayOutput::Store(packet));
    }

    /// Checks that a packet is the next one, is intact, and changes no received bytes. Returns the new extent.
    fn validate_packet(&self, packet: &Packet) -> Result<Extent, (Code, String)> {
        let invalid_packet = |reason: String| Err((Code::InvalidArgument, reason));
        if self.is_finishing {
            return invalid_packet("a packet after the end of the block".to_owned());
        }
        if packet.sequence != self.next_sequence {
            return invalid_packet(format!("received packet {}, expected {}", packet.sequence, self.next_sequence));
        }
        let Extent { length, partial } = self.received_extent;
        let offset = packet.offset.get();
        if packet.data.is_empty() {
            return if offset == length {
                Ok(self.received_extent)
            } else {
                invalid_packet(format!("an empty packet at {offset}"))
            };
        }
        let partial_length = (length % CHUNK as u64) as usize;
        if offset != length - partial_length as u64 || packet.data.len() < partial_length {
            return invalid_packet(format!(
                "a packet of {} bytes at {offset} does not continue the {length} bytes received",
                packet.data.len()
            ));
        }
        if packet.end() > self.max_length {
            return Err((Code::TooLarge, format!("the block ends at {}, not at {}", self.max_length, packet.end())));
        }
        packet.verify(self.block).map_err(|mismatch| (Code::Corrupt, mismatch.to_string()))?;
        if partial
            .is_some_and(|expected| expected != word(self.block, offset / CHUNK as u64, &packet.data[..partial_length]))
        {
            return invalid_packet(format!("the packet changes bytes below {length}"));
        }
        let partial = (!packet.data.len().is_multiple_of(CHUNK)).then(|| {
            let last = packet.words.last_chunk().expect("a packet with data has checksums");
            u32::from_le_bytes(*last)
        });
        Ok(Extent { length: packet.end(), partial })
    }

    fn handle_downstream(&mut self, now: Duration, control: Control, out: &mut Vec<RelayOutput>) {
        match control {
            Control::Alive(alive) => {
                self.last_downstream_contact = now;
                self.merge_report(&alive);
            }
            Control::Ack(ack) => {
                if !(self.downstream_next..self.next_sequence).contains(&ack.sequence) {
                    return self.fail_downstream(Code::Incompatible, &format!("{ack:?} matches no packet"), out);
                }
                self.last_downstream_contact = now;
                if let Some(acked_packet) = self.pending.iter().find(|pending| pending.sequence == ack.sequence) {
                    self.downstream_latency = now.saturating_sub(acked_packet.received_at);
                }
                self.downstream_next = ack.sequence + 1;
                self.acknowledge(out);
            }
            Control::Failed(failure) => {
                self.has_ended = true;
                out.extend([RelayOutput::Reply(Control::Failed(failure)), RelayOutput::Stopped]);
            }
            Control::Hello(_)
            | Control::HelloAck(_)
            | Control::Setup(_)
            | Control::Ready
            | Control::Read(_)
            | Control::ReadReply(_)
            | Control::OpenLocal(_)
            | Control::OpenedLocal(_) => self.fail_downstream(Code::Incompatible, "unsolicited reply", out),
        }
    }

    /// Acknowledges the packets that are stored here and downstream (invariant 2).
    fn acknowledge(&mut self, out: &mut Vec<RelayOutput>) {
        let downstream_next = if self.next_hop.is_some() { self.downstream_next } else { self.next_sequence };
        let mut last = None;
        while let Some(packet) = self.pending.pop_front_if(|first| first.is_stored && first.sequence < downstream_next)
        {
            last = Some(packet);
        }
        let Some(last) = last else { return };
        out.push(RelayOutput::Acked(last.extent));
        let ack = Ack { sequence: last.sequence, length: ByteSize::new(last.extent.length) };
        out.push(RelayOutput::Reply(Control::Ack(ack)));
        if last.is_last {
            self.has_ended = true;
            out.push(RelayOutput::Finished);
        }
    }

    fn tick(&mut self, now: Duration, out: &mut Vec<RelayOutput>) {
        if self.awaits_downstream() && self.last_downstream_contact + STALLED_AFTER <= now {
            return self.fail_downstream(Code::TimedOut, &format!("no reply for {STALLED_AFTER:?}"), out);
        }
        let oldest_unstored = self.pending.iter().find(|pending| !pending.is_stored);
        if oldest_unstored.is_some_and(|pending| pending.received_at + DISK_STALLED_AFTER <= now) {
            let reason = format!("the disk took longer than {DISK_STALLED_AFTER:?}");
            return self.fail(self.storage, Code::TimedOut, &reason, out);
        }
        if !self.pending.is_empty() && self.last_report + ALIVE_EVERY <= now {
            self.last_report = now;
            out.push(RelayOutput::Reply(Control::Alive(self.take_report(now))));
        }
    }

    /// Merges a downstream report, keeping the maximum per hop. Several may arrive between two reports of this hop.
    fn merge_report(&mut self, alive: &Alive) {
        for (index, time) in alive.store_times.iter().take(MAX_HOPS - 1).enumerate() {
            match self.downstream_store_times.get_mut(index) {
                Some(max_store_time) => *max_store_time = (*max_store_time).max(*time),
                None => self.downstream_store_times.push(*time),
            }
        }
    }

    fn take_report(&mut self, now: Duration) -> Alive {
        let in_progress = self.pending.iter().find(|pending| !pending.is_stored);
        let in_progress = in_progress.map_or(Duration::ZERO, |pending| now.saturating_sub(pending.received_at));
        let local_time = std::mem::take(&mut self.max_store_time).max(in_progress);
        let micros = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        // Hops that have stored everything send no reports. Use their latency, so that a slow hop can be compared with
        // them.
        if self.downstream_store_times.is_empty() && !self.awaits_downstream() {
            self.downstream_store_times = vec![micros(self.downstream_latency); self.downstream.min(MAX_HOPS - 1)];
        }
        let mut store_times = vec![micros(local_time)];
        store_times.append(&mut self.downstream_store_times);
        Alive { store_times }
    }

    fn fail_downstream(&mut self, code: Code, reason: &str, out: &mut Vec<RelayOutput>) {
        let storage = self.next_hop.expect("a downstream failure implies a downstream hop");
        self.fail(storage, code, reason, out);
    }

    fn fail(&mut self, storage: StorageId, code: Code, reason: &str, out: &mut Vec<RelayOutput>) {
        self.has_ended = true;
        out.push(RelayOutput::Reply(Control::Failed(Failed::new(storage, code, reason))));
        out.push(RelayOutput::Stopped);
    }
}

#[cfg(test)]
mod tests;
