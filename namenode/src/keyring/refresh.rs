//! Unwraps all versions periodically, so that a revocation in the key service takes effect.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use master_keys::{MAX_BATCH, MasterKeyError, MasterKeys};
use namespace::named_key::{KeyVersionId, WrappedSecret};
use tracing::{info, warn};

use super::Keyring;

/// The longest interval between two attempts while a version fails.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which token files are read. A new token may last only seconds.
const TOKEN_INTERVAL: Duration = Duration::from_secs(1);

impl Keyring {
    /// Refreshes at every `refresh_interval`, and when a version lacks its secret. It never returns.
    pub(crate) async fn keep_refreshing(&self) {
        let mut logged_failure = None;
        loop {
            let failure = self.secrets.read().failures().next().cloned();
            match &failure {
                _ if failure == logged_failure => {}
                Some(error) => warn!(%error, "cannot unwrap an encryption key"),
                None => info!("all encryption keys are unwrapped"),
            }
            let interval = self.master_keys().settings().cloned().unwrap_or_default().refresh_interval;
            let pause = if failure.is_some() { interval.min(RETRY_INTERVAL) } else { interval };
            logged_failure = failure;
            tokio::time::timeout(pause, self.refresh_needed.notified()).await.ok();
            self.refresh().await;
        }
    }

    /// Renews the tokens for key services. It never returns.
    pub(crate) async fn keep_renewing(&self) {
        loop {
            let master_keys = self.master_keys();
            let remaining = master_keys.renew_tokens().await;
            self.problems.lock().token_expires_in = remaining;
            match master_keys.has_key_service() {
                true => tokio::time::sleep(TOKEN_INTERVAL).await,
                false => self.reloaded.notified().await,
            }
        }
    }

    /// Unwraps all versions once, and checks the key files.
    pub(crate) async fn refresh(&self) {
        for (master_key, versions) in &self.versions_by_master_key(|_| true) {
            self.refresh_versions(master_key, versions).await;
        }
        self.secrets.write().expire_prepared(Instant::now());
        self.drop_unneeded_master_keys();
        let changed_files = self.master_keys().changed_files().await;
        self.problems.lock().changed_files = changed_files;
    }

    /// Fails if a restart would lose a secret that this member holds. Unlike a refresh, it forgets none.
    pub(crate) async fn probe(&self) -> Result<(), MasterKeyError> {
        let master_keys = self.master_keys();
        for (master_key, versions) in &self.held_versions() {
            master_keys.check_unchanged(master_key).await?;
            self.try_unwrap(&master_keys, master_key, versions).await?;
        }
        Ok(())
    }

    /// Fails unless all versions can be unwrapped, and keeps no result.
    pub(super) async fn try_unwrap(
        &self,
        master_keys: &MasterKeys,
        master_key: &str,
        versions: &[(KeyVersionId, WrappedSecret)],
    ) -> Result<(), MasterKeyError> {
        for batch in versions.chunks(MAX_BATCH) {
            self.unwrap(master_keys, master_key, batch).await.into_iter().try_for_each(|result| result.map(drop))?;
        }
        Ok(())
    }

    /// Returns the versions whose secrets this member holds, for each master key.
    pub(super) fn held_versions(&self) -> BTreeMap<String, Vec<(KeyVersionId, WrappedSecret)>> {
        self.versions_by_master_key(|id| self.secrets.read().get(id).is_some())
    }

    fn versions_by_master_key(
        &self,
        is_wanted: impl Fn(KeyVersionId) -> bool,
    ) -> BTreeMap<String, Vec<(KeyVersionId, WrappedSecret)>> {
        let mut by_master_key: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (id, row) in self.table().versions.iter().filter(|(id, _)| is_wanted(**id)) {
            by_master_key.entry(row.wrapped.master_key.clone()).or_default().push((*id, row.wrapped.clone()));
        }
        by_master_key
    }

    async fn refresh_versions(&self, master_key: &str, versions: &[(KeyVersionId, WrappedSecret)]) {
        // After one outage, the other batches do not wait for their own timeouts.
        let mut outage: Option<MasterKeyError> = None;
        for batch in versions.chunks(MAX_BATCH) {
            let results = match &outage {
                Some(error) => vec![Err(error.clone()); batch.len()],
                None => self.unwrap(&self.master_keys(), master_key, batch).await,
            };
            if results.iter().all(|result| result.as_ref().is_err_and(MasterKeyError::is_outage)) {
                outage = results[0].clone().err();
            }
            let mut secrets = self.secrets.write();
            for ((id, wrapped), result) in batch.iter().zip(results) {
                secrets.record(*id, wrapped, result);
            }
        }
    }
}
