//! The names under which replies report storage classes and encryption keys. Rows hold their ids.

use std::sync::Arc;

use encryption::KeyId;
use namespace::class::ClassTable;
use types::storage_class::ClassId;

use crate::datanodes::DatanodeRegistry;
use crate::keyring::Keyring;

/// Translates ids to names. An absent id has the empty name.
pub(crate) struct NameCatalog {
    classes: Arc<ClassTable>,
    keyring: Arc<Keyring>,
}

impl NameCatalog {
    pub(crate) fn new(datanodes: &DatanodeRegistry) -> Self {
        Self { classes: datanodes.classes(), keyring: Arc::clone(&datanodes.keyring) }
    }

    pub(crate) fn class(&self, class: Option<ClassId>) -> String {
        class.and_then(|class| self.classes.get(class)).map(|class| class.name.clone()).unwrap_or_default()
    }

    /// Returns the name of a key. It is never empty for an encrypted file, or a client would store plaintext for it.
    pub(crate) fn key(&self, key: Option<KeyId>) -> String {
        key.map(|key| self.keyring.name(key).unwrap_or_else(|| format!("#{key}"))).unwrap_or_default()
    }
}
