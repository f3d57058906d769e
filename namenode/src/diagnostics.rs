//! Signs of trouble that a heartbeat carries with it: a clock that is off, another version, a datanode that stutters or comes
//! and goes. They decide nothing; a doctor reads them.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use types::{ClusterLevel, NodeId, Timestamp};

use crate::MAX_VERSION;

/// The longest pause between two heartbeats is remembered for so long.
const PAUSES: Duration = Duration::from_secs(60);
/// The default interval of heartbeats, with which clients compare pauses.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
/// Silences and restarts are remembered for so long, and so many of them.
const RETURNS: Duration = Duration::from_secs(600);
const MOST_RETURNS: usize = 100;
/// Peers that one datanode cannot reach, and the longest reason.
const MOST_UNREACHABLE: usize = 16;
const MAX_REASON: usize = 200;

/// What a heartbeat says, besides what is in it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HeartbeatReport<'a> {
    /// Drawn by its process.
    pub(crate) instance: u64,
    /// By its own clock, when it was sent; absent of an older version.
    pub(crate) clock: Option<Timestamp>,
    pub(crate) version: &'a str,
    /// The highest that its program supports.
    pub(crate) level: ClusterLevel,
    pub(crate) unreachable: &'a [v1::UnreachablePeer],
    /// The configured time between two heartbeats; zero from an older version.
    pub(crate) interval: Duration,
    /// The process stops in order.
    pub(crate) stopping: bool,
}

/// What is known of one datanode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DatanodeDiagnostics {
    /// Its clock minus this one's, in nanoseconds, when it was heard last.
    pub(crate) skew: Option<i64>,
    pub(crate) version: String,
    /// The highest that its program supports.
    pub(crate) level: ClusterLevel,
    /// The longest pause between two heartbeats lately, not longer than what makes a datanode suspect.
    pub(crate) pause: Duration,
    /// How often it came back lately, after a silence or as another process.
    pub(crate) returns: usize,
    /// Other datanodes that it cannot connect to, with the reasons.
    pub(crate) unreachable: Vec<(SocketAddr, String)>,
}

#[derive(Debug)]
struct DatanodeHistory {
    heard: Instant,
    instance: u64,
    /// This process has announced its stop.
    stopped: bool,
    skew: Option<i64>,
    version: String,
    level: ClusterLevel,
    pauses: VecDeque<(Instant, Duration)>,
    returns: VecDeque<Instant>,
    unreachable: Vec<(SocketAddr, String)>,
}

#[derive(Debug)]
pub(crate) struct HeartbeatDiagnostics {
    known: Mutex<BTreeMap<NodeId, DatanodeHistory>>,
    /// A longer pause is a silence.
    suspect_after: Duration,
}

impl HeartbeatDiagnostics {
    pub(crate) fn new(suspect_after: Duration) -> Self {
        Self { known: Mutex::default(), suspect_after }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<NodeId, DatanodeHistory>> {
        self.known.lock()
    }

    /// A datanode that is known was heard, at `now`, which is `time` by this clock.
    pub(crate) fn hear(&self, node: NodeId, told: HeartbeatReport<'_>, now: Instant, time: Timestamp) {
        let skew = told.clock.map(|clock| {
            let apart = i64::try_from(clock.nanos().abs_diff(time.nanos())).unwrap_or(i64::MAX);
            if clock < time { -apart } else { apart }
        });
        let version = told.version[..told.version.floor_char_boundary(MAX_VERSION)].to_owned();
        let peer = |peer: &v1::UnreachablePeer| {
            let reason = peer.reason[..peer.reason.floor_char_boundary(MAX_REASON)].to_owned();
            Some((peer.address.parse().ok()?, reason))
        };
        let unreachable: Vec<_> = told.unreachable.iter().take(MOST_UNREACHABLE).filter_map(peer).collect();
        let mut known = self.known();
        let Some(before) = known.get_mut(&node) else {
            let pauses = VecDeque::new();
            let returns = VecDeque::new();
            let HeartbeatReport { instance, level, stopping: stopped, .. } = told;
            let new =
                DatanodeHistory { heard: now, instance, stopped, skew, version, level, pauses, returns, unreachable };
            known.insert(node, new);
            return;
        };
        let pause = now.duration_since(before.heard);
        if before.stopped {
            before.pauses.clear();
        } else if pause > self.suspect_after || before.instance != told.instance {
            before.returns.push_back(now);
            if before.returns.len() > MOST_RETURNS {
                before.returns.pop_front();
            }
        } else {
            let pause = pause.saturating_sub(told.interval.saturating_sub(DEFAULT_INTERVAL));
            // Only what may still become the longest: the queue falls, and is short.
            while before.pauses.back().is_some_and(|(_, shorter)| *shorter <= pause) {
                before.pauses.pop_back();
            }
            before.pauses.push_back((now, pause));
        }
        while before.pauses.front().is_some_and(|(at, _)| now.duration_since(*at) > PAUSES) {
            before.pauses.pop_front();
        }
        before.stopped = told.stopping || before.stopped && before.instance == told.instance;
        (before.heard, before.instance, before.skew) = (now, told.instance, skew);
        (before.version, before.level, before.unreachable) = (version, told.level, unreachable);
    }

    pub(crate) fn read(&self, now: Instant) -> Vec<(NodeId, DatanodeDiagnostics)> {
        let lately = |at: Instant, time| now.saturating_duration_since(at) <= time;
        let sign = |known: &DatanodeHistory| DatanodeDiagnostics {
            skew: known.skew,
            version: known.version.clone(),
            level: known.level,
            pause: known
                .pauses
                .iter()
                .filter(|(at, _)| lately(*at, PAUSES))
                .map(|(_, pause)| *pause)
                .max()
                .unwrap_or_default(),
            returns: known.returns.iter().filter(|at| lately(**at, RETURNS)).count(),
            unreachable: known.unreachable.clone(),
        };
        self.known().iter().map(|(node, known)| (*node, sign(known))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(100);

    fn told(instance: u64, clock: u64) -> HeartbeatReport<'static> {
        HeartbeatReport {
            instance,
            clock: Some(Timestamp::from_nanos(clock)),
            version: "1.2.3",
            level: ClusterLevel::FIRST,
            unreachable: &[],
            interval: DEFAULT_INTERVAL,
            stopping: false,
        }
    }

    #[test]
    fn peers_that_are_not_reached_are_known_until_they_are() {
        let signs = HeartbeatDiagnostics::new(Duration::from_secs(5));
        let now = Instant::now();
        let peer = |address: &str| v1::UnreachablePeer { address: address.to_owned(), reason: "ü".repeat(500) };
        let hear = |unreachable: &[v1::UnreachablePeer]| {
            signs.hear(NODE, HeartbeatReport { unreachable, ..told(1, 7) }, now, Timestamp::from_nanos(7));
            signs.read(now).remove(0).1.unreachable
        };
        assert_eq!(hear(&[]), []);
        let known = hear(&[peer("rubbish"), peer("10.0.0.2:9866")]);
        assert_eq!(known.len(), 1);
        assert_eq!((known[0].0.to_string().as_str(), known[0].1.len()), ("10.0.0.2:9866", MAX_REASON));
        assert_eq!(hear(&vec![peer("10.0.0.2:9866"); 1000]).len(), MOST_UNREACHABLE);
        assert_eq!(hear(&[]), []);
    }

    #[test]
    fn a_datanode_that_comes_and_goes_is_counted_for_a_while() {
        let signs = HeartbeatDiagnostics::new(Duration::from_secs(5));
        let start = Instant::now();
        let hear = |at: u64, instance| {
            signs.hear(NODE, told(instance, 7), start + Duration::from_secs(at), Timestamp::from_nanos(9));
        };
        let returns = |at| signs.read(start + Duration::from_secs(at))[0].1.returns;
        for (at, instance) in [(0, 1), (1, 1), (2, 2), (3, 2), (10, 2)] {
            hear(at, instance);
        }
        assert_eq!(returns(10), 2, "another process, and a silence");
        assert_eq!(returns(605), 1);
        assert_eq!(returns(700), 0);
        for at in 11..1000 {
            hear(at, at);
        }
        assert!(returns(1000) <= MOST_RETURNS);
    }

    #[test]
    fn the_longest_pause_is_that_of_the_last_minute() {
        let signs = HeartbeatDiagnostics::new(Duration::from_secs(5));
        let start = Instant::now();
        for millis in [0, 1000, 4000, 5000, 7000] {
            signs.hear(NODE, told(1, 7), start + Duration::from_millis(millis), Timestamp::from_nanos(7));
        }
        let pause = |at| signs.read(start + Duration::from_secs(at))[0].1.pause;
        assert_eq!(pause(7), Duration::from_secs(3));
        assert_eq!(pause(65), Duration::from_secs(2));
        assert_eq!(pause(90), Duration::ZERO);
    }

    #[test]
    fn long_configured_interval_is_not_a_pause() {
        let signs = HeartbeatDiagnostics::new(Duration::from_secs(15));
        let start = Instant::now();
        let pause_after = |seconds, interval| {
            let now = start + Duration::from_secs(seconds);
            signs.hear(NODE, HeartbeatReport { interval, ..told(1, 7) }, now, Timestamp::from_nanos(7));
            signs.read(now)[0].1.pause.as_secs()
        };
        assert_eq!([0, 5, 10, 18].map(|seconds| pause_after(seconds, Duration::from_secs(5))), [0, 1, 1, 4]);
        assert_eq!(pause_after(19, Duration::MAX), 4);
    }

    #[test]
    fn a_clock_may_be_off_either_way_and_a_version_is_cut() {
        let signs = HeartbeatDiagnostics::new(Duration::from_secs(5));
        let now = Instant::now();
        let long = "ü".repeat(500);
        let skew = |clock, time| {
            let told = HeartbeatReport { version: &long, ..told(1, clock) };
            signs.hear(NODE, told, now, Timestamp::from_nanos(time));
            signs.read(now)[0].1.skew
        };
        assert_eq!((skew(7, 9), skew(9, 7)), (Some(-2), Some(2)));
        assert_eq!((skew(0, u64::MAX), skew(u64::MAX, 0)), (Some(-i64::MAX), Some(i64::MAX)));
        assert!(signs.read(now)[0].1.version.len() <= MAX_VERSION);
    }
}
