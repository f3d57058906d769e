//! Measures how long the disks of a pipeline take to start a replica, so that the writer can evict a hanging hop.

use nonpoison::{Mutex, MutexGuard};
use tokio::time::Instant;
use transfer::Alive;
use transfer::message::MAX_HOPS;

#[derive(Debug)]
pub(super) struct SetupProgress(Mutex<SetupTimes>);

#[derive(Debug)]
struct SetupTimes {
    /// The start of the wait for the local disk, or `None` once it has responded.
    waiting_since: Option<Instant>,
    /// The store times of the downstream hops, as in [`Alive`].
    downstream: Vec<u32>,
}

impl SetupProgress {
    pub(super) fn new() -> Self {
        Self(Mutex::new(SetupTimes { waiting_since: Some(Instant::now()), downstream: Vec::new() }))
    }

    fn times(&self) -> MutexGuard<'_, SetupTimes> {
        self.0.lock()
    }

    pub(super) fn mark_local_ready(&self) {
        self.times().waiting_since = None;
    }

    pub(super) fn waits_for_disk(&self) -> bool {
        self.times().waiting_since.is_some()
    }

    pub(super) fn set_downstream(&self, mut downstream: Vec<u32>) {
        downstream.truncate(MAX_HOPS - 1);
        self.times().downstream = downstream;
    }

    pub(super) fn report(&self) -> Alive {
        let times = self.times();
        let own = times.waiting_since.map_or(0, |since| u32::try_from(since.elapsed().as_micros()).unwrap_or(u32::MAX));
        Alive { store_times: [&[own], &times.downstream[..]].concat() }
    }
}
