//! One immutable picture of all volumes, which every decision shares.
//!
//! It is rebuilt at once when a datanode registers, returns, stops or loses a volume. Free space and growing silence appear when it
//! expires. Its lifetime grows with the number of volumes, so that rebuilding takes a small, constant share of the time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use namespace::margin::Outages;
use namespace::repair::Facts;
use nonpoison::Mutex;

const LIFETIME_PER_VOLUME: Duration = Duration::from_micros(80);
const MIN_LIFETIME: Duration = Duration::from_millis(20);
const MAX_LIFETIME: Duration = Duration::from_secs(3);

/// The facts about all volumes. The three views differ only in the silence after which a datanode is dead.
#[derive(Debug)]
pub(crate) struct Topology {
    /// `dead_after`, for the counts of redundancy and for new blocks.
    pub(crate) health: Arc<Facts>,
    /// `repair_after`.
    pub(crate) repair: Arc<Facts>,
    /// `rebuild_delay`, for stripes with a comfortable margin.
    pub(crate) delayed: Arc<Facts>,
    /// The datanodes and volumes that do not count in any margin.
    pub(crate) outages: Outages,
    /// Changes whenever the set of volumes does.
    pub(crate) version: u64,
}

#[derive(Debug, Default)]
pub(super) struct TopologyCache {
    version: AtomicU64,
    /// With the time at which it expires.
    current: Mutex<Option<(Arc<Topology>, Instant)>>,
}

impl TopologyCache {
    /// Must be called after the change, or under the lock that protects it.
    pub(super) fn invalidate(&self) {
        self.version.fetch_add(1, Ordering::SeqCst);
    }

    /// Returns the current topology. `build` receives the version for a new one.
    pub(super) fn get(&self, build: impl FnOnce(u64) -> Topology) -> Arc<Topology> {
        let mut current = self.current.lock();
        let version = self.version.load(Ordering::SeqCst);
        let now = Instant::now();
        let built = match current.as_mut().filter(|(topology, _)| topology.version == version) {
            Some((topology, expires)) if now < *expires => return topology.clone(),
            Some((topology, expires)) if now < *expires + lifetime(topology) => {
                // It has only just expired, so other threads use it instead of waiting.
                *expires = now + lifetime(topology);
                drop(current);
                let built = build(version);
                current = self.current.lock();
                built
            }
            Some(_) | None => build(version),
        };
        let built = Arc::new(built);
        let previous = current.replace((built.clone(), Instant::now() + lifetime(&built)));
        // Freeing a large topology takes milliseconds.
        drop(current);
        drop(previous);
        built
    }
}

fn lifetime(topology: &Topology) -> Duration {
    (LIFETIME_PER_VOLUME * topology.health.members.len() as u32).clamp(MIN_LIFETIME, MAX_LIFETIME)
}
