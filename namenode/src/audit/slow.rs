//! The log of slow requests. Its lines go to the log of the process.

use std::time::{Duration, Instant};

use proto::v1;
use rate_limit::{Rate, RateLimiter};
use tracing::warn;
use types::{Code, Printable};

use crate::usage::RequestTimes;

/// The lines of each user, so that a flood neither fills the log nor hides the requests of others, and those of all users together.
const USER_RATE: Rate = Rate { per_second: 1, burst: 10 };
const TOTAL_RATE: Rate = Rate { per_second: 20, burst: 100 };

/// Limits the number of lines.
#[derive(Debug)]
pub(super) struct SlowLogLimit {
    users: RateLimiter<u32>,
    total: RateLimiter<()>,
}

impl SlowLogLimit {
    pub(super) fn new() -> Self {
        Self { users: RateLimiter::new(USER_RATE), total: RateLimiter::new(TOTAL_RATE) }
    }

    pub(super) fn admit(&self, user: u32, now: Instant) -> bool {
        self.users.admit(user, now) && self.total.admit((), now)
    }
}

/// Logs a request that counts for `uid`, whose name is `user`.
pub(super) fn log(entry: &v1::AuditEntry, error_code: Option<Code>, (uid, user): (u32, &str), times: RequestTimes) {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    warn!(
        operation = %entry.operation,
        result = %error_code.map_or("ok", Code::name),
        uid,
        user,
        path = Printable::new(&entry.subject).to_string(),
        from = %entry.from,
        total_ms = millis(times.total()),
        turn_ms = millis(times.turn),
        pipeline_ms = millis(times.pipeline),
        execution_ms = millis(times.execution),
        "slow request"
    );
}
