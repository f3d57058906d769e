//! Decides whether a write may wait in memory.
//!
//! Many programs, including shells, ignore the result of close(2). A write is therefore buffered only if it is known to
//! fit the cluster and all quotas. Otherwise it is written through, so that write(2) returns the error. In safe mode,
//! files cannot be opened for writing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Attributes, Client, Writable};
use fuser::Errno;
use nonpoison::{Mutex, MutexGuard};
use types::InodeId;
use write_back::{Outage, WriteBack};

use crate::coherence::Coherence;
use crate::model::errno::FuseError;

/// The time for which a sample is valid.
const SAMPLE_TTL: Duration = Duration::from_secs(1);
/// The longest time that a write waits for a sample.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two samples, a mount uses the free space divided by this number. The rest is left to other clients.
const BUDGET_DIVISOR: u64 = 4;
/// The budget below which each `open` takes a new sample, because another client could exhaust it quickly.
const LOW_BUDGET: u64 = 64 << 20;
/// The maximum number of cached samples.
const MAX_SAMPLES: usize = 1 << 10;

/// A limit on the space of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum SpaceLimit {
    Cluster,
    Quota(InodeId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BufferBudget {
    /// The bytes that may still be buffered, with all their replicas.
    Bytes(u64),
    SafeMode,
}

impl BufferBudget {
    const UNLIMITED: Self = Self::Bytes(u64::MAX);

    fn for_cluster(writable: &Writable) -> Self {
        match &writable.refusal {
            _ if writable.is_safe_mode => Self::SafeMode,
            // Data is kept until datanodes return.
            Some(refusal) if !refusal.is_full => Self::UNLIMITED,
            _ => Self::Bytes(writable.free.get().saturating_mul(writable.replication.into()) / BUDGET_DIVISOR),
        }
    }

    fn for_directory(directory: &Attributes) -> Self {
        let limit = directory.quota.and_then(|quota| quota.raw_bytes).zip(directory.usage);
        limit.map_or(Self::UNLIMITED, |(limit, usage)| {
            Self::Bytes(limit.saturating_sub(usage.raw_bytes) / BUDGET_DIVISOR)
        })
    }
}

#[derive(Debug, Clone, Copy)]
struct BudgetSample {
    /// The time of the sample; `None` if it must be refreshed before its next use.
    taken: Option<Instant>,
    budget: BufferBudget,
}

#[derive(Debug)]
pub(crate) struct WriteAdmission {
    client: Client,
    coherence: Arc<Coherence>,
    outage: Arc<Outage>,
    write_back: Arc<WriteBack>,
    samples: Mutex<HashMap<SpaceLimit, BudgetSample>>,
}

impl WriteAdmission {
    pub(crate) fn new(
        client: Client,
        coherence: Arc<Coherence>,
        outage: Arc<Outage>,
        write_back: Arc<WriteBack>,
    ) -> Self {
        Self { client, coherence, outage, write_back, samples: Mutex::default() }
    }

    fn samples(&self) -> MutexGuard<'_, HashMap<SpaceLimit, BudgetSample>> {
        self.samples.lock()
    }

    /// Fails with `EROFS` in safe mode.
    pub(crate) async fn check_writable(&self) -> Result<(), FuseError> {
        self.refresh(SpaceLimit::Cluster, 1).await;
        match self.samples().get_mut(&SpaceLimit::Cluster) {
            Some(BudgetSample { taken, budget: BufferBudget::SafeMode }) => {
                // Expire the sample, so that the end of safe mode is noticed immediately.
                *taken = None;
                Err(Errno::EROFS.into())
            }
            _ => Ok(()),
        }
    }

    /// Expires the low budgets of a file that was opened for writing. `directories` are its ancestors with quotas.
    pub(crate) fn opened(&self, directories: &[InodeId]) {
        let mut samples = self.samples();
        for limit in limits(directories) {
            if let Some(BudgetSample { taken, budget: BufferBudget::Bytes(..LOW_BUDGET) }) = samples.get_mut(&limit) {
                *taken = None;
            }
        }
    }

    /// Returns whether a write may stay in memory, and charges it to the budgets.
    pub(crate) async fn may_buffer(&self, directories: &[InodeId], length: u64, replication: u64) -> bool {
        let charge = length * replication;
        let mut fits = true;
        for limit in limits(directories) {
            self.refresh(limit, replication).await;
            let mut samples = self.samples();
            let Some(sample) = samples.get_mut(&limit) else { continue };
            match &mut sample.budget {
                BufferBudget::Bytes(remaining) if *remaining > charge => *remaining -= charge,
                BufferBudget::Bytes(_) | BufferBudget::SafeMode => (fits, sample.taken) = (false, None),
            }
        }
        // In an outage, written data is kept in memory whatever the limits.
        fits || self.outage.is_declared()
    }

    /// Takes a new sample if the last one has expired. If the query fails, the previous budget is kept.
    async fn refresh(&self, limit: SpaceLimit, replication: u64) {
        {
            let mut samples = self.samples();
            if samples.len() >= MAX_SAMPLES {
                samples.clear();
            }
            let sample = samples.entry(limit).or_insert(BudgetSample { taken: None, budget: BufferBudget::UNLIMITED });
            if sample.taken.is_some_and(|taken| taken.elapsed() < SAMPLE_TTL) {
                return;
            }
            // Concurrent writes keep using the old budget.
            sample.taken = Some(Instant::now());
        }
        // Boxed, so that the future of every write stays small.
        Box::pin(self.replace_sample(limit, replication)).await;
    }

    async fn replace_sample(&self, limit: SpaceLimit, replication: u64) {
        // Read first: data that is stored meanwhile counts twice, rather than not at all.
        let unstored = self.write_back.dirty_bytes().saturating_mul(replication);
        let budget = tokio::select! {
            biased;
            () = self.outage.declared() => None,
            budget = tokio::time::timeout(SAMPLE_TIMEOUT, self.sample(limit)) => budget.ok().flatten(),
        };
        let mut samples = self.samples();
        let Some(sample) = samples.get_mut(&limit) else { return };
        sample.taken = Some(Instant::now());
        sample.budget = match budget {
            Some(BufferBudget::Bytes(bytes)) => BufferBudget::Bytes(bytes.saturating_sub(unstored)),
            Some(BufferBudget::SafeMode) => BufferBudget::SafeMode,
            None => return,
        };
    }

    async fn sample(&self, limit: SpaceLimit) -> Option<BufferBudget> {
        match limit {
            SpaceLimit::Cluster => {
                self.client.admin().writable(None).await.ok().map(|writable| BufferBudget::for_cluster(&writable))
            }
            SpaceLimit::Quota(directory) => self
                .coherence
                .client_for(directory)
                .lstat(directory)
                .await
                .ok()
                .map(|attributes| BufferBudget::for_directory(&attributes)),
        }
    }
}

fn limits(directories: &[InodeId]) -> impl Iterator<Item = SpaceLimit> {
    directories.iter().copied().map(SpaceLimit::Quota).chain([SpaceLimit::Cluster])
}
