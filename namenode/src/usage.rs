//! Counts the requests of each user and bucket, in the bounded memory of each member.

mod content;
mod history;
mod recent;
mod request;

use std::sync::Arc;
use std::time::Instant;

use namespace::audit::{AuditSubject, AuditedOperation};
use nonpoison::Mutex;
use prometheus_client::registry::Registry;
use telemetry::{UsageCounter, UsageMetrics};
use types::SessionId;

pub(crate) use self::content::written_bytes;
use self::history::LatencyCounts;
pub(crate) use self::history::{INTERVAL, LoadHistory};
use self::recent::RecentRequests;
pub(crate) use self::recent::RecentUser;
use self::request::RequestSums;
pub(crate) use self::request::{RequestTimes, RequestUsage};

/// The counters by user and by bucket, in the order of [`RequestSums::amounts`].
const COUNTERS: [UsageCounter; 4] = [
    ("requests", "Answered operations"),
    ("written_bytes", "Bytes of content that operations have committed"),
    ("reply_bytes", "Bytes of replies"),
    ("busy_seconds", "Time of the apply thread and of the reader threads that operations have taken"),
];

/// The operations that a stream has answered together. They are summed first, so that the locks are taken once for all of them.
#[derive(Debug, Default)]
pub(crate) struct UsageBatch {
    /// Consecutive operations with the same user and bucket.
    runs: Vec<(u32, Option<String>, RequestSums)>,
    latencies: LatencyCounts,
}

impl UsageBatch {
    /// Adds a request. It also counts for the bucket that `operation` names.
    pub(crate) fn add(
        &mut self,
        usage: &RequestUsage,
        operation: Option<&AuditedOperation>,
        reply_bytes: usize,
        now: Instant,
    ) {
        let bucket = match operation.and_then(|operation| operation.subjects[0].as_ref()) {
            Some(AuditSubject::Key { bucket, .. }) => Some(bucket),
            _ => None,
        };
        let sums = RequestSums::of(usage, reply_bytes);
        match self.runs.last_mut().filter(|(user, last, _)| *user == usage.user && last.as_ref() == bucket) {
            Some((.., run)) => run.add(sums),
            None => self.runs.push((usage.user, bucket.cloned(), sums)),
        }
        usage.times(now).into_iter().for_each(|times| self.latencies.add(times.total()));
    }
}

/// The usage that this member has seen since its start.
#[derive(Debug)]
pub(crate) struct UsageRecorder {
    pub(crate) users: UsageMetrics<u32, 4>,
    pub(crate) buckets: UsageMetrics<String, 4>,
    recent: Mutex<RecentRequests>,
    pub(crate) history: Mutex<LoadHistory>,
}

impl Default for UsageRecorder {
    fn default() -> Self {
        Self {
            users: UsageMetrics::new("user", COUNTERS),
            buckets: UsageMetrics::new("bucket", COUNTERS),
            recent: Mutex::new(RecentRequests::new(Instant::now())),
            history: Mutex::new(LoadHistory::new(Instant::now())),
        }
    }
}

impl UsageRecorder {
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.users.clone()));
        registry.register_collector(Box::new(self.buckets.clone()));
    }

    /// Empties the batch of a stream, which is given by its id, its address and its session.
    pub(crate) fn record(&self, batch: &mut UsageBatch, client: (u64, &Arc<str>, Option<SessionId>), now: Instant) {
        let mut requests = 0;
        for (user, bucket, sums) in batch.runs.drain(..) {
            requests += sums.requests;
            self.users.record(&user, sums.amounts(), now);
            bucket.into_iter().for_each(|bucket| self.buckets.record(&bucket, sums.amounts(), now));
            self.recent.lock().record(user, client, sums, now);
        }
        self.history.lock().record_requests(requests, &std::mem::take(&mut batch.latencies), now);
    }

    /// Returns the users of the last seconds, the busiest first.
    pub(crate) fn recent_users(&self, now: Instant) -> Vec<RecentUser> {
        self.recent.lock().users(now)
    }
}
