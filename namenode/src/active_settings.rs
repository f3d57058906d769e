//! The effective settings: this member's configuration, overridden by the cluster policies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use namespace::policy::{self, Policy};
use nonpoison::{Mutex, MutexGuard};
use tracing::{info, warn};
use types::ByteSize;

use crate::settings::NamenodeSettings;
use crate::state::store::StateStore;

/// Combines the local configuration with the cluster policies, and caches the result.
#[derive(Debug)]
pub(crate) struct ActiveSettings {
    local: NamenodeSettings,
    store: Arc<StateStore>,
    cache: Mutex<CachedPolicies>,
}

#[derive(Debug)]
struct CachedPolicies {
    /// The value of [`StateStore::changes`] before they were read. Every request needs them, and most requests change nothing.
    read_at: Option<u64>,
    policies: BTreeMap<Policy, u64>,
    settings: Arc<NamenodeSettings>,
}

impl ActiveSettings {
    pub(crate) fn new(local: NamenodeSettings, store: Arc<StateStore>) -> Self {
        let cache = CachedPolicies { read_at: None, policies: BTreeMap::new(), settings: Arc::new(local.clone()) };
        Self { local, store, cache: Mutex::new(cache) }
    }

    /// Returns this member's configuration, without the policies.
    pub(crate) const fn local(&self) -> &NamenodeSettings {
        &self.local
    }

    /// Returns whether the cluster is in safe mode, which forbids changes.
    pub(crate) fn is_safe_mode(&self) -> bool {
        self.refreshed().policies.get(&Policy::SafeMode).is_some_and(|on| *on != 0)
    }

    /// Returns the effective settings. A policy takes effect as soon as its command is applied.
    pub(crate) fn current(&self) -> Arc<NamenodeSettings> {
        self.refreshed().settings.clone()
    }

    fn refreshed(&self) -> MutexGuard<'_, CachedPolicies> {
        let changes = Some(self.store.changes());
        // The store is read without the lock, because it may wait for the disk.
        let is_outdated = self.cache.lock().read_at < changes;
        let policies = is_outdated.then(|| policy::all(&*self.store));
        let mut cache = self.cache.lock();
        match policies {
            // Another thread may have stored a later state meanwhile.
            Some(Ok(policies)) if cache.read_at < changes => {
                cache.read_at = changes;
                if policies != cache.policies {
                    info!(?policies, "cluster policies changed");
                    cache.settings = Arc::new(apply_policies(&self.local, &policies));
                    cache.policies = policies;
                }
            }
            // An unreadable store is fatal, but other code reports that and stops the process.
            Some(Err(error)) => warn!(%error, "cannot read the cluster policies"),
            Some(Ok(_)) | None => {}
        }
        cache
    }
}

fn apply_policies(local: &NamenodeSettings, policies: &BTreeMap<Policy, u64>) -> NamenodeSettings {
    let mut settings = local.clone();
    for (policy, value) in policies {
        match policy {
            // The state machine has validated the value.
            Policy::Replication => settings.files.replication = u8::try_from(*value).unwrap_or(u8::MAX),
            Policy::BlockSize => settings.files.block_size = ByteSize::new(*value),
            Policy::TrashExpiry => settings.removal.trash_expiry = Duration::from_nanos(*value),
            Policy::DeleteGrace => settings.removal.delete_grace = Duration::from_nanos(*value),
            // Safe mode has no matching setting; see `is_safe_mode`.
            Policy::SafeMode => {}
        }
    }
    settings
}

/// Returns the configured value that applies while `policy` is not set. Durations are in nanoseconds.
pub(crate) fn configured(local: &NamenodeSettings, policy: Policy) -> u64 {
    let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    match policy {
        Policy::Replication => u64::from(local.files.replication),
        Policy::BlockSize => local.files.block_size.get(),
        Policy::TrashExpiry => nanos(local.removal.trash_expiry),
        Policy::DeleteGrace => nanos(local.removal.delete_grace),
        Policy::SafeMode => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_override_configuration() {
        let local = NamenodeSettings::default();
        let policies = [(Policy::Replication, 5), (Policy::TrashExpiry, 0)];
        let settings = apply_policies(&local, &policies.into_iter().collect());
        assert_eq!((settings.files.replication, settings.removal.trash_expiry), (5, Duration::ZERO));
        assert_eq!(
            (settings.files.block_size, settings.removal.delete_grace),
            (local.files.block_size, local.removal.delete_grace)
        );
        for policy in Policy::ALL {
            let effective = apply_policies(&local, &BTreeMap::from([(policy, configured(&local, policy))]));
            assert_eq!(format!("{effective:?}"), format!("{local:?}"));
        }
    }
}
