//! An immutable snapshot of all volumes, shared by all placement decisions.
//!
//! It is rebuilt immediately when a datanode stops or loses a volume. Changes in free space, timeouts and new or
//! returning datanodes become visible when it expires. Its lifetime grows with the number of volumes, so that
//! rebuilding takes a small, constant share of the time.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use namespace::margin::Outages;
use namespace::repair::{ClusterFacts, Purpose, VolumeFacts};
use nonpoison::Mutex;
use types::{ByteSize, StorageId};

const LIFETIME_PER_VOLUME: Duration = Duration::from_micros(80);
const MIN_LIFETIME: Duration = Duration::from_millis(20);
const MAX_LIFETIME: Duration = Duration::from_secs(3);

/// The facts about all volumes. The three views differ only in the timeout after which a datanode is dead.
#[derive(Debug)]
pub(crate) struct Topology {
    /// The facts with the timeout `dead_after`, for the counts of redundancy and for new blocks.
    pub(crate) health: Arc<ClusterFacts>,
    /// The facts with the timeout `repair_after`, for repair.
    pub(crate) repair: Arc<ClusterFacts>,
    /// The facts with the timeout `rebuild_delay`, for stripes with a comfortable margin.
    pub(crate) delayed: Arc<ClusterFacts>,
    /// The datanodes and volumes that do not count in any margin.
    pub(crate) outages: Outages,
    /// Changes whenever the set of volumes does.
    pub(crate) version: u64,
    /// For each [`Purpose`], the volumes by decreasing usable space.
    pub(super) by_space: [OnceLock<Vec<(ByteSize, StorageId)>>; 2],
}

impl Topology {
    /// Returns the volumes that have space for a block. The others are not visited, so a full cluster rejects a write
    /// quickly.
    pub(super) fn with_space(&self, purpose: Purpose, length: ByteSize) -> impl Iterator<Item = &VolumeFacts> {
        let members = &self.health.members;
        let volumes = self.by_space[purpose as usize].get_or_init(|| {
            let mut volumes: Vec<_> = members
                .iter()
                .map(|(storage, member)| (self.health.usable_space(&member.candidate, purpose), *storage))
                .collect();
            volumes.sort_by_key(|(space, _)| Reverse(*space));
            volumes
        });
        volumes.iter().take_while(move |(space, _)| *space >= length).map(|(_, storage)| &members[storage])
    }
}

#[derive(Debug, Default)]
pub(super) struct TopologyCache {
    version: AtomicU64,
    /// The oldest version that may still be used.
    required: AtomicU64,
    /// The cached topology, and the time at which it expires.
    current: Mutex<Option<(Arc<Topology>, Instant)>>,
}

impl TopologyCache {
    /// Records a change that the next decision must see. Must be called after the change, or under the lock that protects it.
    pub(super) fn invalidate(&self) {
        self.note_arrival();
        self.require_arrivals();
    }

    /// Records that a datanode has joined or returned. Thousands do so at once after a start, and it is safe to ignore them briefly.
    pub(super) fn note_arrival(&self) {
        self.version.fetch_add(1, Ordering::SeqCst);
    }

    /// Makes the next decision see all changes so far.
    pub(super) fn require_arrivals(&self) {
        self.required.fetch_max(self.version.load(Ordering::SeqCst), Ordering::SeqCst);
    }

    /// Returns the current topology. `build` receives the version for a new one.
    pub(super) fn get(&self, build: impl FnOnce(u64) -> Topology) -> Arc<Topology> {
        let mut current = self.current.lock();
        let version = self.version.load(Ordering::SeqCst);
        let required = self.required.load(Ordering::SeqCst);
        let now = Instant::now();
        let built = match current.as_mut().filter(|(topology, _)| topology.version >= required) {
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
