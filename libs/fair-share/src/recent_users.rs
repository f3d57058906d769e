//! Detects whether more than one user is active.

use std::time::{Duration, Instant};

/// The time for which a user counts as active after a request. It spans the pauses of an interactive program, and is much shorter than
/// the interval of a monitoring system.
const ACTIVE_TIME: Duration = Duration::from_secs(2);

/// The times at which the last two different users have sent a request.
#[derive(Debug, Default)]
pub struct RecentUsers {
    latest: Option<(u32, Instant)>,
    previous: Option<Instant>,
}

impl RecentUsers {
    /// Records a request, and returns whether another user is active.
    pub fn record(&mut self, user: u32, now: Instant) -> bool {
        if let Some((other, seen_at)) = self.latest.replace((user, now))
            && other != user
        {
            self.previous = Some(seen_at);
        }
        self.is_shared(now)
    }

    /// Returns whether two users are active.
    pub fn is_shared(&self, now: Instant) -> bool {
        self.previous.is_some_and(|seen_at| now.duration_since(seen_at) < ACTIVE_TIME)
    }

    /// Returns whether any user is active.
    pub fn is_active(&self, now: Instant) -> bool {
        self.latest.is_some_and(|(_, seen_at)| now.duration_since(seen_at) < ACTIVE_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sharing_lasts_while_two_users_are_active() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut users = RecentUsers::default();
        assert!(!users.is_active(start));
        let requests = [(1, 0), (1, 1), (2, 2), (1, 2), (1, 3), (1, 4), (2, 9)];
        let shared = requests.map(|(user, seconds)| users.record(user, at(seconds)));
        assert_eq!(shared, [false, false, true, true, true, false, false]);
        assert!(users.is_active(at(10)) && !users.is_active(at(11)));
    }
}
