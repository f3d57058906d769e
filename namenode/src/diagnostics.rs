//! Symptoms derived from heartbeats: clock skew, version differences, late heartbeats and flapping. They affect no
//! decision; `admin doctor` reports them.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use proto::v1;
use types::{ClusterLevel, NodeId, Timestamp};

use crate::MAX_VERSION;

/// The window over which the longest pause between heartbeats is taken.
const PAUSE_WINDOW: Duration = Duration::from_secs(60);
/// The default interval of heartbeats, with which clients compare pauses.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
/// The window over which returns after a silence or a restart are counted.
const RETURN_WINDOW: Duration = Duration::from_secs(600);
const MAX_RETURNS: usize = 100;
/// The maximum number of unreachable peers recorded per datanode.
const MAX_UNREACHABLE: usize = 16;
/// The maximum length of the reason why a peer is unreachable, in bytes.
const MAX_REASON: usize = 200;

/// The diagnostic fields of a heartbeat.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HeartbeatReport<'a> {
    /// The random id of the datanode's process.
    pub(crate) instance: u64,
    /// The time of sending by the datanode's clock; `None` from older versions.
    pub(crate) clock: Option<Timestamp>,
    pub(crate) version: &'a str,
    /// The highest cluster level that the datanode supports.
    pub(crate) level: ClusterLevel,
    pub(crate) unreachable: &'a [v1::UnreachablePeer],
    /// The configured time between two heartbeats; zero from an older version.
    pub(crate) interval: Duration,
    /// Whether the process is shutting down gracefully.
    pub(crate) stopping: bool,
    /// The time for which it has kept refusing new writes.
    pub(crate) busy_ms: u64,
}

/// The current symptoms of one datanode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DatanodeDiagnostics {
    /// The datanode's clock minus the local clock at the last heartbeat, in nanoseconds.
    pub(crate) skew: Option<i64>,
    pub(crate) version: String,
    /// The highest cluster level that the datanode supports.
    pub(crate) level: ClusterLevel,
    /// The longest pause between heartbeats within [`PAUSE_WINDOW`]. Pauses above `suspect_after` count as returns
    /// instead.
    pub(crate) pause: Duration,
    /// The number of returns after a silence or a restart within [`RETURN_WINDOW`].
    pub(crate) returns: usize,
    /// Other datanodes that it cannot connect to, with the reasons.
    pub(crate) unreachable: Vec<(SocketAddr, String)>,
}

#[derive(Debug)]
struct DatanodeHistory {
    last_heartbeat: Instant,
    instance: u64,
    /// Whether the process has announced its shutdown.
    stopped: bool,
    skew: Option<i64>,
    version: String,
    level: ClusterLevel,
    pauses: VecDeque<(Instant, Duration)>,
    returns: VecDeque<Instant>,
    unreachable: Vec<(SocketAddr, String)>,
    busy_ms: u64,
}

#[derive(Debug)]
pub(crate) struct HeartbeatDiagnostics {
    histories: Mutex<BTreeMap<NodeId, DatanodeHistory>>,
    /// The threshold above which a pause counts as a silence.
    suspect_after: Duration,
}

impl HeartbeatDiagnostics {
    pub(crate) fn new(suspect_after: Duration) -> Self {
        Self { histories: Mutex::default(), suspect_after }
    }

    fn histories(&self) -> MutexGuard<'_, BTreeMap<NodeId, DatanodeHistory>> {
        self.histories.lock()
    }

    /// Records a heartbeat of a registered datanode. `now` and `time` are its arrival by the monotonic and the wall
    /// clock.
    pub(crate) fn record(&self, node: NodeId, report: HeartbeatReport<'_>, now: Instant, time: Timestamp) {
        let skew = report.clock.map(|clock| {
            let offset = i64::try_from(clock.nanos().abs_diff(time.nanos())).unwrap_or(i64::MAX);
            if clock < time { -offset } else { offset }
        });
        let version = report.version[..report.version.floor_char_boundary(MAX_VERSION)].to_owned();
        let peer = |peer: &v1::UnreachablePeer| {
            let reason = peer.reason[..peer.reason.floor_char_boundary(MAX_REASON)].to_owned();
            Some((peer.address.parse().ok()?, reason))
        };
        let unreachable: Vec<_> = report.unreachable.iter().take(MAX_UNREACHABLE).filter_map(peer).collect();
        let mut histories = self.histories();
        let Some(history) = histories.get_mut(&node) else {
            let pauses = VecDeque::new();
            let returns = VecDeque::new();
            let HeartbeatReport { instance, level, stopping: stopped, busy_ms, .. } = report;
            let history = DatanodeHistory {
                last_heartbeat: now,
                instance,
                stopped,
                skew,
                version,
                level,
                pauses,
                returns,
                unreachable,
                busy_ms,
            };
            histories.insert(node, history);
            return;
        };
        let pause = now.duration_since(history.last_heartbeat);
        if history.stopped {
            history.pauses.clear();
        } else if pause > self.suspect_after || history.instance != report.instance {
            history.returns.push_back(now);
            if history.returns.len() > MAX_RETURNS {
                history.returns.pop_front();
            }
        } else {
            let pause = pause.saturating_sub(report.interval.saturating_sub(DEFAULT_INTERVAL));
            // Keep only pauses that can still become the maximum, so the queue is decreasing and stays short.
            while history.pauses.back().is_some_and(|(_, previous_pause)| *previous_pause <= pause) {
                history.pauses.pop_back();
            }
            history.pauses.push_back((now, pause));
        }
        while history.pauses.front().is_some_and(|(at, _)| now.duration_since(*at) > PAUSE_WINDOW) {
            history.pauses.pop_front();
        }
        history.stopped = report.stopping || history.stopped && history.instance == report.instance;
        history.last_heartbeat = now;
        history.instance = report.instance;
        history.skew = skew;
        history.version = version;
        history.level = report.level;
        history.unreachable = unreachable;
        history.busy_ms = report.busy_ms;
    }

    /// Returns the time for which a datanode has kept refusing new writes, as of its last heartbeat.
    pub(crate) fn busy_ms(&self, node: NodeId) -> u64 {
        self.histories().get(&node).map_or(0, |history| history.busy_ms)
    }

    pub(crate) fn read(&self, now: Instant) -> Vec<(NodeId, DatanodeDiagnostics)> {
        let is_within = |recorded_at: Instant, window| now.saturating_duration_since(recorded_at) <= window;
        let summarize = |history: &DatanodeHistory| DatanodeDiagnostics {
            skew: history.skew,
            version: history.version.clone(),
            level: history.level,
            pause: history
                .pauses
                .iter()
                .filter(|(recorded_at, _)| is_within(*recorded_at, PAUSE_WINDOW))
                .map(|(_, pause)| *pause)
                .max()
                .unwrap_or_default(),
            returns: history.returns.iter().filter(|recorded_at| is_within(**recorded_at, RETURN_WINDOW)).count(),
            unreachable: history.unreachable.clone(),
        };
        self.histories().iter().map(|(node, history)| (*node, summarize(history))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(100);

    fn report(instance: u64, clock: u64) -> HeartbeatReport<'static> {
        HeartbeatReport {
            instance,
            clock: Some(Timestamp::from_nanos(clock)),
            version: "1.2.3",
            level: ClusterLevel::FIRST,
            unreachable: &[],
            interval: DEFAULT_INTERVAL,
            stopping: false,
            busy_ms: 0,
        }
    }

    #[test]
    fn unreachable_peers_are_bounded_and_cleared() {
        let diagnostics = HeartbeatDiagnostics::new(Duration::from_secs(5));
        let now = Instant::now();
        let peer = |address: &str| v1::UnreachablePeer { address: address.to_owned(), reason: "ü".repeat(500) };
        let record = |unreachable: &[v1::UnreachablePeer]| {
            diagnostics.record(NODE, HeartbeatReport { unreachable, ..report(1, 7) }, now, Timestamp::from_nanos(7));
            diagnostics.read(now).remove(0).1.unreachable
        };
        assert_eq!(record(&[]), []);
        let peers = record(&[peer("rubbish"), peer("10.0.0.2:9866")]);
        assert_eq!(peers.len(), 1);
        assert_eq!((peers[0].0.to_string().as_str(), peers[0].1.len()), ("10.0.0.2:9866", MAX_REASON));
        assert_eq!(record(&vec![peer("10.0.0.2:9866"); 1000]).len(), MAX_UNREACHABLE);
        assert_eq!(record(&[]), []);
    }

    #[test]
    fn returns_are_counted_within_their_window() {
        let diagnostics = HeartbeatDiagnostics::new(Duration::from_secs(5));
        let start = Instant::now();
        let record = |seconds: u64, instance| {
            diagnostics.record(
                NODE,
                report(instance, 7),
                start + Duration::from_secs(seconds),
                Timestamp::from_nanos(9),
            );
        };
        let returns = |seconds| diagnostics.read(start + Duration::from_secs(seconds))[0].1.returns;
        for (seconds, instance) in [(0, 1), (1, 1), (2, 2), (3, 2), (10, 2)] {
            record(seconds, instance);
        }
        assert_eq!(returns(10), 2, "expected one restart and one timeout");
        assert_eq!(returns(605), 1);
        assert_eq!(returns(700), 0);
        for seconds in 11..1000 {
            record(seconds, seconds);
        }
        assert!(returns(1000) <= MAX_RETURNS);
    }

    #[test]
    fn longest_pause_covers_the_last_minute() {
        let diagnostics = HeartbeatDiagnostics::new(Duration::from_secs(5));
        let start = Instant::now();
        for millis in [0, 1000, 4000, 5000, 7000] {
            diagnostics.record(NODE, report(1, 7), start + Duration::from_millis(millis), Timestamp::from_nanos(7));
        }
        let pause = |seconds| diagnostics.read(start + Duration::from_secs(seconds))[0].1.pause;
        assert_eq!(pause(7), Duration::from_secs(3));
        assert_eq!(pause(65), Duration::from_secs(2));
        assert_eq!(pause(90), Duration::ZERO);
    }

    #[test]
    fn long_configured_interval_is_not_a_pause() {
        let diagnostics = HeartbeatDiagnostics::new(Duration::from_secs(15));
        let start = Instant::now();
        let pause_after = |seconds, interval| {
            let now = start + Duration::from_secs(seconds);
            diagnostics.record(NODE, HeartbeatReport { interval, ..report(1, 7) }, now, Timestamp::from_nanos(7));
            diagnostics.read(now)[0].1.pause.as_secs()
        };
        assert_eq!([0, 5, 10, 18].map(|seconds| pause_after(seconds, Duration::from_secs(5))), [0, 1, 1, 4]);
        assert_eq!(pause_after(19, Duration::MAX), 4);
    }

    #[test]
    fn skew_is_signed_and_version_is_truncated() {
        let diagnostics = HeartbeatDiagnostics::new(Duration::from_secs(5));
        let now = Instant::now();
        let long_version = "ü".repeat(500);
        let skew = |clock, time| {
            let report = HeartbeatReport { version: &long_version, ..report(1, clock) };
            diagnostics.record(NODE, report, now, Timestamp::from_nanos(time));
            diagnostics.read(now)[0].1.skew
        };
        assert_eq!((skew(7, 9), skew(9, 7)), (Some(-2), Some(2)));
        assert_eq!((skew(0, u64::MAX), skew(u64::MAX, 0)), (Some(-i64::MAX), Some(i64::MAX)));
        assert!(diagnostics.read(now)[0].1.version.len() <= MAX_VERSION);
    }
}
