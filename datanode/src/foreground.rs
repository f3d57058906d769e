//! Measures the latency of client requests in monotonic counters. The difference between two reports gives the mean
//! latency of that interval.
//!
//! Requests are counted in pieces of at most one packet, so that a long read is not mistaken for a slow one. Copies for
//! other datanodes are not counted, nor are local reads, which bypass the datanode.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proto::v1;
use transfer::frame::MAX_DATA;

/// The number of pieces served to clients, and their total latency.
#[derive(Debug, Default)]
pub(crate) struct LatencyCounters {
    pieces: AtomicU64,
    micros: AtomicU64,
}

impl LatencyCounters {
    /// Records that `pieces` pieces took `elapsed` in total, measured from their request.
    pub(crate) fn record(&self, pieces: u64, elapsed: Duration) {
        self.micros.fetch_add(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
        self.pieces.fetch_add(pieces, Ordering::Relaxed);
    }

    /// Records a transfer of `bytes` as one piece per started packet, and at least one.
    pub(crate) fn record_bytes(&self, bytes: u64, elapsed: Duration) {
        self.record(bytes.div_ceil(MAX_DATA as u64).max(1), elapsed);
    }

    /// Returns the counters, with the bytes of all transfers in their direction.
    pub(crate) fn to_wire(&self, bytes: u64) -> v1::Served {
        v1::Served { pieces: self.pieces.load(Ordering::Relaxed), micros: self.micros.load(Ordering::Relaxed), bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_rounded_up_to_whole_pieces() {
        let counters = LatencyCounters::default();
        counters.record_bytes(1, Duration::from_millis(1));
        counters.record_bytes(0, Duration::from_millis(1));
        counters.record_bytes(3 * MAX_DATA as u64 + 1, Duration::from_millis(8));
        assert_eq!(counters.to_wire(7), v1::Served { pieces: 6, micros: 10_000, bytes: 7 });
    }
}
