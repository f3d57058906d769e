//! How fast the moves of a balance may follow each other: the bandwidth of each datanode, less what its clients need.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use namespace::balance::Move;
use namespace::balance::foreground::{self, Foreground, ThrottleReason};
use types::{ByteSize, NodeId};

/// What may be begun ahead of the bandwidth, so that datanodes need not wait for the leader.
const AHEAD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Pace {
    /// Of each datanode, in a second.
    bandwidth: ByteSize,
    /// Until when each datanode has enough to give away and to take in.
    gives: BTreeMap<NodeId, Instant>,
    takes: BTreeMap<NodeId, Instant>,
    /// Datanodes on which clients suffer.
    pub(super) yielding: BTreeMap<NodeId, Foreground>,
}

impl Pace {
    pub(super) fn new(bandwidth: ByteSize) -> Self {
        Self { bandwidth, gives: BTreeMap::new(), takes: BTreeMap::new(), yielding: BTreeMap::new() }
    }

    /// What a move may have of the bandwidth, for the sake of the clients of its two datanodes.
    pub(super) fn bandwidth(&self, step: &Move) -> ByteSize {
        let share = |node| self.yielding.get(&node).map_or(foreground::WHOLE, Foreground::share);
        let share = share(step.source.node).min(share(step.target.node));
        ByteSize::new((self.bandwidth.get() / u64::from(foreground::WHOLE)).saturating_mul(share.into()).max(1))
    }

    /// Of the datanodes that these moves are for, the one that holds them back most, with the reason.
    pub(super) fn held_back<'a>(&self, moves: impl Iterator<Item = &'a Move>) -> String {
        let nodes: BTreeSet<NodeId> = moves.flat_map(|step| [step.source.node, step.target.node]).collect();
        let yielding = self.yielding.iter().filter(|(node, _)| nodes.contains(node));
        let Some((node, foreground)) = yielding.min_by_key(|(_, foreground)| foreground.share()) else {
            return String::new();
        };
        let percent = foreground.share() * 100 / foreground::WHOLE;
        let why = foreground.why().map_or_else(String::new, |ThrottleReason { kind, takes, usually }| {
            let takes = millis(takes);
            let usually = millis(usually);
            format!(": {} on datanode {} take {takes}, {usually} usually", kind.name(), node.get())
        });
        format!("; at {percent}% of its bandwidth{why}")
    }

    /// Whether both datanodes of a move may begin it now; then it counts.
    pub(super) fn admit(&mut self, step: &Move, now: Instant) -> bool {
        let free = |until: Option<&Instant>| until.is_none_or(|until| *until <= now + AHEAD);
        let source = step.source.node;
        let target = step.target.node;
        if !free(self.gives.get(&source)) || !free(self.takes.get(&target)) {
            return false;
        }
        let took = duration(step.length, self.bandwidth(step));
        for (budget, node) in [(&mut self.gives, source), (&mut self.takes, target)] {
            let until = budget.entry(node).or_insert(now);
            *until = (*until).max(now) + took;
        }
        true
    }
}

/// `40 ms`, and below ten with a digit more.
fn millis(time: Duration) -> String {
    let millis = time.as_secs_f64() * 1000.0;
    if millis < 10.0 { format!("{millis:.1} ms") } else { format!("{millis:.0} ms") }
}

/// How long so many bytes take.
fn duration(length: ByteSize, bandwidth: ByteSize) -> Duration {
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

    fn step(length: u64, source: u64, target: u64) -> Move {
        Move {
            block: BlockId::new(types::InodeId::new(9), 0),
            generation: GenStamp::FIRST,
            length: ByteSize::new(length),
            source: location(source),
            target: location(target),
        }
    }

    #[test]
    fn a_datanode_gets_no_more_than_the_bandwidth_allows() {
        let mut pace = Pace::new(ByteSize::new(1000));
        let now = Instant::now();
        let admitted = (0..100).filter(|_| pace.admit(&step(100, 1, 2), now)).count();
        assert_eq!(admitted, 11, "one second ahead, and one block");
        assert!(!pace.admit(&step(1, 3, 2), now), "the target has enough");
        assert!(!pace.admit(&step(1, 1, 4), now), "the source has enough");
        assert!(pace.admit(&step(1, 3, 4), now), "others go on");
        let later = now + Duration::from_secs(10);
        let admitted = (0..100).filter(|_| pace.admit(&step(100, 1, 2), later)).count();
        assert_eq!(admitted, 11, "what was not used is not saved up");
    }

    #[test]
    fn clients_that_suffer_on_either_datanode_hold_a_move_back_and_the_job_says_so() {
        let served = |millis: u64| ClientLoad { requests: 10, took: Duration::from_millis(10 * millis) };
        let mut slow = Foreground::default();
        slow.look(served(5), ClientLoad::default());
        (0..2).for_each(|_| slow.look(served(40), ClientLoad::default()));
        let mut pace = Pace::new(ByteSize::new(1_000_000));
        pace.yielding.insert(NodeId::new(3), slow);
        let of = |pace: &Pace, source, target| pace.bandwidth(&step(1, source, target)).get();
        assert_eq!([of(&pace, 1, 2), of(&pace, 3, 2), of(&pace, 1, 3)], [1_000_000, 250_000, 250_000]);
        let now = Instant::now();
        let admitted = (0..100).filter(|_| pace.admit(&step(100_000, 3, 2), now)).count();
        assert_eq!(admitted, 3, "a second ahead at a quarter of the bandwidth, and one block");
        let note = pace.held_back([step(1, 1, 3)].iter());
        assert_eq!(note, "; at 25% of its bandwidth: reads on datanode 3 take 40 ms, 5.1 ms usually");
        assert_eq!(pace.held_back([step(1, 1, 2)].iter()), "", "another datanode's clients are no matter");
    }
}
