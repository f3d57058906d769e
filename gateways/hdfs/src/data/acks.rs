//! Tracks the packets that wait for their acknowledgements, and decides when to flush them.
//!
//! `hflush` has no flag: the client waits for its acknowledgements. So each one follows a flush, which many packets can
//! share, and a short packet or a pause indicates that the client is waiting.

use std::collections::VecDeque;
use std::time::Duration;

use super::tail::FlushCompletion;
use crate::protocol::exception::Result;
use crate::protocol::messages::PacketHeader;

/// Half of the packets that Hadoop's client sends without an acknowledgement.
const MAX_UNFLUSHED: usize = 40;
/// The number of flushes in progress at which no further packet is received.
const MAX_FLUSHES: usize = 16;
/// The size below which a packet indicates that the client has flushed.
const SHORT_PACKET: i32 = 32 << 10;
/// The size of a full packet of Hadoop's client with its default settings.
const FULL_PACKET: i32 = 63 << 10;
/// The time to wait for another packet before a flush.
const BATCH_DELAY: Duration = Duration::from_millis(2);
/// The same time after a full packet of a first block, where an early flush would cost four commits.
const FIRST_BLOCK_DELAY: Duration = Duration::from_millis(20);

/// The packets that wait for their acknowledgements, oldest first.
#[derive(Default)]
pub(super) struct PendingAcks {
    /// The flushes in progress, each with the sequence numbers of the packets that it covers.
    flushes: VecDeque<(FlushCompletion, Vec<i64>)>,
    unflushed: Vec<PacketHeader>,
}

impl PendingAcks {
    pub(super) fn push(&mut self, header: PacketHeader) {
        self.unflushed.push(header);
    }

    /// Returns the sequence number of the oldest packet.
    pub(super) fn oldest(&self) -> Option<i64> {
        let flushing = self.flushes.iter().flat_map(|(_, sequences)| sequences).copied();
        flushing.chain(self.unflushed.iter().map(|header| header.sequence)).next()
    }

    /// Returns whether the next flush must reach the disks.
    pub(super) fn needs_sync(&self) -> bool {
        self.unflushed.iter().any(PacketHeader::sync)
    }

    pub(super) fn is_flushing(&self) -> bool {
        !self.flushes.is_empty()
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.flushes.len() < MAX_FLUSHES
    }

    /// Returns the time to wait for another packet before a flush, or `None` if no flush is to be started.
    ///
    /// Packets that arrive during a flush wait for its end, so that concurrent calls of `hsync` share the next one.
    pub(super) fn flush_delay(&self, has_input: bool, is_first_block: bool) -> Option<Duration> {
        let last = self.unflushed.last()?;
        if self.unflushed.len() >= MAX_UNFLUSHED {
            Some(Duration::ZERO)
        } else if self.is_flushing() {
            None
        } else if !has_input && (last.length < SHORT_PACKET || self.needs_sync()) {
            Some(Duration::ZERO)
        } else if is_first_block && last.length >= FULL_PACKET {
            Some(FIRST_BLOCK_DELAY)
        } else {
            Some(BATCH_DELAY)
        }
    }

    /// Records a flush that covers all packets.
    pub(super) fn cover_all(&mut self, flush: FlushCompletion) {
        self.flushes.push_back((flush, self.unflushed.drain(..).map(|header| header.sequence).collect()));
    }

    /// Records a flush that covers all packets but the newest.
    pub(super) fn cover_earlier(&mut self, flush: FlushCompletion) {
        let newest = self.unflushed.pop();
        self.cover_all(flush);
        self.unflushed.extend(newest);
    }

    /// Waits for the oldest flush, if there is one, and returns its packets. It is cancel safe, and an error is final.
    pub(super) async fn next_flushed(&mut self) -> Result<Vec<i64>> {
        if let Some((flush, _)) = self.flushes.front_mut() {
            flush.await?;
        }
        Ok(self.flushes.pop_front().map(|(_, sequences)| sequences).unwrap_or_default())
    }

    /// Removes and returns all packets, after their block has been committed.
    pub(super) fn take_all(&mut self) -> Vec<i64> {
        let flushing = self.flushes.drain(..).flat_map(|(_, sequences)| sequences);
        flushing.chain(self.unflushed.drain(..).map(|header| header.sequence)).collect()
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, future};
    use tokio::sync::oneshot;

    use super::*;

    fn packet(sequence: i64, length: i32, sync: bool) -> PacketHeader {
        PacketHeader { sequence, length, sync: Some(sync), ..PacketHeader::default() }
    }

    /// Checks invariant 2.
    #[test]
    fn packets_are_acknowledged_in_order_after_their_flush() {
        let mut pending = PendingAcks::default();
        let (complete, completion) = oneshot::channel();
        (0..3).for_each(|sequence| pending.push(packet(sequence, 1, false)));
        pending.cover_earlier(completion.map(|result| result.expect("sent")).boxed());
        pending.cover_all(future::ok(()).boxed());
        pending.push(packet(3, 1, false));
        assert_eq!(pending.next_flushed().now_or_never(), None);
        assert_eq!(pending.oldest(), Some(0));
        complete.send(Ok(())).expect("awaited");
        assert_eq!(pending.next_flushed().now_or_never(), Some(Ok(vec![0, 1])));
        assert_eq!(pending.take_all(), [2, 3]);
    }

    /// Checks invariant 2: packets share a flush, so a later one must not clear the flag.
    #[test]
    fn sync_flag_holds_until_its_packet_is_covered() {
        let mut pending = PendingAcks::default();
        pending.push(packet(0, 1, true));
        pending.cover_earlier(future::ok(()).boxed());
        pending.push(packet(1, 1, false));
        assert!(pending.needs_sync());
        pending.cover_earlier(future::ok(()).boxed());
        assert!(!pending.needs_sync());
    }

    #[test]
    fn flush_is_delayed_only_if_more_packets_are_likely() {
        for (length, sync, has_input, is_first_block, expected) in [
            (SHORT_PACKET - 1, false, false, true, Duration::ZERO),
            (SHORT_PACKET - 1, true, true, true, BATCH_DELAY),
            (FULL_PACKET - 1, false, false, true, BATCH_DELAY),
            (FULL_PACKET, false, false, true, FIRST_BLOCK_DELAY),
            (FULL_PACKET, false, false, false, BATCH_DELAY),
            (FULL_PACKET, true, false, true, Duration::ZERO),
        ] {
            let mut pending = PendingAcks::default();
            pending.push(packet(0, length, sync));
            assert_eq!(pending.flush_delay(has_input, is_first_block), Some(expected), "{length} bytes, sync {sync}");
        }
    }

    #[test]
    fn packets_during_a_flush_are_batched_within_limits() {
        let mut pending = PendingAcks::default();
        for _ in 0..MAX_FLUSHES {
            assert!(pending.has_capacity());
            pending.cover_all(future::pending().boxed());
            for _ in 0..MAX_UNFLUSHED {
                assert_eq!(pending.flush_delay(false, false), None);
                pending.push(packet(0, 1, true));
            }
            assert_eq!(pending.flush_delay(true, false), Some(Duration::ZERO));
        }
        assert!(!pending.has_capacity());
    }
}
