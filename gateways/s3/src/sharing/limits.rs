//! The limits that an operator sets on the requests and the bandwidth of users and buckets. Each gateway counts alone.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rate_limit::{Rate, RateLimiter};
use serde::{Deserialize, Serialize};
use types::ByteSize;

/// The name of the limit for each user or bucket that has none of its own.
const DEFAULT: &str = "*";
/// Bandwidth is counted in this unit, so that any limit fits a [`Rate`].
const UNIT: u64 = 1024;
/// The time for which the transfers in progress may have to wait before further requests are refused.
const MAX_BACKLOG: Duration = Duration::from_secs(1);
/// The largest piece of a limited body, and the least number of pieces in a second.
const MAX_PIECE: usize = 64 << 10;
const PIECES_PER_SECOND: u64 = 64;

/// The limits of a gateway, by the name or uid of a user and by the name of a bucket. `*` stands for each of the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct S3Limits {
    pub users: BTreeMap<String, S3Limit>,
    pub buckets: BTreeMap<String, S3Limit>,
}

/// The limits of one user or bucket. An absent value is unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct S3Limit {
    /// The requests per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<NonZeroU32>,
    /// The bytes per second of request and response bodies together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<ByteSize>,
}

impl S3Limits {
    pub(crate) fn is_empty(&self) -> bool {
        self.users.is_empty() && self.buckets.is_empty()
    }

    /// Returns the first problem, with the key that has it.
    pub(crate) fn check(&self) -> Result<(), String> {
        for name in self.buckets.keys().filter(|name| *name != DEFAULT) {
            types::names::check_bucket(name).map_err(|problem| format!("limits.buckets.{name:?}: {problem}"))?;
        }
        for (kind, limits) in [("users", &self.users), ("buckets", &self.buckets)] {
            let is_too_low = |(_, limit): &(_, &S3Limit)| limit.bandwidth.is_some_and(|rate| rate.get() < UNIT);
            if let Some((name, _)) = limits.iter().find(is_too_low) {
                return Err(format!("limits.{kind}.{name:?}.bandwidth must be at least 1KiB"));
            }
        }
        Ok(())
    }
}

/// The counters of one [`S3Limit`]. Each allows a burst of one second.
#[derive(Debug)]
struct LimitCounters {
    requests: Option<RateLimiter<Arc<str>>>,
    bandwidth: Option<RateLimiter<Arc<str>>>,
    piece: usize,
}

/// The counters of the limits of all users, or of all buckets.
#[derive(Debug)]
pub(super) struct LimitTable(BTreeMap<String, Arc<LimitCounters>>);

impl LimitTable {
    pub(super) fn new(limits: &BTreeMap<String, S3Limit>) -> Self {
        let limiter = |per_second| RateLimiter::new(Rate { per_second, burst: per_second });
        let counters = |limit: &S3Limit| LimitCounters {
            requests: limit.requests.map(|requests| limiter(requests.get())),
            bandwidth: limit.bandwidth.map(|rate| limiter(u32::try_from(rate.get() / UNIT).unwrap_or(u32::MAX))),
            piece: limit
                .bandwidth
                .map_or(usize::MAX, |rate| (rate.get() / PIECES_PER_SECOND).min(MAX_PIECE as u64) as usize),
        };
        Self(limits.iter().map(|(name, limit)| (name.clone(), Arc::new(counters(limit)))).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the allowance of a user or a bucket. A limit for its `id` precedes one for its `name`.
    pub(super) fn allowance(&self, id: &str, name: Option<&str>) -> Option<Allowance> {
        let counters = [Some(id), name, Some(DEFAULT)].into_iter().flatten().find_map(|key| self.0.get(key))?;
        Some(Allowance { counters: Arc::clone(counters), id: id.into() })
    }
}

/// What one user or bucket may use.
#[derive(Debug, Clone)]
pub(super) struct Allowance {
    counters: Arc<LimitCounters>,
    id: Arc<str>,
}

impl Allowance {
    /// Counts a request, or returns the name of the limit that refuses it.
    pub(super) fn admit(&self, now: Instant) -> Result<(), &'static str> {
        if self.charge(0, now) > MAX_BACKLOG {
            return Err("bandwidth");
        }
        let is_admitted = self.counters.requests.as_ref().is_none_or(|limiter| limiter.admit(self.id.clone(), now));
        if is_admitted { Ok(()) } else { Err("requests") }
    }

    pub(super) fn refund(&self, now: Instant) {
        self.counters.requests.iter().for_each(|limiter| limiter.refund(self.id.clone(), now));
    }

    /// Counts bytes, and returns the time that must pass before they are within the limit.
    pub(super) fn charge(&self, bytes: u64, now: Instant) -> Duration {
        let charge = |limiter: &RateLimiter<_>| limiter.charge(self.id.clone(), bytes as f64 / UNIT as f64, now);
        self.counters.bandwidth.as_ref().map_or(Duration::ZERO, charge)
    }

    /// Returns the number of bytes to charge at once. Small pieces keep the backlog of concurrent transfers short.
    pub(super) fn piece(&self) -> usize {
        self.counters.piece
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(text: &str) -> Result<S3Limits, String> {
        let limits: S3Limits = serde_json::from_str(text).map_err(|error| error.to_string())?;
        limits.check().map(|()| limits)
    }

    #[test]
    fn most_specific_limit_applies_to_each_user_alone() {
        let text = r#"{"users": {"*": {"requests": 2}, "ann": {"requests": 3}, "7": {"requests": 4}, "free": {}}}"#;
        let table = LimitTable::new(&limits(text).expect("valid").users);
        let now = Instant::now();
        let admitted = |(id, name)| {
            let allowance = table.allowance(id, name).expect("there is a default");
            (0..10).filter(|_| allowance.admit(now).is_ok()).count()
        };
        let users = [("1", None), ("2", Some("bob")), ("3", Some("ann")), ("7", Some("ann")), ("8", Some("free"))];
        assert_eq!(users.map(admitted), [2, 2, 3, 4, 10]);
    }

    #[test]
    fn long_backlog_of_bytes_refuses_requests() {
        let table = LimitTable::new(&limits(r#"{"buckets": {"logs": {"bandwidth": "1MiB"}}}"#).expect("valid").buckets);
        assert!(table.allowance("other", None).is_none());
        let allowance = table.allowance("logs", None).expect("it has a limit");
        let now = Instant::now();
        assert!(allowance.charge(3 << 19, now).abs_diff(Duration::from_millis(500)) < Duration::from_millis(1));
        assert_eq!(allowance.admit(now), Ok(()));
        allowance.charge(1 << 20, now);
        assert_eq!([allowance.admit(now), allowance.admit(now + MAX_BACKLOG)], [Err("bandwidth"), Ok(())]);
    }

    #[test]
    fn invalid_limits_are_refused_and_huge_ones_work() {
        for text in [
            r#"{"users": {"a": {"requests": 0}}}"#,
            r#"{"users": {"a": {"requests": -1}}}"#,
            r#"{"users": {"a": {"bandwidth": "1023B"}}}"#,
            r#"{"users": {"a": {"bytes": "1MiB"}}}"#,
            r#"{"buckets": {"Logs/*": {}}}"#,
            r#"{"groups": {}}"#,
        ] {
            assert!(limits(text).is_err(), "{text}");
        }
        let huge = limits(r#"{"users": {"*": {"requests": 4294967295, "bandwidth": "9000TiB"}}}"#).expect("valid");
        let allowance = LimitTable::new(&huge.users).allowance("1", None).expect("there is a default");
        assert_eq!(allowance.admit(Instant::now()), Ok(()));
        assert!(allowance.charge(64 << 10, Instant::now()) < Duration::from_millis(1));
    }
}
