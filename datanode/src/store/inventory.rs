//! What a volume holds, in sums: a digest, a number and a size for each bucket, kept up to date with every change and
//! counted anew by a walk, which finds what changed without us.
//!
//! 1. A count holds only if nothing in the bucket changed while it was made.
//! 2. Every change has a number in the log of changes, and what was not heard stays in it. When it overflows, the oldest
//!    go, and the missing numbers tell.

mod operations;

use std::collections::VecDeque;

use nonpoison::{Mutex, MutexGuard};
use types::inventory::{BUCKETS, Bucket, Digest, ReplicaChange, Stored};
use types::{BlockId, GenStamp};

use crate::identity::Usage;

/// Changes that wait to be heard. Whoever missed more compares the whole volume.
const MAX_LOG: usize = 1 << 16;
/// How often a count is tried while others change the bucket.
const ATTEMPTS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Sum {
    digest: Digest,
    replicas: i64,
    bytes: i64,
}

#[derive(Debug, Clone, Copy, Default)]
struct BucketState {
    sum: Sum,
    counted: bool,
    /// Changes that are under way, and how many began or ended so far.
    under_way: u32,
    changes: u64,
}

#[derive(Debug)]
struct Sums {
    buckets: Vec<BucketState>,
    /// Buckets that are not counted yet.
    uncounted: usize,
    /// What the volume held when it was last looked at, and what changed since.
    remembered: Option<Usage>,
    since: Sum,
    /// The number of the first change in the log, and the changes from there on.
    first: u64,
    log: VecDeque<ReplicaChange>,
}

#[derive(Debug)]
pub(super) struct Inventory(Mutex<Sums>);

/// A change of one bucket: while it lives, no count of that bucket holds.
#[derive(Debug)]
pub(super) struct Change<'a> {
    inventory: &'a Inventory,
    bucket: Bucket,
}

/// What a count found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Counted {
    /// Whether something had changed that nobody told of.
    pub(crate) strayed: bool,
    /// The number of replicas that have disappeared.
    pub(crate) lost: u64,
    /// Others kept changing the bucket: to be counted again.
    pub(crate) unsettled: bool,
    /// Files that are not what their names say.
    pub(crate) bad: Vec<(BlockId, GenStamp, String)>,
}

impl Inventory {
    pub(super) fn new(remembered: Option<Usage>) -> Self {
        Self(Mutex::new(Sums {
            buckets: vec![BucketState::default(); BUCKETS],
            uncounted: BUCKETS,
            remembered,
            since: Sum::default(),
            first: 0,
            log: VecDeque::new(),
        }))
    }

    fn sums(&self) -> MutexGuard<'_, Sums> {
        self.0.lock()
    }

    /// To be held from before a file comes, goes or moves until it is told here.
    pub(super) fn change(&self, block: BlockId) -> Change<'_> {
        let bucket = Bucket::of(block);
        let mut sums = self.sums();
        let known = &mut sums.buckets[bucket.index()];
        known.under_way += 1;
        known.changes += 1;
        Change { inventory: self, bucket }
    }

    pub(super) fn push(&self, delta: ReplicaChange) {
        self.sums().push(delta);
    }

    /// The changes of the bucket so far; none while one is under way.
    fn begin_count(&self, bucket: Bucket) -> Option<u64> {
        let known = self.sums().buckets[bucket.index()];
        (known.under_way == 0).then_some(known.changes)
    }

    /// Takes a count, if nothing changed since it began (invariant 1). Returns whether it differs from what was known, and the number of
    /// replicas that are missing.
    fn end_count(&self, bucket: Bucket, begun: u64, sum: Sum) -> Option<(bool, u64)> {
        let mut sums = self.sums();
        let known = &mut sums.buckets[bucket.index()];
        if known.under_way > 0 || known.changes != begun {
            return None;
        }
        let strayed = known.counted && known.sum.digest != sum.digest;
        let lost = if strayed { u64::try_from(known.sum.replicas - sum.replicas).unwrap_or(0) } else { 0 };
        known.sum = sum;
        if !std::mem::replace(&mut known.counted, true) {
            sums.uncounted -= 1;
        }
        if strayed {
            sums.push(ReplicaChange::BucketMismatch(bucket));
        }
        Some((strayed, lost))
    }
}

impl Sums {
    /// Invariant 2.
    fn push(&mut self, delta: ReplicaChange) {
        if self.log.len() >= MAX_LOG {
            self.log.pop_front();
            self.first += 1;
        }
        self.log.push_back(delta);
    }

    /// What is told once until it was heard.
    fn note(&mut self, delta: ReplicaChange) {
        if !self.log.contains(&delta) {
            self.push(delta);
        }
    }

    fn usage(&self) -> Usage {
        let sums = self.buckets.iter().map(|known| known.sum);
        let counted = sums.fold(Sum::default(), |all, sum| Sum {
            digest: all.digest,
            replicas: all.replicas + sum.replicas,
            bytes: all.bytes + sum.bytes,
        });
        let (replicas, bytes) = match self.remembered {
            Some(old) if self.uncounted > 0 => {
                (old.replicas as i64 + self.since.replicas, old.bytes as i64 + self.since.bytes)
            }
            Some(_) | None => (counted.replicas, counted.bytes),
        };
        Usage { replicas: replicas.max(0) as u64, bytes: bytes.max(0) as u64 }
    }
}

impl Change<'_> {
    /// A replica is complete, and takes so much of the disk.
    pub(super) fn stored(&self, stored: &Stored, bytes: u64) {
        self.count(1, bytes as i64, |digest| digest.add(stored));
        self.inventory.push(ReplicaChange::Stored(*stored));
    }

    /// A file is gone; `stored` is what it said of itself.
    pub(super) fn deleted(&self, block: BlockId, generation: GenStamp, stored: Option<&Stored>, bytes: u64) {
        self.count(-1, -(bytes as i64), |digest| stored.into_iter().for_each(|stored| digest.remove(stored)));
        self.inventory.push(ReplicaChange::Deleted { block, generation });
    }

    fn count(&self, replicas: i64, bytes: i64, digest: impl FnOnce(&mut Digest)) {
        let mut sums = self.inventory.sums();
        sums.since.replicas += replicas;
        sums.since.bytes += bytes;
        let sum = &mut sums.buckets[self.bucket.index()].sum;
        sum.replicas += replicas;
        sum.bytes += bytes;
        digest(&mut sum.digest);
    }
}

impl Drop for Change<'_> {
    fn drop(&mut self) {
        let mut sums = self.inventory.sums();
        let known = &mut sums.buckets[self.bucket.index()];
        known.under_way -= 1;
        known.changes += 1;
    }
}
