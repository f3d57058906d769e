//! Decides whether the clock of this machine can be believed, by comparing it with the clocks that other nodes report.
//!
//! Each clock is kept as its offset from the time since boot. A reading thus stays comparable, and a jump of the local clock
//! shows at once.
//!
//! 1. The local clock is confirmed while most nodes in contact with this member, itself included, are within [`TOLERANCE`] of it.
//! 2. A disputed clock is not used. The time continues from its last confirmed value, if there is one.
//! 3. No other node moves the time ahead, unless the local clock is behind the state, and thus certainly wrong.

use std::collections::BTreeMap;
use std::time::Duration;

use tracing::{info, warn};
use types::{NodeId, Timestamp};

/// The difference up to which two clocks agree.
pub(crate) const TOLERANCE: Duration = Duration::from_secs(60);
/// The time in which a starting member receives the clocks of all running nodes: two heartbeats.
const START_WAIT: Duration = Duration::from_secs(2);
/// A reading is dropped once another node was heard this much later. If all fall silent, their last readings stay.
const READING_LIFETIME: Duration = Duration::from_secs(60);
/// A smaller change of an offset is the delay of a message, and causes no new vote.
const JITTER: Duration = Duration::from_secs(1);
/// The time for which the result of a vote is reused. A vote visits all nodes.
const VOTE_INTERVAL: Duration = Duration::from_millis(250);

/// A node that reports its clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClockSource {
    Member(u64),
    Datanode(NodeId),
}

/// The result of comparing the local clock with the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClockStanding {
    Confirmed,
    /// The member has just started with a clock that is far from the time of its state, and waits for the other nodes.
    Starting,
    /// The cluster has other nodes, and too few were heard. The local clock is used, but no data expires.
    Unverified,
    /// Half of the nodes or more have another time. No data expires.
    Disputed,
}

/// Simultaneous values of the two local clocks.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClockPair {
    pub(super) system: Timestamp,
    pub(super) boot: Duration,
}

/// A wall-clock time minus the time since boot, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ClockOffset(i128);

impl ClockOffset {
    fn between(time: Timestamp, boot: Duration) -> Self {
        Self(i128::from(time.nanos()) - boot.as_nanos() as i128)
    }

    fn time_at(self, boot: Duration) -> Timestamp {
        Timestamp::from_nanos((self.0 + boot.as_nanos() as i128).clamp(0, u64::MAX.into()) as u64)
    }

    fn is_within(self, limit: Duration, other: Self) -> bool {
        self.0.abs_diff(other.0) <= limit.as_nanos()
    }
}

#[derive(Debug, Clone, Copy)]
struct ClockReading {
    offset: ClockOffset,
    /// The time since boot at which it was taken.
    at: Duration,
}

#[derive(Debug)]
pub(super) struct ClockVote {
    /// The time of the state at the start. It is a lower bound only, because the cluster may have been off.
    start: ClockReading,
    /// The number of other nodes in the state at the start.
    other_nodes: usize,
    readings: BTreeMap<ClockSource, ClockReading>,
    /// Whether a node of an older version was heard. Its silence about the time must not stop expiry.
    has_older_nodes: bool,
    /// The local clock at the last vote, or `None` if a new vote is due.
    voted: Option<ClockReading>,
    standing: ClockStanding,
    last_confirmed: Option<ClockOffset>,
    /// The local clock at the last vote that let it be used.
    last_used: Option<ClockOffset>,
    /// The clock to use while the local one is disputed or has jumped during the start.
    substitute: ClockOffset,
}

impl ClockVote {
    pub(super) fn new(boot: Duration, state_time: Timestamp, other_nodes: usize) -> Self {
        let start = ClockReading { offset: ClockOffset::between(state_time, boot), at: boot };
        Self {
            start,
            other_nodes,
            readings: BTreeMap::new(),
            has_older_nodes: false,
            voted: None,
            standing: ClockStanding::Starting,
            last_confirmed: None,
            last_used: None,
            substitute: start.offset,
        }
    }

    pub(super) fn record(&mut self, source: ClockSource, time: Option<Timestamp>, boot: Duration) {
        let Some(time) = time else {
            self.has_older_nodes = true;
            return;
        };
        let offset = ClockOffset::between(time, boot);
        let previous = self.readings.insert(source, ClockReading { offset, at: boot });
        if !previous.is_some_and(|previous| previous.offset.is_within(JITTER, offset)) {
            self.voted = None;
        }
    }

    /// Returns the time to use, and the standing of the local clock.
    pub(super) fn read(&mut self, ClockPair { system, boot }: ClockPair) -> (Timestamp, ClockStanding) {
        let own = ClockReading { offset: ClockOffset::between(system, boot), at: boot };
        if !self
            .voted
            .is_some_and(|voted| voted.offset.is_within(JITTER, own.offset) && boot < voted.at + VOTE_INTERVAL)
        {
            self.vote(own);
        }
        match self.standing {
            ClockStanding::Confirmed | ClockStanding::Unverified => (system, self.standing),
            ClockStanding::Starting | ClockStanding::Disputed => (self.substitute.time_at(boot), self.standing),
        }
    }

    fn vote(&mut self, own: ClockReading) {
        let newest = self.readings.values().map(|reading| reading.at).max().unwrap_or_default();
        self.readings.retain(|_, reading| reading.at + READING_LIFETIME >= newest);
        let standing = self.judge(own);
        match standing {
            ClockStanding::Confirmed => (self.last_confirmed, self.last_used) = (Some(own.offset), Some(own.offset)),
            ClockStanding::Unverified => self.last_used = Some(own.offset),
            ClockStanding::Disputed => {
                self.substitute = self.last_confirmed.unwrap_or_else(|| self.estimate(own.offset))
            }
            // A member that has begun to serve stamps further commands until the raft thread notices this standing.
            ClockStanding::Starting => self.substitute = self.last_used.unwrap_or(own.offset),
        }
        match (self.standing == ClockStanding::Disputed, standing == ClockStanding::Disputed) {
            (false, true) => {
                warn!("the clock of this machine differs from the others; not using it, and expiring no data")
            }
            (true, false) => info!("the clock of this machine agrees with the others again"),
            _ => {}
        }
        (self.voted, self.standing) = (Some(own), standing);
    }

    fn judge(&self, own: ClockReading) -> ClockStanding {
        let agreeing = self.readings.values().filter(|reading| reading.offset.is_within(TOLERANCE, own.offset)).count();
        let has_majority_of = |others: usize| 2 * (agreeing + 1) > others + 1;
        let heard = self.readings.len();
        // The first node to be heard may run on this machine, so at first the silent ones count too.
        if own.at < self.start.at + START_WAIT && !has_majority_of(heard.max(self.other_nodes)) {
            let is_restart = own.offset.is_within(TOLERANCE, self.start.offset);
            return if is_restart { ClockStanding::Unverified } else { ClockStanding::Starting };
        }
        match heard {
            0 if self.other_nodes > 0 && !self.has_older_nodes => ClockStanding::Unverified,
            _ if has_majority_of(heard) => ClockStanding::Confirmed,
            _ => ClockStanding::Disputed,
        }
    }

    /// Returns the earlier of the local clock and the median of the others, unless it is behind the state (invariant 3). The time
    /// of the state alone would date new files too early after a shutdown, and they would expire too early.
    fn estimate(&self, own: ClockOffset) -> ClockOffset {
        let mut others: Vec<ClockOffset> = self.readings.values().map(|reading| reading.offset).collect();
        others.sort_unstable();
        let median = others.get(others.len().saturating_sub(1) / 2).copied();
        let is_possible =
            |offset: &ClockOffset| *offset >= self.start.offset || offset.is_within(TOLERANCE, self.start.offset);
        median.into_iter().chain([own]).filter(is_possible).min().unwrap_or(self.start.offset)
    }
}

#[cfg(test)]
mod tests;
