//! The parameters of a run, such as the group size and the fault rates, derived from its seed.

use std::time::Duration;

use crate::seeded_rng::SeededRng;

/// The parameters of one run. All probabilities are per million.
#[derive(Debug, Clone)]
pub(crate) struct SimPlan {
    pub(crate) members: u64,
    pub(crate) clients: u64,
    /// The duration of the phase with faults.
    pub(crate) fault_duration: Duration,
    pub(crate) tick: Duration,
    pub(crate) loss: u64,
    pub(crate) duplication: u64,
    /// The probability that a message is delayed for long enough to be reordered.
    pub(crate) long_delay: u64,
    /// The probability of a crash at each write, sync, flush or installation step.
    pub(crate) crash_at_io: u64,
    /// The probability that a snapshot file is corrupted in transit.
    pub(crate) corruption: u64,
    /// The maximum time between two injected faults.
    pub(crate) fault_interval: Duration,
    pub(crate) sync: Duration,
    pub(crate) flush_interval: Duration,
    pub(crate) truncate_entries: u64,
    pub(crate) log_keep: u64,
    pub(crate) snapshot_expiry: Duration,
    /// The maximum number of concurrent operations of one client.
    pub(crate) outstanding: usize,
    /// The maximum pause of a client between two operations.
    pub(crate) think_time: Duration,
}

impl SimPlan {
    pub(crate) fn generate(rng: &mut SeededRng) -> Self {
        let millis = |rng: &mut SeededRng, low, high| Duration::from_millis(rng.between(low, high));
        Self {
            members: rng.one_of(&[3, 3, 3, 4, 5, 5, 6, 7]),
            clients: rng.between(2, 6),
            fault_duration: millis(rng, 4_000, 12_000),
            tick: Duration::from_millis(10),
            loss: rng.one_of(&[0, 1_000, 20_000, 100_000]),
            duplication: rng.one_of(&[0, 1_000, 30_000]),
            long_delay: rng.one_of(&[0, 5_000, 50_000]),
            crash_at_io: rng.one_of(&[0, 200, 2_000, 10_000]),
            corruption: rng.one_of(&[0, 50_000]),
            fault_interval: millis(rng, 100, 2_000),
            sync: millis(rng, 1, 8),
            flush_interval: millis(rng, 50, 1_500),
            truncate_entries: rng.one_of(&[1, 10, 100]),
            log_keep: rng.one_of(&[0, 0, 1 << 10, 64 << 10, 1 << 30]),
            snapshot_expiry: millis(rng, 300, 5_000),
            outstanding: rng.between(1, 5) as usize,
            think_time: millis(rng, 2, 60),
        }
    }

    /// Sets all fault probabilities to zero.
    pub(crate) const fn heal(&mut self) {
        (self.loss, self.duplication, self.long_delay) = (0, 0, 0);
        (self.crash_at_io, self.corruption) = (0, 0);
    }
}
