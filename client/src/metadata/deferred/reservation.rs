//! The inode numbers and times that local changes get.

use std::ops::Range;

use proto::v1;
use tokio::time::Instant;
use types::{InodeId, Timestamp};

#[derive(Debug, Default)]
pub(super) struct InodeReservation {
    ranges: Vec<v1::InodeRange>,
    /// The lowest inode number that has not been used.
    unused: u64,
    /// A time of the cluster, and the round trip during which it was read.
    clock_sample: Option<(Timestamp, Range<Instant>)>,
    /// The latest time so far, which is a lower bound for later changes.
    latest_time: Timestamp,
}

impl InodeReservation {
    pub(super) fn update(&mut self, reply: Option<v1::Reservation>, round_trip: Range<Instant>) {
        let Some(v1::Reservation { time, inodes }) = reply else { return };
        // Replies may arrive out of order.
        if inodes.last().map(|range| range.end) >= self.ranges.last().map(|range| range.end) {
            self.ranges = inodes;
        }
        self.clock_sample = Some((Timestamp::from_signed_nanos(time), round_trip));
    }

    pub(super) fn next_inode(&self) -> Option<InodeId> {
        let range = self.ranges.iter().find(|range| range.end > self.unused)?;
        Some(InodeId::new(range.start.max(self.unused)))
    }

    pub(super) const fn take(&mut self, inode: InodeId) {
        self.unused = inode.get() + 1;
    }

    pub(super) const fn unused(&self) -> u64 {
        self.unused
    }

    /// Records a lower bound of the cluster's clock.
    pub(super) fn observe(&mut self, time: i64) {
        self.latest_time = self.latest_time.max(Timestamp::from_signed_nanos(time));
    }

    /// Returns a lower bound of the cluster's clock, or `None` if it has not been read yet.
    pub(super) fn clock_floor(&self) -> Option<i64> {
        let (cluster_time, round_trip) = self.clock_sample.as_ref()?;
        Some(cluster_time.saturating_add(super::clock::now() - round_trip.end).signed_nanos())
    }

    /// Returns the time of a change in nanoseconds: the local time, clamped to the possible range of the cluster's
    /// clock. It never decreases.
    pub(super) fn time(&mut self, (now, local_time): (Instant, Timestamp)) -> i64 {
        let time = self.clock_sample.as_ref().map_or(local_time, |(cluster_time, round_trip)| {
            local_time.clamp(
                cluster_time.saturating_add(now - round_trip.end),
                cluster_time.saturating_add(now - round_trip.start),
            )
        });
        self.observe(time.signed_nanos());
        self.latest_time.signed_nanos()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn reply(time: i64, ranges: &[(u64, u64)]) -> Option<v1::Reservation> {
        Some(v1::Reservation {
            time,
            inodes: ranges.iter().map(|&(start, end)| v1::InodeRange { start, end }).collect(),
        })
    }

    #[test]
    fn time_is_clamped_to_cluster_clock_and_monotonic() {
        let mut reservation = InodeReservation::default();
        let start = Instant::now();
        let at = |nanos| start + Duration::from_nanos(nanos);
        reservation.update(reply(5000, &[]), at(0)..at(10));
        let times = [0, 5095, 9999, 0].map(|local_time| reservation.time((at(100), Timestamp::from_nanos(local_time))));
        assert_eq!(times, [5090, 5095, 5100, 5100]);
    }

    #[test]
    fn reordered_replies_never_reuse_an_inode() {
        let mut reservation = InodeReservation::default();
        let now = Instant::now();
        let mut inodes = Vec::new();
        for ranges in [&[(5, 7)][..], &[(5, 7), (20, 21)], &[(5, 7)], &[]] {
            reservation.update(reply(0, ranges), now..now);
            inodes.extend(reservation.next_inode().inspect(|inode| reservation.take(*inode)));
        }
        assert_eq!(inodes, [5, 6, 20].map(InodeId::new));
    }
}
