//! Finds directories whose quota is nearly full. Writes below them are synchronous, so that write(2) returns `EDQUOT`: many programs,
//! shells among them, ignore the result of close(2).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use client::Attributes;
use types::InodeId;

use crate::coherence::Coherence;
use crate::outage::Outage;

/// How long a result is cached.
const FRESH: Duration = Duration::from_secs(1);
/// Nearly full: so many raw bytes are left, which all mounts together may write while a result is cached.
const RESERVE: u64 = 256 << 20;
/// The longest time that a write waits for a result.
const PATIENCE: Duration = Duration::from_secs(2);
/// Directories in the cache.
const REMEMBERED: usize = 1 << 10;

#[derive(Debug)]
pub(crate) struct Quotas {
    coherence: Arc<Coherence>,
    outage: Arc<Outage>,
    known: Mutex<HashMap<InodeId, (Instant, bool)>>,
}

impl Quotas {
    pub(crate) fn new(coherence: Arc<Coherence>, outage: Arc<Outage>) -> Self {
        Self { coherence, outage, known: Mutex::default() }
    }

    /// Whether the quota of one of these directories is nearly full. In an outage it is not: written data is kept in memory then, whatever
    /// the quota.
    pub(crate) async fn are_scarce(&self, directories: &[InodeId]) -> bool {
        tokio::select! {
            biased;
            // A write whose data is already taken in waits for this. It must not be refused because the outage is declared meanwhile.
            () = self.outage.declared() => false,
            is_scarce = self.is_any_scarce(directories) => is_scarce,
        }
    }

    async fn is_any_scarce(&self, directories: &[InodeId]) -> bool {
        for directory in directories {
            if self.is_scarce(*directory).await {
                return true;
            }
        }
        false
    }

    async fn is_scarce(&self, directory: InodeId) -> bool {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&directory).copied();
        if let Some((_, is_scarce)) = known.filter(|(when, _)| when.elapsed() < FRESH) {
            return is_scarce;
        }
        let is_scarce =
            match tokio::time::timeout(PATIENCE, self.coherence.client_for(directory).lstat(directory)).await {
                Ok(Ok(attributes)) => is_nearly_full(&attributes),
                // Not known now: as it was last.
                _ => known.is_some_and(|(_, was_scarce)| was_scarce),
            };
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= REMEMBERED {
            known.clear();
        }
        known.insert(directory, (Instant::now(), is_scarce));
        is_scarce
    }
}

fn is_nearly_full(directory: &Attributes) -> bool {
    let bound = directory.quota.and_then(|quota| quota.raw_bytes);
    bound.zip(directory.usage).is_some_and(|(bound, usage)| bound.saturating_sub(usage.raw_bytes) < RESERVE)
}
