//! When the replicas of removed data leave the disks.
//!
//! Each was given its time when it was removed, by the grace period of that moment. It leaves earlier
//!
//! 1. when the grace period was shortened since, and it has waited for the new one, or
//! 2. when an operator needs the space: then all that was removed until that moment goes, or
//! 3. when its volume is about to refuse writes: then the oldest go, until there is room.
//!
//! What is removed later keeps its whole grace period in the first two cases. Nothing of this is stored: after a change of the leader
//! a replica may stay longer, and never shorter.
//!
//! Replicas that are [retained for a backup](namespace::backup) have a time in the far future. They leave when a newer backup is
//! complete, after `MAX_RETENTION`, or in case 2.

use std::time::{Duration, Instant};

use namespace::backup::{BackupsRow, MAX_RETENTION, RETAINED};
use namespace::command::DeletedReplica;
use namespace::query;
use namespace::view::{View, ViewError};
use nonpoison::{Mutex, MutexGuard};
use types::{BlockId, ByteSize, GenStamp, InodeId, StorageId, Timestamp};

use crate::clock::wall_clock;

/// Replicas that are counted in one go.
const PAGE: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Grace(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    period: Duration,
    /// Since when this period is in force, as far as this leader knows.
    since: Option<Instant>,
    /// What was removed by then goes at once.
    reclaimed: Option<Timestamp>,
    /// The last of those times for which compaction has made a whole pass, and for which a scan of all blocks has followed.
    compacted: Option<Timestamp>,
    scanned: Option<Timestamp>,
    /// No backup needs the blocks that compaction has replaced up to this time.
    released: Timestamp,
    /// When a new leader begins to delete.
    begins: Option<Instant>,
    /// What waits, and how long that may be told.
    waiting: Option<(Waiting, Instant)>,
}

/// Replicas that are not deleted yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Waiting {
    /// Of those whose lengths are known.
    pub(crate) bytes: u64,
    /// The part of them that is retained for a backup.
    pub(crate) retained: u64,
    /// When the last of them go.
    pub(crate) until: Option<Timestamp>,
    /// The bytes of the parts of incomplete uploads, which are counted with them.
    pub(crate) uploads: u64,
    /// The difference between the space of the coded files in the trash and that of their replicas.
    pub(crate) trash_correction: i64,
}

/// Of replicas to delete, those that go now, by the time that each was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Due {
    /// All up to this time.
    pub(crate) until: Timestamp,
    /// All after this time: the period that they were given is not in force any more.
    pub(crate) beyond: Option<Timestamp>,
    /// Later times are those of retained replicas, to which `beyond` does not apply.
    retained_from: Timestamp,
    /// Retained replicas go if they were removed by this time.
    released: Timestamp,
}

impl State {
    /// Starts anew with another period.
    fn hold(&mut self, period: Duration) {
        if self.period != period {
            *self = Self { period, begins: self.begins, ..Self::default() };
        }
    }
}

impl Grace {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// A term begins, in which nothing is deleted before `begins`.
    pub(super) fn begin(&self, begins: Instant) {
        *self.state() = State { begins: Some(begins), ..State::default() };
    }

    /// How long nothing is deleted yet.
    pub(crate) fn pause(&self, now: Instant) -> Duration {
        self.state().begins.map_or(Duration::ZERO, |begins| begins.saturating_duration_since(now))
    }

    /// Lets everything go that was removed by `time`.
    pub(crate) fn reclaim(&self, period: Duration, time: Timestamp) {
        let mut state = self.state();
        state.hold(period);
        state.reclaimed = state.reclaimed.max(Some(time));
        state.waiting = None;
    }

    /// Returns the time up to which an operator has requested removed data to be freed.
    pub(super) fn reclaimed(&self) -> Option<Timestamp> {
        self.state().reclaimed
    }

    pub(super) fn compacted(&self) -> Option<Timestamp> {
        self.state().compacted
    }

    pub(super) fn set_compacted(&self, reclaimed: Option<Timestamp>) {
        self.state().compacted = reclaimed;
    }

    pub(super) fn set_scanned(&self, reclaimed: Option<Timestamp>) {
        self.state().scanned = reclaimed;
    }

    /// Returns whether compaction, and then a scan of all blocks, have followed a request to reclaim space.
    pub(crate) fn is_scanned(&self, request: Timestamp) -> bool {
        self.state().scanned >= Some(request)
    }

    /// Returns the time up to which no backup needs the blocks that compaction has replaced.
    pub(super) fn released(&self) -> Timestamp {
        self.state().released
    }

    /// What waited lately.
    pub(crate) fn waiting(&self, now: Instant) -> Option<Waiting> {
        self.state().waiting.filter(|(_, fresh)| now < *fresh).map(|(waiting, _)| waiting)
    }

    /// Returns the last count, whatever its age.
    pub(crate) fn last_count(&self) -> Option<Waiting> {
        self.state().waiting.map(|(waiting, _)| waiting)
    }

    /// Notes what waits, to be told until `fresh`.
    pub(crate) fn note(&self, waiting: Waiting, fresh: Instant) {
        self.state().waiting = Some((waiting, fresh));
    }

    /// What is due at `time`, which is [that of the state](time), with the period that is in force.
    pub(crate) fn due(&self, period: Duration, time: Timestamp, backups: BackupsRow, now: Instant) -> Due {
        let mut state = self.state();
        state.hold(period);
        let since = *state.since.get_or_insert(now);
        let reclaimed = state.reclaimed.map(|removed| removed.saturating_add(period));
        // Whatever was removed before the period came into force has waited for it by now.
        let settled = now.duration_since(since) >= period || reclaimed.is_some();
        let superseded = backups.completed.max(earlier(time, MAX_RETENTION)).min(earlier(time, period));
        state.released = superseded.max(state.reclaimed.unwrap_or_default());
        Due {
            retained_from: time.saturating_add(RETAINED / 2),
            released: state.released,
            until: reclaimed.map_or(time, |reclaimed| reclaimed.max(time)),
            beyond: settled.then(|| time.saturating_add(period)),
        }
    }
}

fn earlier(time: Timestamp, by: Duration) -> Timestamp {
    Timestamp::EPOCH.saturating_add(time.since(Timestamp::EPOCH).saturating_sub(by))
}

impl Due {
    /// Returns when a replica with this time goes, at the latest. Those that are due go within seconds.
    fn deletion_time(self, given: Timestamp) -> Timestamp {
        if given > self.retained_from {
            let removed = earlier(given, RETAINED);
            return if removed <= self.released { self.until } else { removed.saturating_add(MAX_RETENTION) };
        }
        if self.beyond.is_some_and(|beyond| given > beyond) { self.until } else { given.max(self.until) }
    }

    /// At most `limit` replicas of a storage that go now.
    pub(crate) fn replicas(
        self,
        state: &impl View,
        storage: StorageId,
        limit: usize,
    ) -> Result<Vec<DeletedReplica>, ViewError> {
        let mut found = query::due_deletes(state, storage, self.until, limit)?;
        let shortened = self.beyond.filter(|beyond| *beyond >= self.until).map(|beyond| (beyond, self.retained_from));
        let released = (self.retained_from, self.released.saturating_add(RETAINED));
        for (after, until) in shortened.into_iter().chain([released]) {
            if found.len() < limit {
                let block = BlockId::new(InodeId::new(u64::MAX), u32::MAX);
                let generation = GenStamp::new(u64::MAX);
                let last = DeletedReplica { due: after, block, generation };
                let later = query::removals(state, storage, Some(&last), limit - found.len())?;
                found.extend(later.into_iter().take_while(|replica| replica.due <= until));
            }
        }
        Ok(found)
    }

    /// Returns the oldest replicas of a storage that together free `bytes`, out of the first `limit`. It leaves those that a backup needs,
    /// and orphans, whose length is unknown.
    pub(crate) fn oldest(
        self,
        state: &impl View,
        storage: StorageId,
        (mut bytes, limit): (u64, usize),
    ) -> Result<Vec<DeletedReplica>, ViewError> {
        let mut found = Vec::new();
        for (replica, length) in query::removals_with_lengths(state, storage, None, limit)? {
            if bytes > 0 && replica.due <= self.retained_from && length > ByteSize::ZERO {
                bytes = bytes.saturating_sub(length.get());
                found.push(replica);
            }
        }
        Ok(found)
    }
}

impl Waiting {
    /// Adds what a storage has.
    pub(crate) fn add(&mut self, state: &impl View, storage: StorageId, due: Due) -> Result<(), ViewError> {
        let mut last = None;
        loop {
            let page = query::removals_with_lengths(state, storage, last.as_ref(), PAGE)?;
            for (replica, length) in &page {
                self.bytes += length.get();
                let is_retained = replica.due > due.retained_from && due.deletion_time(replica.due) > due.until;
                self.retained += if is_retained { length.get() } else { 0 };
                self.until = self.until.max(Some(due.deletion_time(replica.due)));
            }
            last = page.last().map(|(replica, _)| *replica);
            if page.len() < PAGE {
                return Ok(());
            }
        }
    }
}

/// The time for what is due in a state: nothing in it was removed later. The clock of this member may be behind that of an
/// earlier leader.
pub(crate) fn time(state: &impl View) -> Result<Timestamp, ViewError> {
    Ok(query::time(state)?.max(wall_clock()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Timestamp {
        Timestamp::EPOCH.saturating_add(SECOND * u32::try_from(seconds).expect("short"))
    }

    /// Whether a replica goes at `now` that was removed at `removed` with a grace period of `period`.
    fn goes(due: Due, removed: u64, period: u64) -> bool {
        let given = at(removed + period);
        given <= due.until || due.beyond.is_some_and(|beyond| given > beyond)
    }

    #[test]
    fn a_shorter_period_holds_for_what_was_removed_before() {
        let grace = Grace::default();
        let start = Instant::now();
        let due = |period: u32, now: u32| {
            grace.due(SECOND * period, at(now.into()), BackupsRow::default(), start + SECOND * now)
        };
        assert!(!goes(due(600, 1000), 900, 600) && goes(due(600, 1000), 400, 600));
        // Shortened at 1000: what was removed just then waits for the new period, as what follows does.
        assert!(!goes(due(10, 1000), 1000, 600));
        assert!(!goes(due(10, 1009), 1000, 600));
        assert!(goes(due(10, 1010), 1000, 600) && !goes(due(10, 1010), 1001, 10));
        assert!(goes(due(0, 1011), 1011, 600), "without a period there is nothing to wait for");
        assert!(!goes(due(600, 1012), 1011, 600), "a longer one holds for what is removed from then on");
    }

    #[test]
    fn retained_replicas_wait_for_a_newer_backup_a_week_or_a_reclaim() {
        let grace = Grace::default();
        let start = Instant::now();
        let period = SECOND * 10;
        let goes = |now: u32, backup| {
            let backups = BackupsRow { attempted: at(backup), completed: at(backup) };
            let due = grace.due(period, at(now.into()), backups, start + SECOND * now);
            due.deletion_time(at(1000).saturating_add(RETAINED)) == due.until
        };
        assert!(!goes(1001, 900) && !goes(5000, 900), "only the older backup exists");
        assert!(!goes(1005, 1002) && goes(1010, 1002), "the grace period still applies");
        assert!(goes(1000 + 7 * 86_400, 900));
        grace.reclaim(period, at(1003));
        assert!(goes(1004, 900));
    }

    #[test]
    fn reclaiming_lets_all_go_that_was_removed_until_then() {
        let grace = Grace::default();
        let start = Instant::now();
        let due = |now: u32| grace.due(SECOND * 600, at(now.into()), BackupsRow::default(), start + SECOND * now);
        grace.reclaim(SECOND * 600, at(1000));
        for now in 1001..1700 {
            assert!(goes(due(now), 1000, 600) && goes(due(now), 1000, 86_400), "{now}");
            assert!(!goes(due(now), now.into(), 600), "{now}");
        }
        assert!(!goes(due(1100), 1001, 600));
    }
}
