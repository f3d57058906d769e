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
/// The age from which a write renews a sample in the background, so that a steady writer does not wait for the next one.
const RENEWAL_AGE: Duration = Duration::from_millis(700);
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

    const fn minus(self, charge: u64) -> Self {
        match self {
            Self::Bytes(bytes) => Self::Bytes(bytes.saturating_sub(charge)),
            Self::SafeMode => Self::SafeMode,
        }
    }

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
    is_renewing: bool,
}

impl BudgetSample {
    const fn new(taken: Option<Instant>, budget: BufferBudget) -> Self {
        Self { taken, budget, is_renewing: false }
    }

    /// Returns whether the caller is to renew this sample.
    fn begin_renewal(&mut self, now: Instant) -> bool {
        self.taken.is_some_and(|taken| now >= taken + RENEWAL_AGE) && !std::mem::replace(&mut self.is_renewing, true)
    }

    /// Applies a renewal that began in the state `before`, unless the sample was invalidated or replaced meanwhile.
    /// Writes since then are charged to the new budget too.
    fn finish_renewal(&mut self, before: Self, budget: BufferBudget, now: Instant) {
        if self.taken == before.taken
            && let (BufferBudget::Bytes(earlier), BufferBudget::Bytes(remaining)) = (before.budget, self.budget)
        {
            *self = Self::new(Some(now), budget.minus(earlier.saturating_sub(remaining)));
        }
    }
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
    ) -> Arc<Self> {
        Arc::new(Self { client, coherence, outage, write_back, samples: Mutex::default() })
    }

    fn samples(&self) -> MutexGuard<'_, HashMap<SpaceLimit, BudgetSample>> {
        self.samples.lock()
    }

    /// Fails with `EROFS` in safe mode.
    pub(crate) async fn check_writable(&self) -> Result<(), FuseError> {
        self.refresh(SpaceLimit::Cluster, 1).await;
        match self.samples().get_mut(&SpaceLimit::Cluster) {
            Some(BudgetSample { taken, budget: BufferBudget::SafeMode, .. }) => {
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
            if let Some(BudgetSample { taken, budget: BufferBudget::Bytes(..LOW_BUDGET), .. }) = samples.get_mut(&limit)
            {
                *taken = None;
            }
        }
    }

    /// Returns whether a write may stay in memory, and charges it to the budgets.
    pub(crate) async fn may_buffer(self: &Arc<Self>, directories: &[InodeId], length: u64, replication: u64) -> bool {
        let charge = length * replication;
        let mut fits = true;
        for limit in limits(directories) {
            self.refresh(limit, replication).await;
            let mut samples = self.samples();
            let Some(sample) = samples.get_mut(&limit) else { continue };
            if sample.begin_renewal(Instant::now()) {
                tokio::spawn(self.clone().renew_sample(limit, replication, *sample));
            }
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
            let sample = samples.entry(limit).or_insert(BudgetSample::new(None, BufferBudget::UNLIMITED));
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
        let budget = self.available_budget(limit, replication).await;
        if let Some(sample) = self.samples().get_mut(&limit) {
            *sample = BudgetSample::new(Some(Instant::now()), budget.unwrap_or(sample.budget));
        }
    }

    /// Replaces a sample that is still valid. If the query fails or is late, the sample expires as usual.
    async fn renew_sample(self: Arc<Self>, limit: SpaceLimit, replication: u64, before: BudgetSample) {
        let Some(budget) = self.available_budget(limit, replication).await else { return };
        if let Some(sample) = self.samples().get_mut(&limit) {
            sample.finish_renewal(before, budget, Instant::now());
        }
    }

    /// Queries a budget, and subtracts the dirty data.
    async fn available_budget(&self, limit: SpaceLimit, replication: u64) -> Option<BufferBudget> {
        // Read first: data that is stored meanwhile counts twice, rather than not at all.
        let unstored = self.write_back.dirty_bytes().saturating_mul(replication);
        let budget = tokio::select! {
            biased;
            () = self.outage.declared() => None,
            budget = tokio::time::timeout(SAMPLE_TIMEOUT, self.sample(limit)) => budget.ok().flatten(),
        };
        Some(budget?.minus(unstored))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_writer_renews_each_sample_once_before_it_expires() {
        let start = Instant::now();
        let mut sample = BudgetSample::new(Some(start), BufferBudget::UNLIMITED);
        let mut requests = HashMap::new();
        for step in 0..100 {
            let now = start + SAMPLE_TTL / 10 * step;
            assert!(sample.taken.is_some_and(|taken| now < taken + SAMPLE_TTL), "write {step} waits");
            if sample.begin_renewal(now) {
                requests.insert(step + 2, sample);
            }
            if let Some(before) = requests.get(&step) {
                sample.finish_renewal(*before, BufferBudget::UNLIMITED, now);
            }
        }
        assert_eq!(requests.len(), 11);
    }

    #[test]
    fn renewal_keeps_concurrent_charges_and_invalidations() {
        let start = Instant::now();
        let end = start + SAMPLE_TTL;
        let before = BudgetSample::new(Some(start), BufferBudget::Bytes(100));
        let renew = |taken, budget| {
            let mut sample = BudgetSample::new(taken, BufferBudget::Bytes(70));
            sample.finish_renewal(before, budget, end);
            (sample.taken, sample.budget)
        };
        assert_eq!(renew(Some(start), BufferBudget::Bytes(50)), (Some(end), BufferBudget::Bytes(20)));
        assert_eq!(renew(Some(start), BufferBudget::SafeMode), (Some(end), BufferBudget::SafeMode));
        for taken in [None, Some(start + RENEWAL_AGE)] {
            assert_eq!(renew(taken, BufferBudget::UNLIMITED), (taken, BufferBudget::Bytes(70)));
        }
    }
}
