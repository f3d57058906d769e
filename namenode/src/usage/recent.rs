//! The requests of the last seconds, by user and client.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use types::SessionId;

use super::request::RequestSums;

/// Reports cover the previous period and the current one.
const PERIOD: Duration = Duration::from_secs(5);
/// The number of pairs of a user and a stream in a period beyond which the further streams of each user share one entry. Beyond twice
/// as many, further users are left out.
const MAX_ENTRIES: usize = 16_384;
/// A user saturates this member if it keeps half a thread busy, or this many requests waiting on average.
const SATURATING_REQUESTS: u32 = 32;
/// The pause after which a user no longer saturates it.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The requests that one stream has carried for a user.
#[derive(Debug, Clone)]
pub(crate) struct RecentClient {
    pub(crate) address: Arc<str>,
    pub(crate) session: Option<SessionId>,
    pub(crate) sums: RequestSums,
    last_seen: Instant,
}

#[derive(Debug)]
pub(crate) struct RecentUser {
    pub(crate) uid: u32,
    /// The time that the sums cover.
    pub(crate) span: Duration,
    pub(crate) sums: RequestSums,
    /// The one with the most requests comes first.
    pub(crate) clients: Vec<RecentClient>,
}

impl RecentUser {
    pub(crate) fn is_saturating(&self, now: Instant) -> bool {
        (self.sums.busy * 2 >= self.span || self.sums.waited >= self.span * SATURATING_REQUESTS)
            && self.clients.iter().any(|client| now.duration_since(client.last_seen) < MAX_PAUSE)
    }
}

#[derive(Debug)]
pub(super) struct RecentRequests {
    /// The previous and the current period, by user and stream.
    periods: [BTreeMap<(u32, u64), RecentClient>; 2],
    period_start: Instant,
}

impl RecentRequests {
    pub(super) fn new(now: Instant) -> Self {
        Self { periods: Default::default(), period_start: now }
    }

    fn advance(&mut self, now: Instant) {
        let elapsed = now.duration_since(self.period_start);
        if elapsed >= 2 * PERIOD {
            *self = Self::new(now);
        } else if elapsed >= PERIOD {
            self.periods = [std::mem::take(&mut self.periods[1]), BTreeMap::new()];
            self.period_start += PERIOD;
        }
    }

    pub(super) fn record(
        &mut self,
        user: u32,
        (stream, address, session): (u64, &Arc<str>, Option<SessionId>),
        sums: RequestSums,
        now: Instant,
    ) {
        self.advance(now);
        let current = &mut self.periods[1];
        // No stream has the id 0.
        let key = (user, if current.len() < MAX_ENTRIES || current.contains_key(&(user, stream)) { stream } else { 0 });
        if current.len() < 2 * MAX_ENTRIES || current.contains_key(&key) {
            let new =
                || RecentClient { address: Arc::clone(address), session, sums: RequestSums::default(), last_seen: now };
            let client = current.entry(key).or_insert_with(new);
            client.sums.add(sums);
            (client.session, client.last_seen) = (session, now);
        }
    }

    pub(super) fn users(&mut self, now: Instant) -> Vec<RecentUser> {
        self.advance(now);
        let [previous, current] = &self.periods;
        let mut clients = current.clone();
        for (key, earlier) in previous {
            clients.entry(*key).and_modify(|client| client.sums.add(earlier.sums)).or_insert_with(|| earlier.clone());
        }
        let span = PERIOD + now.duration_since(self.period_start);
        let mut users: Vec<RecentUser> = Vec::new();
        for ((uid, _), client) in clients {
            if users.last().is_none_or(|user| user.uid != uid) {
                users.push(RecentUser { uid, span, sums: RequestSums::default(), clients: Vec::new() });
            }
            let user = users.last_mut().expect("it was just added");
            user.sums.add(client.sums);
            user.clients.push(client);
        }
        users.iter_mut().for_each(|user| user.clients.sort_by_key(|client| Reverse(client.sums.requests)));
        users.sort_by_key(|user| Reverse(user.sums.busy));
        users
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(recent: &mut RecentRequests, user: u32, stream: u64, busy_millis: u64, now: Instant) {
        let sums = RequestSums { requests: stream, busy: Duration::from_millis(busy_millis), ..Default::default() };
        recent.record(user, (stream, &stream.to_string().into(), None), sums, now);
    }

    #[test]
    fn user_saturates_only_while_its_load_lasts() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut recent = RecentRequests::new(start);
        for second in 0..=12 {
            record(&mut recent, 1, 1, 10, at(second));
            [2, 3].into_iter().for_each(|stream| record(&mut recent, 2, stream, 300, at(second)));
        }
        let mut saturating =
            |now| Vec::from_iter(recent.users(now).iter().map(|user| (user.uid, user.is_saturating(now))));
        assert_eq!(saturating(at(12)), [(2, true), (1, false)]);
        assert_eq!(saturating(at(13)), [(2, false), (1, false)]);
        let busiest = &recent.users(at(13))[0];
        assert_eq!((busiest.span.as_secs(), busiest.sums.requests, &*busiest.clients[0].address), (8, 40, "3"));
        assert!(recent.users(at(20)).is_empty());
    }

    #[test]
    fn streams_and_users_are_bounded() {
        let now = Instant::now();
        let mut recent = RecentRequests::new(now);
        (1..=2 * MAX_ENTRIES as u64).for_each(|stream| record(&mut recent, 0, stream, 1, now));
        assert_eq!(recent.users(now)[0].sums.busy.as_millis(), 2 * MAX_ENTRIES as u128);
        (1..=2 * MAX_ENTRIES as u32).for_each(|user| record(&mut recent, user, 1, 1, now));
        assert_eq!(recent.periods[1].len(), 2 * MAX_ENTRIES);
    }
}
