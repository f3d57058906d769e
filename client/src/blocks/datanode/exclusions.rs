//! The datanodes that have failed in the writes of a client. Every allocation of blocks takes its exclusions from here.
//!
//! A write excludes the datanodes that have failed since it began. Earlier failures are only a preference, because such a datanode may
//! have returned, and the leader may need it for a replica or a rack. So is a refusal as busy, unless the datanode has refused every
//! write for a long time.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use types::{Code, NodeId};

/// The time for which a failure counts. By then the namenode has either missed the datanode's heartbeats or seen it return.
const EXCLUSION_TIME: Duration = Duration::from_secs(8);
/// The same for a slow or unresponsive datanode. It is longer because such a node may still send heartbeats.
const SLOW_EXCLUSION_TIME: Duration = Duration::from_secs(300);
/// The time for which a write waits for a busy datanode instead of accepting fewer replicas.
const MAX_BUSY_TIME: Duration = Duration::from_secs(10);
/// The maximum number of datanodes that one request can exclude.
pub(crate) const MAX_EXCLUDED: usize = 64;

/// The latest failure of each datanode, oldest first.
#[derive(Debug, Default)]
pub(crate) struct WriteFailures(VecDeque<WriteFailure>);

#[derive(Debug)]
struct WriteFailure {
    node: NodeId,
    time: Instant,
    expiry: Instant,
    /// The time of the first of the refusals as busy that end with this one.
    busy_since: Option<Instant>,
}

/// The fields of an allocation that keep it away from failed datanodes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Exclusions {
    pub(crate) exclude: Vec<u64>,
    pub(crate) avoid: Vec<u64>,
}

impl WriteFailures {
    pub(crate) fn record(&mut self, node: NodeId, code: Code, now: Instant) {
        let previous = self.0.iter().position(|failure| failure.node == node).and_then(|index| self.0.remove(index));
        let busy_since = previous.filter(|previous| now < previous.expiry).and_then(|previous| previous.busy_since);
        let busy_since = (code == Code::Busy).then(|| busy_since.unwrap_or(now));
        if self.0.len() == MAX_EXCLUDED {
            self.0.pop_front();
        }
        let duration = if code == Code::TimedOut { SLOW_EXCLUSION_TIME } else { EXCLUSION_TIME };
        self.0.push_back(WriteFailure { node, time: now, expiry: now + duration, busy_since });
    }

    pub(crate) fn clear_busy(&mut self, node: NodeId) {
        self.0.retain(|failure| failure.node != node || failure.busy_since.is_none());
    }

    /// Returns the exclusions of a write that began at `since`.
    pub(crate) fn exclusions(&self, since: Instant, now: Instant) -> Exclusions {
        let mut exclusions = Exclusions::default();
        for failure in self.0.iter().filter(|failure| now < failure.expiry) {
            let is_failure = failure.busy_since.is_none_or(|busy_since| failure.time >= busy_since + MAX_BUSY_TIME);
            let list =
                if is_failure && failure.time >= since { &mut exclusions.exclude } else { &mut exclusions.avoid };
            list.push(failure.node.get());
        }
        exclusions
    }
}

impl Exclusions {
    /// Readmits the datanode whose failure is oldest, after the leader has found too few others. Returns `false` if none is excluded.
    pub(crate) fn readmit_oldest(&mut self) -> bool {
        let has_excluded = !self.exclude.is_empty();
        if has_excluded {
            self.avoid.push(self.exclude.remove(0));
        }
        has_excluded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_failures_are_avoided_until_they_expire() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut failures = WriteFailures::default();
        for (node, code) in [(1, Code::TimedOut), (2, Code::Io), (3, Code::Io)] {
            failures.record(NodeId::new(node), code, at(node));
        }
        let mut exclusions = failures.exclusions(at(2), at(3));
        assert_eq!(exclusions, Exclusions { exclude: vec![2, 3], avoid: vec![1] });
        assert!(exclusions.readmit_oldest());
        assert_eq!(exclusions, Exclusions { exclude: vec![3], avoid: vec![1, 2] });
        assert_eq!(failures.exclusions(at(2), at(300)), Exclusions { exclude: vec![], avoid: vec![1] });
        assert_eq!(failures.exclusions(at(0), at(301)), Exclusions::default());
    }

    #[test]
    fn busy_datanode_is_excluded_only_if_it_accepts_nothing_for_long() {
        let start = Instant::now();
        let node = NodeId::new(1);
        let mut failures = WriteFailures::default();
        let is_excluded_after = |failures: &mut WriteFailures, seconds| {
            let now = start + Duration::from_secs(seconds);
            failures.record(node, Code::Busy, now);
            failures.exclusions(start, now).avoid.is_empty()
        };
        assert_eq!(
            [0, 5, 10, 30, 35].map(|seconds| is_excluded_after(&mut failures, seconds)),
            [false, false, true, false, false]
        );
        failures.clear_busy(node);
        assert!(!is_excluded_after(&mut failures, 40));
    }

    #[test]
    fn request_excludes_the_latest_failures() {
        let now = Instant::now();
        let mut failures = WriteFailures::default();
        (0..70).chain([6]).for_each(|node| failures.record(NodeId::new(node), Code::Io, now));
        assert_eq!(failures.exclusions(now, now).exclude, Vec::from_iter((7..70).chain([6])));
    }
}
