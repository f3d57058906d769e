//! The unwrapped encryption keys of this member, which exist only in memory.
//!
//! 1. A lookup never calls a key service.
//! 2. A secret is kept while its key is disabled and during an outage. A refusal or a destruction removes it.
//! 3. A version that this member has prepared, or that a key file wraps, is usable as soon as its row is visible.

mod refresh;
mod reload;
mod secrets;
mod status;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use encryption::{KeyId, KeySecret, SecretSource};
use master_keys::{KeyBinding, MasterKeyError, MasterKeys};
use namespace::named_key::{KeyVersionId, NamedKeyTable, WrappedSecret};
use namespace::view::{RowWrite, ViewError};
use nonpoison::{Mutex, RwLock};
use tokio::sync::{Notify, Semaphore};
use types::ClusterId;

pub use self::reload::EncryptionSettingsSource;
use self::secrets::SecretTable;
use self::status::KeyringProblems;

/// The rows of all named keys, with the secrets that this member has unwrapped.
#[derive(Debug)]
pub(crate) struct Keyring {
    cluster: ClusterId,
    master_keys: RwLock<Arc<MasterKeys>>,
    pub(crate) settings_source: OnceLock<Box<dyn EncryptionSettingsSource>>,
    /// Notified when a reload may have added a key service.
    reloaded: Notify,
    /// Allows the leader one change at a time.
    pub(crate) changes: Semaphore,
    secrets: RwLock<SecretTable>,
    problems: Mutex<KeyringProblems>,
    /// Notified when a version appears whose secret is missing.
    refresh_needed: Notify,
}

#[cfg(test)]
impl Default for Keyring {
    fn default() -> Self {
        Self::new(ClusterId::from_bytes([0; 16]), MasterKeys::default())
    }
}

impl Keyring {
    pub(crate) fn new(cluster: ClusterId, master_keys: MasterKeys) -> Self {
        Self {
            cluster,
            master_keys: RwLock::new(Arc::new(master_keys)),
            settings_source: OnceLock::new(),
            reloaded: Notify::new(),
            changes: Semaphore::new(1),
            secrets: RwLock::default(),
            problems: Mutex::default(),
            refresh_needed: Notify::new(),
        }
    }

    pub(crate) fn master_keys(&self) -> Arc<MasterKeys> {
        self.master_keys.read().clone()
    }

    /// Returns the rows of all keys. They are at least as new as the state.
    pub(crate) fn table(&self) -> Arc<NamedKeyTable> {
        self.secrets.read().rows.clone()
    }

    pub(crate) fn name(&self, key: KeyId) -> Option<String> {
        self.secrets.read().rows.keys.get(&key).map(|row| row.name.clone())
    }

    /// Returns whether the cluster has keys, or this member can create some.
    pub(crate) fn may_encrypt(&self) -> bool {
        self.master_keys.read().current().is_ok() || !self.secrets.read().rows.keys.is_empty()
    }

    /// Replaces all rows with those of a newer state.
    pub(crate) fn load(&self, rows: NamedKeyTable) {
        let mut secrets = self.secrets.write();
        let versions: Vec<_> = secrets.rows.versions.keys().chain(rows.versions.keys()).copied().collect();
        secrets.rows = Arc::new(rows);
        versions.into_iter().for_each(|id| self.handle_changed_version(&mut secrets, id));
    }

    /// Applies the writes of a batch. It must run before they are visible.
    pub(crate) fn update(&self, writes: &[RowWrite]) -> Result<(), ViewError> {
        let mut writes = writes.iter().filter(|write| NamedKeyTable::covers(write)).peekable();
        if writes.peek().is_none() {
            return Ok(());
        }
        let mut secrets = self.secrets.write();
        for write in writes {
            if let Some(id) = Arc::make_mut(&mut secrets.rows).update(write)? {
                self.handle_changed_version(&mut secrets, id);
            }
        }
        Ok(())
    }

    fn handle_changed_version(&self, secrets: &mut SecretTable, id: KeyVersionId) {
        let Some(wrapped) = secrets.rows.versions.get(&id).map(|row| row.wrapped.clone()) else {
            return secrets.forget(id);
        };
        let unwrap = || self.master_keys().unwrap_locally(&wrapped.master_key, &self.binding(id), &wrapped.ciphertext);
        let result = secrets.take_prepared(id, &wrapped).map(Ok).or_else(unwrap);
        // A refresh also drops a master key that a reload has retained.
        if !matches!(result, Some(Ok(_))) || self.master_keys.read().has_retained() {
            self.refresh_needed.notify_one();
        }
        match result {
            Some(result) => secrets.record(id, &wrapped, result),
            None => secrets.clear_failure(id),
        }
    }

    /// Wraps one batch of secrets with the current master key.
    pub(crate) async fn wrap(
        &self,
        secrets: &[(KeyVersionId, KeySecret)],
    ) -> Result<Vec<(KeyVersionId, WrappedSecret)>, MasterKeyError> {
        let master_keys = self.master_keys();
        let master_key = master_keys.current()?;
        let bound: Vec<_> = secrets.iter().map(|(id, secret)| (self.binding(*id), secret.clone())).collect();
        let ciphertexts = master_keys.wrap(&bound).await?.into_iter();
        let wrapped = ciphertexts.map(|ciphertext| WrappedSecret { master_key: master_key.to_owned(), ciphertext });
        Ok(secrets.iter().map(|(id, _)| *id).zip(wrapped).collect())
    }

    /// Unwraps one batch of versions that the leader is about to propose, and keeps their secrets until the rows arrive.
    pub(crate) async fn prepare(
        &self,
        master_key: &str,
        versions: Vec<(KeyVersionId, WrappedSecret)>,
    ) -> Result<(), MasterKeyError> {
        let results = self.unwrap(&self.master_keys(), master_key, &versions).await;
        let mut secrets = self.secrets.write();
        let now = Instant::now();
        secrets.expire_prepared(now);
        for ((id, wrapped), result) in versions.into_iter().zip(results) {
            secrets.add_prepared(id, wrapped, result?, now);
        }
        Ok(())
    }

    async fn unwrap(
        &self,
        master_keys: &MasterKeys,
        master_key: &str,
        versions: &[(KeyVersionId, WrappedSecret)],
    ) -> Vec<Result<KeySecret, MasterKeyError>> {
        let bound: Vec<_> =
            versions.iter().map(|(id, wrapped)| (self.binding(*id), wrapped.ciphertext.clone())).collect();
        master_keys.unwrap(master_key, &bound).await
    }

    const fn binding(&self, (key, version): KeyVersionId) -> KeyBinding {
        KeyBinding { cluster: self.cluster, key, version }
    }
}

impl SecretSource for Keyring {
    fn secret(&self, key: KeyId, version: u32) -> Option<KeySecret> {
        self.secrets.read().get((key, version))
    }

    fn is_unwrapping(&self, key: KeyId) -> bool {
        self.secrets.read().missing_versions(key).any(|failure| failure.is_none())
    }
}
