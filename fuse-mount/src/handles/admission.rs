//! Decides whether a write may wait in memory.
//!
//! Many programs, shells among them, ignore the result of close(2). So a write is buffered only while it surely fits the cluster and all quotas.
//! Otherwise it is stored at once, and write(2) itself returns the error. In safe mode, files cannot be opened for writing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Attributes, Client, Writable};
use fuser::Errno;
use nonpoison::{Mutex, MutexGuard};
use types::InodeId;
use write_back::{Outage, WriteBack};

use crate::coherence::Coherence;
use crate::model::errno::Failure;

/// How long a sample counts.
const FRESH: Duration = Duration::from_secs(1);
/// The longest time that a write waits for one.
const PATIENCE: Duration = Duration::from_secs(2);
/// A mount uses this fraction of the free space between two samples. The rest is left to other clients.
const SHARE: u64 = 4;
/// A smaller budget is sampled at each `open`, because another client may use it up at any moment.
const LOW: u64 = 64 << 20;
/// Limits in the cache.
const REMEMBERED: usize = 1 << 10;

/// Something that limits the space of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Limit {
    Cluster,
    Quota(InodeId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Budget {
    /// The bytes that may still be buffered, with all their replicas.
    Bytes(u64),
    SafeMode,
}

impl Budget {
    const UNLIMITED: Self = Self::Bytes(u64::MAX);

    fn of_cluster(writable: &Writable) -> Self {
        match &writable.refusal {
            _ if writable.is_safe_mode => Self::SafeMode,
            // Data is kept until datanodes return.
            Some(refusal) if !refusal.is_full => Self::UNLIMITED,
            _ => Self::Bytes(writable.free.get().saturating_mul(writable.replication.into()) / SHARE),
        }
    }

    fn of_directory(directory: &Attributes) -> Self {
        let limit = directory.quota.and_then(|quota| quota.raw_bytes).zip(directory.usage);
        limit.map_or(Self::UNLIMITED, |(limit, usage)| Self::Bytes(limit.saturating_sub(usage.raw_bytes) / SHARE))
    }
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    /// `None`: it must be taken again before its next use.
    taken: Option<Instant>,
    budget: Budget,
}

#[derive(Debug)]
pub(crate) struct Admission {
    client: Client,
    coherence: Arc<Coherence>,
    outage: Arc<Outage>,
    write_back: Arc<WriteBack>,
    samples: Mutex<HashMap<Limit, Sample>>,
}

impl Admission {
    pub(crate) fn new(
        client: Client,
        coherence: Arc<Coherence>,
        outage: Arc<Outage>,
        write_back: Arc<WriteBack>,
    ) -> Self {
        Self { client, coherence, outage, write_back, samples: Mutex::default() }
    }

    fn samples(&self) -> MutexGuard<'_, HashMap<Limit, Sample>> {
        self.samples.lock()
    }

    /// Fails with `EROFS` in safe mode.
    pub(crate) async fn check_writable(&self) -> Result<(), Failure> {
        self.refresh(Limit::Cluster, 1).await;
        match self.samples().get_mut(&Limit::Cluster) {
            Some(Sample { taken, budget: Budget::SafeMode }) => {
                // Writes work again as soon as it ends.
                *taken = None;
                Err(Errno::EROFS.into())
            }
            _ => Ok(()),
        }
    }

    /// Notes that a file below these directories with quotas was opened for writing.
    pub(crate) fn opened(&self, directories: &[InodeId]) {
        let mut samples = self.samples();
        for limit in limits(directories) {
            if let Some(Sample { taken, budget: Budget::Bytes(..LOW) }) = samples.get_mut(&limit) {
                *taken = None;
            }
        }
    }

    /// Returns whether a write may stay in memory, and charges it to the budgets.
    pub(crate) async fn may_buffer(&self, directories: &[InodeId], length: u64, copies: u64) -> bool {
        let charge = length * copies;
        let mut fits = true;
        for limit in limits(directories) {
            self.refresh(limit, copies).await;
            let mut samples = self.samples();
            let Some(sample) = samples.get_mut(&limit) else { continue };
            match &mut sample.budget {
                Budget::Bytes(left) if *left > charge => *left -= charge,
                Budget::Bytes(_) | Budget::SafeMode => (fits, sample.taken) = (false, None),
            }
        }
        // In an outage, written data is kept in memory whatever the limits.
        fits || self.outage.is_declared()
    }

    /// Takes a new sample if the last one is old. Without an answer, the last one stays.
    async fn refresh(&self, limit: Limit, copies: u64) {
        {
            let mut samples = self.samples();
            if samples.len() >= REMEMBERED {
                samples.clear();
            }
            let sample = samples.entry(limit).or_insert(Sample { taken: None, budget: Budget::UNLIMITED });
            if sample.taken.is_some_and(|taken| taken.elapsed() < FRESH) {
                return;
            }
            // Concurrent writes go on with the old budget.
            sample.taken = Some(Instant::now());
        }
        // Boxed, so that the future of every write stays small.
        Box::pin(self.replace_sample(limit, copies)).await;
    }

    async fn replace_sample(&self, limit: Limit, copies: u64) {
        // Read first: data that is stored meanwhile counts twice, rather than not at all.
        let unstored = self.write_back.dirty_bytes().saturating_mul(copies);
        let budget = tokio::select! {
            biased;
            () = self.outage.declared() => None,
            budget = tokio::time::timeout(PATIENCE, self.sample(limit)) => budget.ok().flatten(),
        };
        let mut samples = self.samples();
        let Some(sample) = samples.get_mut(&limit) else { return };
        sample.taken = Some(Instant::now());
        sample.budget = match budget {
            Some(Budget::Bytes(bytes)) => Budget::Bytes(bytes.saturating_sub(unstored)),
            Some(Budget::SafeMode) => Budget::SafeMode,
            None => return,
        };
    }

    async fn sample(&self, limit: Limit) -> Option<Budget> {
        match limit {
            Limit::Cluster => {
                self.client.admin().writable(None).await.ok().map(|writable| Budget::of_cluster(&writable))
            }
            Limit::Quota(directory) => self
                .coherence
                .client_for(directory)
                .lstat(directory)
                .await
                .ok()
                .map(|found| Budget::of_directory(&found)),
        }
    }
}

fn limits(directories: &[InodeId]) -> impl Iterator<Item = Limit> {
    directories.iter().copied().map(Limit::Quota).chain([Limit::Cluster])
}
