//! Limits the attempts to convert an inline file to blocks, which a concurrent change of its content defeats.

use std::time::{Duration, Instant};

use bytes::Bytes;

/// The number of attempts that may fail although no other client has changed the content.
const MAX_ATTEMPTS: usize = 8;

/// The attempts that one operation has left.
///
/// A conversion takes several round trips, and an inline write only one, so a busy appender can defeat any number of them. Such an
/// attempt is free until the timeout of the operation.
#[derive(Debug)]
pub(super) struct ConversionBudget {
    started: Instant,
    timeout: Duration,
    attempts: usize,
    last_missed: Option<Bytes>,
}

impl ConversionBudget {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { started: Instant::now(), timeout, attempts: 0, last_missed: None }
    }

    pub(super) const fn is_spent(&self) -> bool {
        self.attempts >= MAX_ATTEMPTS
    }

    /// Records an attempt. `missed` is the content that it has read, if the file had another by the time of its commit.
    pub(super) fn record(&mut self, missed: Option<Bytes>, now: Instant) {
        let is_free = missed.is_some() && missed != self.last_missed && now - self.started < self.timeout;
        self.attempts += usize::from(!is_free);
        self.last_missed = missed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lost_races_before_the_timeout_are_free() {
        const TIMEOUT: Duration = Duration::from_secs(3600);
        let attempts = |missed: fn(u8) -> Option<u8>, elapsed| {
            let mut budget = ConversionBudget::new(TIMEOUT);
            (1..=u8::MAX).find(|number| {
                budget.record(missed(*number).map(|byte| Bytes::from(vec![byte])), budget.started + elapsed);
                budget.is_spent()
            })
        };
        assert_eq!(attempts(Some, Duration::ZERO), None);
        assert_eq!(attempts(Some, TIMEOUT), Some(8));
        assert_eq!(attempts(|_| None, Duration::ZERO), Some(8));
        assert_eq!(attempts(|_| Some(0), Duration::ZERO), Some(9));
    }
}
