//! Decides when the replicas of removed data are deleted from disk.
//!
//! A replica gets its due time at removal, from the grace period in effect then. It is deleted earlier
//!
//! 1. if the grace period has since been shortened, and the new period has elapsed, or
//! 2. if an operator reclaims space, which deletes everything removed up to that moment, or
//! 3. if its volume is about to refuse writes, in which case the oldest are deleted until there is room.
//!
//! In the first two cases, later removals keep their full grace period. None of this is persisted, so a change of
//! leader can delay a deletion but never advance it.
//!
//! Replicas that are [retained for a backup](namespace::backup) have a due time in the far future. They are deleted
//! when a newer backup is complete, after `MAX_RETENTION`, or in case 2.

use std::time::{Duration, Instant};

use namespace::backup::{BackupsRow, MAX_RETENTION, RETAINED};
use namespace::command::DeletedReplica;
use namespace::query;
use namespace::view::{View, ViewError};
use nonpoison::{Mutex, MutexGuard};
use types::{BlockId, ByteSize, GenStamp, InodeId, StorageId, Timestamp};

/// The number of replicas read per query while counting.
const PAGE: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct GracePeriod(Mutex<GraceState>);

#[derive(Debug, Default)]
struct GraceState {
    period: Duration,
    /// When this leader first saw the current period.
    since: Option<Instant>,
    /// The time of the latest request to reclaim space. Data removed up to then is deleted immediately.
    reclaimed: Option<Timestamp>,
    /// The latest such request after which compaction has completed a pass.
    compacted: Option<Timestamp>,
    /// The latest such request after which a scan of all blocks has also completed.
    scanned: Option<Timestamp>,
    /// No backup needs the blocks that compaction has replaced up to this time.
    released: Timestamp,
    /// The end of the holdoff during which a new leader deletes nothing.
    holdoff_end: Option<Instant>,
    /// The cached count of pending deletions, and its expiry.
    pending: Option<(PendingDeletions, Instant)>,
}

/// A summary of the replicas that await deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct PendingDeletions {
    /// The total bytes of the replicas whose length is known.
    pub(crate) bytes: u64,
    /// The part of `bytes` that is retained for a backup.
    pub(crate) retained: u64,
    /// When the last of the replicas will be deleted.
    pub(crate) until: Option<Timestamp>,
    /// The bytes in parts of incomplete uploads.
    pub(crate) uploads: u64,
    /// The difference between the space of the coded files in the trash and the space of their replicas.
    pub(crate) trash_correction: i64,
}

/// The ranges of due times whose replicas may be deleted now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DueRanges {
    /// The latest due time that has been reached.
    pub(crate) until: Timestamp,
    /// Due times after this one stem from a longer period that no longer applies, and also count as reached.
    pub(crate) beyond: Option<Timestamp>,
    /// Due times after this one belong to retained replicas, to which `beyond` does not apply.
    retained_from: Timestamp,
    /// The latest removal time of the retained replicas that may be deleted.
    released: Timestamp,
}

impl GraceState {
    /// Resets everything except the holdoff if the period has changed.
    fn set_period(&mut self, period: Duration) {
        if self.period != period {
            *self = Self { period, holdoff_end: self.holdoff_end, ..Self::default() };
        }
    }
}

impl GracePeriod {
    fn state(&self) -> MutexGuard<'_, GraceState> {
        self.0.lock()
    }

    /// Starts a term in which nothing is deleted before `holdoff_end`.
    pub(super) fn begin(&self, holdoff_end: Instant) {
        *self.state() = GraceState { holdoff_end: Some(holdoff_end), ..GraceState::default() };
    }

    /// Returns the remaining holdoff, or zero if deletions are allowed.
    pub(crate) fn remaining_holdoff(&self, now: Instant) -> Duration {
        self.state().holdoff_end.map_or(Duration::ZERO, |holdoff_end| holdoff_end.saturating_duration_since(now))
    }

    /// Makes everything that was removed up to `time` due immediately.
    pub(crate) fn reclaim(&self, period: Duration, time: Timestamp) {
        let mut state = self.state();
        state.set_period(period);
        state.reclaimed = state.reclaimed.max(Some(time));
        state.pending = None;
    }

    /// Returns the time up to which an operator has requested removed data to be freed.
    pub(super) fn reclaimed(&self) -> Option<Timestamp> {
        self.state().reclaimed
    }

    pub(super) fn compacted(&self) -> Option<Timestamp> {
        self.state().compacted
    }

    pub(super) fn set_compacted(&self, requested_at: Option<Timestamp>) {
        self.state().compacted = requested_at;
    }

    pub(super) fn set_scanned(&self, requested_at: Option<Timestamp>) {
        self.state().scanned = requested_at;
    }

    /// Returns whether compaction, and then a scan of all blocks, have followed a request to reclaim space.
    pub(crate) fn is_scanned(&self, request: Timestamp) -> bool {
        self.state().scanned >= Some(request)
    }

    /// Returns the time up to which no backup needs the blocks that compaction has replaced.
    pub(super) fn released(&self) -> Timestamp {
        self.state().released
    }

    /// Returns the cached count of pending deletions, unless it has expired.
    pub(crate) fn cached_count(&self, now: Instant) -> Option<PendingDeletions> {
        self.state().pending.filter(|(_, expires)| now < *expires).map(|(pending, _)| pending)
    }

    /// Returns the last count, whatever its age.
    pub(crate) fn last_count(&self) -> Option<PendingDeletions> {
        self.state().pending.map(|(pending, _)| pending)
    }

    /// Caches the count of pending deletions until `expires`.
    pub(crate) fn cache_count(&self, pending: PendingDeletions, expires: Instant) {
        self.state().pending = Some((pending, expires));
    }

    /// Returns which replicas are due at `time`, the [time of the state](time), under the current `period`.
    pub(crate) fn due(&self, period: Duration, time: Timestamp, backups: BackupsRow, now: Instant) -> DueRanges {
        let mut state = self.state();
        state.set_period(period);
        let since = *state.since.get_or_insert(now);
        let reclaimed = state.reclaimed.map(|removed_at| removed_at.saturating_add(period));
        // Once the period has been in effect for its own length, it has elapsed for all earlier removals.
        let period_elapsed = now.duration_since(since) >= period || reclaimed.is_some();
        let superseded_until =
            backups.completed.max(saturating_sub(time, MAX_RETENTION)).min(saturating_sub(time, period));
        state.released = superseded_until.max(state.reclaimed.unwrap_or_default());
        DueRanges {
            retained_from: time.saturating_add(RETAINED / 2),
            released: state.released,
            until: reclaimed.map_or(time, |reclaimed| reclaimed.max(time)),
            beyond: period_elapsed.then(|| time.saturating_add(period)),
        }
    }
}

fn saturating_sub(time: Timestamp, duration: Duration) -> Timestamp {
    Timestamp::EPOCH.saturating_add(time.since(Timestamp::EPOCH).saturating_sub(duration))
}

impl DueRanges {
    /// Returns the latest time at which a replica with this due time is deleted. Replicas that are due are deleted
    /// within seconds.
    fn deletion_time(self, due_time: Timestamp) -> Timestamp {
        if due_time > self.retained_from {
            let removed_at = saturating_sub(due_time, RETAINED);
            return if removed_at <= self.released { self.until } else { removed_at.saturating_add(MAX_RETENTION) };
        }
        if self.beyond.is_some_and(|beyond| due_time > beyond) { self.until } else { due_time.max(self.until) }
    }

    /// Returns up to `limit` replicas of a storage that may be deleted now. Those whose due time has passed begin after `cursor`.
    pub(crate) fn replicas(
        self,
        state: &dyn View,
        (storage, cursor): (StorageId, Option<&DeletedReplica>),
        limit: usize,
    ) -> Result<Vec<DeletedReplica>, ViewError> {
        // A due time from before a rewind would pass for one of a longer period.
        if namespace::rewind::is_redating(state)? {
            return Ok(Vec::new());
        }
        let mut replicas = match cursor {
            Some(_) => query::removals(state, storage, cursor, limit)?,
            None => query::due_deletes(state, storage, self.until, limit)?,
        };
        replicas.retain(|replica| replica.due <= self.until);
        let shortened_range =
            self.beyond.filter(|beyond| *beyond >= self.until).map(|beyond| (beyond, self.retained_from));
        let released_range = (self.retained_from, self.released.saturating_add(RETAINED));
        for (after, until) in shortened_range.into_iter().chain([released_range]) {
            if replicas.len() < limit {
                let block = BlockId::new(InodeId::new(u64::MAX), u32::MAX);
                let generation = GenStamp::new(u64::MAX);
                let cursor = DeletedReplica { due: after, block, generation };
                let page = query::removals(state, storage, Some(&cursor), limit - replicas.len())?;
                replicas.extend(page.into_iter().take_while(|replica| replica.due <= until));
            }
        }
        Ok(replicas)
    }

    /// Returns the oldest replicas of a storage that together free `bytes`, out of the first `limit`. Skips replicas
    /// that a backup needs, and orphans, whose length is unknown.
    pub(crate) fn oldest(
        self,
        state: &dyn View,
        storage: StorageId,
        (mut bytes, limit): (u64, usize),
    ) -> Result<Vec<DeletedReplica>, ViewError> {
        let mut replicas = Vec::new();
        for (replica, length) in query::removals_with_lengths(state, storage, None, limit)? {
            if bytes > 0 && replica.due <= self.retained_from && length > ByteSize::ZERO {
                bytes = bytes.saturating_sub(length.get());
                replicas.push(replica);
            }
        }
        Ok(replicas)
    }
}

impl PendingDeletions {
    /// Adds the pending deletions of one storage.
    pub(crate) fn add(&mut self, state: &dyn View, storage: StorageId, due: DueRanges) -> Result<(), ViewError> {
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

/// Returns the current time for deciding what is due. It is not before any removal in the state, even if the local
/// clock is behind an earlier leader's clock.
pub(crate) fn time(state: &dyn View, now: Timestamp) -> Result<Timestamp, ViewError> {
    Ok(query::time(state)?.max(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Timestamp {
        Timestamp::EPOCH.saturating_add(SECOND * u32::try_from(seconds).expect("seconds fit in u32"))
    }

    /// Returns whether `due` covers a replica that was removed at `removed_at` with a grace period of `period`.
    fn is_due(due: DueRanges, removed_at: u64, period: u64) -> bool {
        let due_time = at(removed_at + period);
        due_time <= due.until || due.beyond.is_some_and(|beyond| due_time > beyond)
    }

    #[test]
    fn shorter_period_applies_to_earlier_removals() {
        let grace = GracePeriod::default();
        let start = Instant::now();
        let due = |period: u32, now: u32| {
            grace.due(SECOND * period, at(now.into()), BackupsRow::default(), start + SECOND * now)
        };
        assert!(!is_due(due(600, 1000), 900, 600) && is_due(due(600, 1000), 400, 600));
        // The period is shortened at 1000. A removal at that moment waits for the new period, like later ones.
        assert!(!is_due(due(10, 1000), 1000, 600));
        assert!(!is_due(due(10, 1009), 1000, 600));
        assert!(is_due(due(10, 1010), 1000, 600) && !is_due(due(10, 1010), 1001, 10));
        assert!(is_due(due(0, 1011), 1011, 600), "a zero period makes removals due immediately");
        assert!(!is_due(due(600, 1012), 1011, 600), "a longer period applies to later removals");
    }

    #[test]
    fn retention_ends_with_backup_timeout_or_reclaim() {
        let grace = GracePeriod::default();
        let start = Instant::now();
        let period = SECOND * 10;
        let is_due = |now: u32, backup| {
            let backups = BackupsRow { attempted: at(backup), completed: at(backup) };
            let due = grace.due(period, at(now.into()), backups, start + SECOND * now);
            due.deletion_time(at(1000).saturating_add(RETAINED)) == due.until
        };
        assert!(!is_due(1001, 900) && !is_due(5000, 900), "only the older backup exists");
        assert!(!is_due(1005, 1002) && is_due(1010, 1002), "the grace period still applies");
        assert!(is_due(1000 + 7 * 86_400, 900));
        grace.reclaim(period, at(1003));
        assert!(is_due(1004, 900));
    }

    #[test]
    fn reclaim_makes_only_earlier_removals_due() {
        let grace = GracePeriod::default();
        let start = Instant::now();
        let due = |now: u32| grace.due(SECOND * 600, at(now.into()), BackupsRow::default(), start + SECOND * now);
        grace.reclaim(SECOND * 600, at(1000));
        for now in 1001..1700 {
            assert!(is_due(due(now), 1000, 600) && is_due(due(now), 1000, 86_400), "{now}");
            assert!(!is_due(due(now), now.into(), 600), "{now}");
        }
        assert!(!is_due(due(1100), 1001, 600));
    }
}
