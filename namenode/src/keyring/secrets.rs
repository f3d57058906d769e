//! The results of all attempts to unwrap, without IO.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use encryption::{KeyId, KeySecret};
use master_keys::MasterKeyError;
use namespace::named_key::{KeyVersionId, NamedKeyTable, WrappedSecret};

/// The time after which the proposal of a prepared version is assumed to have failed.
const PREPARED_LIFETIME: Duration = Duration::from_secs(120);

#[derive(Debug, Default)]
pub(super) struct SecretTable {
    pub(super) rows: Arc<NamedKeyTable>,
    unwrapped: BTreeMap<KeyVersionId, KeySecret>,
    /// The versions whose last attempt has failed.
    failures: BTreeMap<KeyVersionId, MasterKeyError>,
    prepared: BTreeMap<KeyVersionId, PreparedSecret>,
}

#[derive(Debug)]
struct PreparedSecret {
    wrapped: WrappedSecret,
    secret: KeySecret,
    expires: Instant,
}

impl SecretTable {
    pub(super) fn get(&self, id: KeyVersionId) -> Option<KeySecret> {
        self.unwrapped.get(&id).cloned()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.unwrapped.len() == self.rows.versions.len()
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = &MasterKeyError> {
        self.failures.values()
    }

    /// Returns an item for each version of a key that has no secret: its failure, or `None` before the first attempt has ended.
    pub(super) fn missing_versions(&self, key: KeyId) -> impl Iterator<Item = Option<&MasterKeyError>> {
        self.rows
            .versions_of(key)
            .filter(|(id, _)| !self.unwrapped.contains_key(id))
            .map(|(id, _)| self.failures.get(id))
    }

    /// Records the result of an attempt, unless the version was rewrapped or destroyed meanwhile.
    pub(super) fn record(
        &mut self,
        id: KeyVersionId,
        wrapped: &WrappedSecret,
        result: Result<KeySecret, MasterKeyError>,
    ) {
        if self.rows.versions.get(&id).is_none_or(|row| row.wrapped != *wrapped) {
            return;
        }
        match result {
            Ok(secret) => {
                self.failures.remove(&id);
                self.unwrapped.insert(id, secret);
            }
            Err(error) => {
                if !error.is_outage() {
                    self.unwrapped.remove(&id);
                }
                self.failures.insert(id, error);
            }
        }
    }

    pub(super) fn clear_failure(&mut self, id: KeyVersionId) {
        self.failures.remove(&id);
    }

    pub(super) fn forget(&mut self, id: KeyVersionId) {
        self.unwrapped.remove(&id);
        self.failures.remove(&id);
        self.prepared.remove(&id);
    }

    pub(super) fn add_prepared(&mut self, id: KeyVersionId, wrapped: WrappedSecret, secret: KeySecret, now: Instant) {
        self.prepared.insert(id, PreparedSecret { wrapped, secret, expires: now + PREPARED_LIFETIME });
    }

    /// Returns the prepared secret if it is that of `wrapped`. A failed proposal may have had the same id and another secret.
    pub(super) fn take_prepared(&mut self, id: KeyVersionId, wrapped: &WrappedSecret) -> Option<KeySecret> {
        self.prepared.remove(&id).filter(|prepared| prepared.wrapped == *wrapped).map(|prepared| prepared.secret)
    }

    pub(super) fn expire_prepared(&mut self, now: Instant) {
        self.prepared.retain(|_, prepared| now < prepared.expires);
    }
}
