//! Rate-limits the moves of a balance to the bandwidth of each datanode, reduced under client load.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::balance::BalanceMove;
use namespace::balance::foreground::{self, BalanceThrottle, ThrottleReason};
use types::{ByteSize, NodeId};

/// How far moves may be ordered ahead of the rate limit, so that datanodes do not idle waiting for the leader.
const LOOKAHEAD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct MovePacer {
    /// The limit per datanode, in bytes per second.
    bandwidth: ByteSize,
    /// The time until which the outgoing bandwidth of each datanode is booked.
    outgoing: BTreeMap<NodeId, Instant>,
    /// The time until which the incoming bandwidth of each datanode is booked.
    incoming: BTreeMap<NodeId, Instant>,
    /// The datanodes that are throttled because their client latency is high.
    pub(super) throttled: BTreeMap<NodeId, BalanceThrottle>,
}

impl MovePacer {
    pub(super) fn new(bandwidth: ByteSize) -> Self {
        Self { bandwidth, outgoing: BTreeMap::new(), incoming: BTreeMap::new(), throttled: BTreeMap::new() }
    }

    /// Returns the rate of a move in bytes per second: the lower share of its source and its target.
    pub(super) fn bandwidth(&self, planned_move: &BalanceMove) -> ByteSize {
        let share = |node| self.throttled.get(&node).map_or(foreground::FULL_SHARE, BalanceThrottle::share);
        let share = share(planned_move.source.node).min(share(planned_move.target.node));
        ByteSize::new((self.bandwidth.get() / u64::from(foreground::FULL_SHARE)).saturating_mul(share.into()).max(1))
    }

    /// Returns a note on the most throttled datanode that these moves involve, or an empty string if none is throttled.
    pub(super) fn throttle_note<'a>(&self, moves: impl Iterator<Item = &'a BalanceMove>) -> String {
        let nodes: BTreeSet<NodeId> =
            moves.flat_map(|planned_move| [planned_move.source.node, planned_move.target.node]).collect();
        let throttled = self.throttled.iter().filter(|(node, _)| nodes.contains(node));
        let Some((node, foreground)) = throttled.min_by_key(|(_, foreground)| foreground.share()) else {
            return String::new();
        };
        let percent = foreground.share() * 100 / foreground::FULL_SHARE;
        let reason = foreground.reason().map_or_else(String::new, |ThrottleReason { kind, latency, baseline }| {
            let latency = format_millis(latency);
            let baseline = format_millis(baseline);
            format!(": {} on datanode {} take {latency}, {baseline} usually", kind.name(), node.get())
        });
        format!("; at {percent}% of its bandwidth{reason}")
    }

    /// Returns whether a move may start now, and if so books its bandwidth on both datanodes.
    pub(super) fn admit(&mut self, planned_move: &BalanceMove, now: Instant) -> bool {
        let has_bandwidth = |until: Option<&Instant>| until.is_none_or(|until| *until <= now + LOOKAHEAD);
        let source = planned_move.source.node;
        let target = planned_move.target.node;
        if !has_bandwidth(self.outgoing.get(&source)) || !has_bandwidth(self.incoming.get(&target)) {
            return false;
        }
        let transfer_time = transfer_duration(planned_move.length, self.bandwidth(planned_move));
        for (budget, node) in [(&mut self.outgoing, source), (&mut self.incoming, target)] {
            let until = budget.entry(node).or_insert(now);
            *until = (*until).max(now) + transfer_time;
        }
        true
    }
}

/// Formats a duration such as `40 ms`, with one decimal below 10 ms.
fn format_millis(time: Duration) -> String {
    let millis = time.as_secs_f64() * 1000.0;
    if millis < 10.0 { format!("{millis:.1} ms") } else { format!("{millis:.0} ms") }
}

/// Returns the time needed to transfer `length` bytes.
fn transfer_duration(length: ByteSize, bandwidth: ByteSize) -> Duration {
    let nanos = u128::from(length.get()) * 1_000_000_000 / u128::from(bandwidth.get().max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use namespace::balance::foreground::ClientLoad;
    use namespace::row::BlockLocation;
    use types::{BlockId, GenStamp, StorageId};

    use super::*;

    fn location(node: u64) -> BlockLocation {
        BlockLocation { node: NodeId::new(node), storage: StorageId::from_bytes([1; 16]) }
    }

    fn balance_move(length: u64, source: u64, target: u64) -> BalanceMove {
        BalanceMove {
            block: BlockId::new(types::InodeId::new(9), 0),
            generation: GenStamp::FIRST,
            length: ByteSize::new(length),
            source: location(source),
            target: location(target),
        }
    }

    #[test]
    fn moves_are_limited_to_the_bandwidth() {
        let mut pacer = MovePacer::new(ByteSize::new(1000));
        let now = Instant::now();
        let admitted_count = (0..100).filter(|_| pacer.admit(&balance_move(100, 1, 2), now)).count();
        assert_eq!(admitted_count, 11, "expected one second of lookahead plus one block");
        assert!(!pacer.admit(&balance_move(1, 3, 2), now), "the target's bandwidth is exhausted");
        assert!(!pacer.admit(&balance_move(1, 1, 4), now), "the source's bandwidth is exhausted");
        assert!(pacer.admit(&balance_move(1, 3, 4), now), "other datanodes must not be limited");
        let later = now + Duration::from_secs(10);
        let admitted_count = (0..100).filter(|_| pacer.admit(&balance_move(100, 1, 2), later)).count();
        assert_eq!(admitted_count, 11, "unused bandwidth does not accumulate");
    }

    #[test]
    fn client_latency_on_either_end_throttles_a_move() {
        let client_load = |millis: u64| ClientLoad { requests: 10, took: Duration::from_millis(10 * millis) };
        let mut throttle = BalanceThrottle::default();
        throttle.observe(client_load(5), ClientLoad::default());
        (0..2).for_each(|_| throttle.observe(client_load(40), ClientLoad::default()));
        let mut pacer = MovePacer::new(ByteSize::new(1_000_000));
        pacer.throttled.insert(NodeId::new(3), throttle);
        let rate = |pacer: &MovePacer, source, target| pacer.bandwidth(&balance_move(1, source, target)).get();
        assert_eq!([rate(&pacer, 1, 2), rate(&pacer, 3, 2), rate(&pacer, 1, 3)], [1_000_000, 250_000, 250_000]);
        let now = Instant::now();
        let admitted_count = (0..100).filter(|_| pacer.admit(&balance_move(100_000, 3, 2), now)).count();
        assert_eq!(admitted_count, 3, "expected one second at a quarter of the bandwidth, plus one block");
        let note = pacer.throttle_note([balance_move(1, 1, 3)].iter());
        assert_eq!(note, "; at 25% of its bandwidth: reads on datanode 3 take 40 ms, 5.1 ms usually");
        assert_eq!(pacer.throttle_note([balance_move(1, 1, 2)].iter()), "", "uninvolved datanodes are ignored");
    }
}
