//! The leader's memory of its contacts with the directory: what is due, what has failed, and which names were missed.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use proto::v1;

use super::plan::{AccountName, SkippedEntry};

/// The time for which a name that could not be imported is not looked up again.
const MISS_LIFETIME: Duration = Duration::from_secs(10);
/// The interval between contacts with a directory that answers, so that an outage is noticed between refreshes.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// The interval between contacts with a directory that fails, and between refreshes that the cluster cannot take.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The time after which a refresh that has failed, or has held back departures, is repeated.
const REFRESH_RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The time for which a requested name that conflicts is reported, and tried again by each refresh.
const REQUEST_LIFETIME: Duration = Duration::from_secs(3600);
/// The maximum number of such names.
const MAX_REQUESTS: usize = 1000;
/// The number of conflicts that the status describes.
const REPORTED_CONFLICTS: usize = 16;

#[derive(Debug)]
pub(super) struct SyncProgress {
    /// The configured interval, which also limits all other waits.
    refresh_interval: Duration,
    next_refresh: Option<Instant>,
    next_probe: Option<Instant>,
    contact_error: Option<String>,
    /// The error of the last refresh, which a successful probe must not hide.
    refresh_error: Option<String>,
    /// The reason why the departures of the last refresh were not applied.
    held_back: Option<String>,
    conflicts: BTreeMap<AccountName, String>,
    /// The times at which names that conflict were last requested.
    requests: BTreeMap<AccountName, Instant>,
    /// The times until which names are not looked up. The rate of lookups bounds their number.
    misses: HashMap<AccountName, Instant>,
}

impl SyncProgress {
    pub(super) fn new(refresh_interval: Duration) -> Self {
        Self {
            refresh_interval,
            next_refresh: None,
            next_probe: None,
            contact_error: None,
            refresh_error: None,
            held_back: None,
            conflicts: BTreeMap::new(),
            requests: BTreeMap::new(),
            misses: HashMap::new(),
        }
    }

    pub(super) fn status(&self, source: String) -> v1::DirectoryStatus {
        let conflicts = self.conflicts.iter().take(REPORTED_CONFLICTS);
        v1::DirectoryStatus {
            source,
            error: self.contact_error.as_ref().or(self.refresh_error.as_ref()).cloned().unwrap_or_default(),
            discarded_round: self.held_back.clone().unwrap_or_default(),
            conflicts: conflicts.map(|(name, reason)| format!("{name}: {reason}")).collect(),
            conflict_count: self.conflicts.len() as u64,
        }
    }

    pub(super) fn is_refresh_due(&self, now: Instant) -> bool {
        self.next_refresh.is_none_or(|next| next <= now)
    }

    pub(super) fn is_probe_due(&self, now: Instant) -> bool {
        self.next_probe.is_none_or(|next| next <= now)
    }

    /// Records the result of any lookup. Returns whether an outage has begun or ended with it.
    pub(super) fn record_contact(&mut self, error: Option<String>, now: Instant) -> bool {
        self.next_probe = Some(self.after(now, if error.is_some() { RETRY_INTERVAL } else { PROBE_INTERVAL }));
        let has_changed = self.contact_error.is_some() != error.is_some();
        self.contact_error = error;
        has_changed
    }

    /// Records a round, with the reason why its departures were held back. Returns whether that reason has changed.
    pub(super) fn record_refresh(
        &mut self,
        conflicts: Vec<SkippedEntry>,
        held_back: Option<String>,
        now: Instant,
    ) -> bool {
        let wait = if held_back.is_some() { REFRESH_RETRY_INTERVAL } else { self.refresh_interval };
        self.next_refresh = Some(self.after(now, wait));
        self.refresh_error = None;
        self.conflicts = conflicts.into_iter().collect();
        std::mem::replace(&mut self.held_back, held_back) != self.held_back
    }

    pub(super) fn record_failed_refresh(&mut self, error: String, now: Instant) {
        self.next_refresh = Some(self.after(now, REFRESH_RETRY_INTERVAL));
        self.refresh_error = Some(error);
    }

    pub(super) fn postpone_refresh(&mut self, now: Instant) {
        self.next_refresh = Some(self.after(now, RETRY_INTERVAL));
    }

    pub(super) fn is_recent_miss(&self, name: &AccountName, now: Instant) -> bool {
        self.misses.get(name).is_some_and(|until| now < *until)
    }

    /// Records that a requested name was not imported, because it is absent or because of a conflict.
    pub(super) fn record_miss(&mut self, name: AccountName, conflict: Option<String>, now: Instant) {
        self.misses.retain(|_, until| now < *until);
        self.misses.insert(name.clone(), self.after(now, MISS_LIFETIME));
        if let Some(reason) = conflict.filter(|_| self.requests.len() < MAX_REQUESTS) {
            self.requests.insert(name.clone(), now);
            self.conflicts.insert(name, reason);
        }
    }

    /// Returns the recently requested names that conflict, which a refresh must try again.
    pub(super) fn conflicting_requests(&mut self, now: Instant) -> Vec<AccountName> {
        self.requests.retain(|_, requested| now < *requested + REQUEST_LIFETIME);
        self.requests.keys().cloned().collect()
    }

    fn after(&self, now: Instant, wait: Duration) -> Instant {
        now + wait.min(self.refresh_interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(300);

    #[test]
    fn failed_refresh_is_repeated_sooner_and_reported_until_one_succeeds() {
        let mut progress = SyncProgress::new(INTERVAL);
        let now = Instant::now();
        assert!(progress.is_refresh_due(now) && progress.is_probe_due(now));
        assert!(progress.record_contact(Some("down".to_owned()), now));
        progress.record_failed_refresh("down".to_owned(), now);
        assert!(!progress.is_probe_due(now) && progress.is_probe_due(now + RETRY_INTERVAL));
        assert!(!progress.is_refresh_due(now) && progress.is_refresh_due(now + REFRESH_RETRY_INTERVAL));
        assert!(progress.record_contact(None, now));
        assert_eq!(progress.status(String::new()).error, "down");
        progress.record_refresh(Vec::new(), None, now);
        assert_eq!(progress.status(String::new()).error, "");
        assert!(!progress.is_refresh_due(now + REFRESH_RETRY_INTERVAL) && progress.is_refresh_due(now + INTERVAL));
    }

    #[test]
    fn misses_and_requested_conflicts_are_bounded_and_expire() {
        let mut progress = SyncProgress::new(INTERVAL);
        let now = Instant::now();
        let name = |number: usize| AccountName::User(format!("user{number}"));
        (0..=MAX_REQUESTS).for_each(|number| progress.record_miss(name(number), Some("taken".to_owned()), now));
        assert!(progress.is_recent_miss(&name(0), now) && !progress.is_recent_miss(&name(0), now + MISS_LIFETIME));
        assert!(!progress.is_recent_miss(&AccountName::Group("user0".to_owned()), now));
        let status = progress.status(String::new());
        assert_eq!((status.conflicts.len(), status.conflict_count), (REPORTED_CONFLICTS, MAX_REQUESTS as u64));
        assert_eq!(progress.conflicting_requests(now).len(), MAX_REQUESTS);
        assert!(progress.conflicting_requests(now + REQUEST_LIFETIME).is_empty());
    }
}
