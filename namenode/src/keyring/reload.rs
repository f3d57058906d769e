//! Replaces the master keys of a running member.
//!
//! A master key that the new settings lack stays in memory until nothing is wrapped with it. So a rewrap can follow even if
//! its file is lost, and a rewrap that fails costs no secret.

use std::sync::Arc;

use master_keys::{EncryptionSettings, MasterKeys};

use super::Keyring;

/// The configuration from which a namenode reads `[namenode.encryption]` again.
pub trait EncryptionSettingsSource: std::fmt::Debug + Send + Sync {
    /// Reads the table, if there is one. It may block.
    fn read(&self) -> Result<Option<EncryptionSettings>, String>;
}

impl Keyring {
    /// Opens the master keys of the present configuration, and returns the name of the one that wraps. After an error, nothing has changed.
    pub(crate) async fn reload(self: &Arc<Self>) -> Result<String, String> {
        let _permit = self.changes.acquire().await.expect("the semaphore is never closed");
        let earlier = self.master_keys();
        if earlier.settings().is_none() {
            return Err("it was started without [namenode.encryption]; restart it".to_owned());
        }
        let keyring = Arc::clone(self);
        let open = move || {
            let source = keyring.settings_source.get().ok_or("it cannot read its configuration again; restart it")?;
            MasterKeys::open(&source.read()?.ok_or("its configuration has no [namenode.encryption]")?)
        };
        let master_keys =
            tokio::task::spawn_blocking(open).await.map_err(|error| error.to_string())??.retaining(&earlier);
        for (master_key, versions) in &self.held_versions() {
            // The next refresh would forget the secrets after a refusal. An outage may be the reason for the new master key.
            match self.try_unwrap(&master_keys, master_key, versions).await {
                Err(error) if !error.is_outage() => return Err(error.to_string()),
                Ok(()) | Err(_) => {}
            }
        }
        let name = master_keys.current().map_err(|error| error.to_string())?.to_owned();
        *self.master_keys.write() = Arc::new(master_keys);
        self.reloaded.notify_one();
        self.refresh_needed.notify_one();
        Ok(name)
    }

    /// Forgets the master keys from before a reload that wrap nothing.
    pub(super) fn drop_unneeded_master_keys(&self) {
        let table = self.table();
        let is_needed = |name: &str| table.versions.values().any(|row| row.wrapped.master_key == name);
        let mut master_keys = self.master_keys.write();
        if let Some(remaining) = master_keys.without_unneeded(is_needed) {
            *master_keys = Arc::new(remaining);
        }
    }
}
