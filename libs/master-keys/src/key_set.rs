//! The current and the previous master keys of a namenode.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use encryption::KeySecret;

use crate::binding::KeyBinding;
use crate::error::{MasterKeyError, WrapFailure};
use crate::key_file::FileMasterKey;
use crate::settings::EncryptionSettings;
use crate::vault::{CredentialFile, VaultMasterKey};

/// The maximum number of secrets in one call. It keeps the response of a key service within its size limit.
pub const MAX_BATCH: usize = 256;

const ONLY_IN_MEMORY: &str = "is not in the settings, but still wraps keys; run ashlar admin encryption rewrap";

/// The configured master keys. The default has none.
#[derive(Debug, Clone, Default)]
pub struct MasterKeys {
    settings: Option<EncryptionSettings>,
    /// Whether the current key is the first of `vaults` rather than the first of `files`.
    wraps_with_vault: bool,
    files: Vec<FileMasterKey>,
    vaults: Vec<Arc<VaultMasterKey>>,
    /// The names of the keys that a reload has removed from the settings, and that still wrap secrets.
    retained: BTreeSet<String>,
}

impl MasterKeys {
    /// Reads the key files. It contacts no key service.
    pub fn open(settings: &EncryptionSettings) -> Result<Self, String> {
        settings.check()?;
        let in_section = |error| format!("encryption: {error}");
        let files = settings.keys().filter_map(|key| key.master_key_file).map(|path| FileMasterKey::open(&path));
        let vaults = settings.keys().filter_map(|key| key.vault).map(|vault| VaultMasterKey::open(vault).map(Arc::new));
        Ok(Self {
            settings: Some(settings.clone()),
            retained: BTreeSet::new(),
            wraps_with_vault: settings.vault.is_some(),
            files: files.collect::<Result<_, _>>().map_err(in_section)?,
            vaults: vaults.collect::<Result<_, _>>().map_err(in_section)?,
        })
    }

    /// Returns the settings from which the keys were opened.
    pub const fn settings(&self) -> Option<&EncryptionSettings> {
        self.settings.as_ref()
    }

    /// Adds the keys of `earlier` that these lack, as previous ones. Their files may be lost.
    #[must_use]
    pub fn retaining(mut self, earlier: &Self) -> Self {
        let own: BTreeSet<_> = self.names().map(str::to_owned).collect();
        self.retained = earlier.names().filter(|name| !own.contains(*name)).map(str::to_owned).collect();
        self.files.extend(earlier.files.iter().filter(|file| !own.contains(&file.name)).cloned());
        self.vaults.extend(earlier.vaults.iter().filter(|vault| !own.contains(&vault.name)).cloned());
        self
    }

    pub fn has_retained(&self) -> bool {
        !self.retained.is_empty()
    }

    /// Returns these keys without the retained ones that are not needed, or `None` if there are no such keys.
    pub fn without_unneeded(&self, is_needed: impl Fn(&str) -> bool) -> Option<Self> {
        let unneeded: BTreeSet<_> = self.retained.iter().filter(|name| !is_needed(name)).collect();
        let mut keys = (!unneeded.is_empty()).then(|| self.clone())?;
        keys.files.retain(|file| !unneeded.contains(&file.name));
        keys.vaults.retain(|vault| !unneeded.contains(&vault.name));
        keys.retained.retain(|name| !unneeded.contains(name));
        Some(keys)
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|file| file.name.as_str()).chain(self.vaults.iter().map(|vault| vault.name.as_str()))
    }

    fn configured_files(&self) -> impl Iterator<Item = &FileMasterKey> {
        self.files.iter().filter(|file| !self.retained.contains(&file.name))
    }

    /// Returns the problems of the files that the settings name, including those of tokens.
    pub fn check_files(settings: &EncryptionSettings) -> Vec<String> {
        let tokens = settings.keys().filter_map(|key| CredentialFile::of(&key.vault?).read().err());
        Self::open(settings).err().into_iter().chain(tokens).collect()
    }

    /// Returns the name of the master key that wraps.
    pub fn current(&self) -> Result<&str, MasterKeyError> {
        if self.wraps_with_vault {
            return Ok(&self.vaults[0].name);
        }
        self.files.first().map(|file| file.name.as_str()).ok_or(MasterKeyError::NotConfigured)
    }

    pub const fn has_key_service(&self) -> bool {
        !self.vaults.is_empty()
    }

    /// Renews the tokens that are due. Returns the remaining time of the first one that is about to expire.
    pub async fn renew_tokens(&self) -> Option<Duration> {
        let mut remaining = Vec::new();
        for vault in &self.vaults {
            remaining.extend(vault.renew_token().await);
        }
        remaining.into_iter().min()
    }

    pub fn file_paths(&self) -> impl Iterator<Item = &Path> {
        self.configured_files().map(|file| file.path.as_path())
    }

    /// Describes each key file that has become unusable, or holds another key than when it was opened, and each retained key.
    pub async fn changed_files(&self) -> Vec<String> {
        let mut problems: Vec<_> = self.retained.iter().map(|name| format!("{name} {ONLY_IN_MEMORY}")).collect();
        for file in self.configured_files() {
            problems.extend(file.check_unchanged().await.err());
        }
        problems
    }

    /// Fails if a restart would not find the master key of this name, because its file or the settings have changed.
    pub async fn check_unchanged(&self, name: &str) -> Result<(), MasterKeyError> {
        if self.retained.contains(name) {
            return Err(WrapFailure::Refused(format!("it {ONLY_IN_MEMORY}")).named(name));
        }
        let Some(file) = self.files.iter().find(|file| file.name == name) else { return Ok(()) };
        file.check_unchanged().await.map_err(|cause| WrapFailure::Refused(cause).named(name))
    }

    /// Wraps up to [`MAX_BATCH`] secrets with the current master key.
    pub async fn wrap(&self, secrets: &[(KeyBinding, KeySecret)]) -> Result<Vec<Vec<u8>>, MasterKeyError> {
        let name = self.current()?;
        if self.wraps_with_vault {
            return self.vaults[0].wrap(secrets).await.map_err(|failure| failure.named(name));
        }
        let file = &self.files[0];
        // The key might otherwise exist only in the memory of this process.
        self.check_unchanged(name).await?;
        secrets
            .iter()
            .map(|(binding, secret)| file.wrap(binding, secret).map_err(|failure| failure.named(name)))
            .collect()
    }

    /// Unwraps a secret without IO. Returns `None` if the master key of this name is in a key service.
    pub fn unwrap_locally(
        &self,
        name: &str,
        binding: &KeyBinding,
        wrapped: &[u8],
    ) -> Option<Result<KeySecret, MasterKeyError>> {
        self.vaults.iter().all(|vault| vault.name != name).then(|| self.unwrap_with_file(name, binding, wrapped))
    }

    /// Unwraps up to [`MAX_BATCH`] secrets with the master key of this name, and returns a result for each.
    pub async fn unwrap(
        &self,
        name: &str,
        wrapped: &[(KeyBinding, Vec<u8>)],
    ) -> Vec<Result<KeySecret, MasterKeyError>> {
        let mut results: Vec<_> =
            wrapped.iter().map(|(binding, bytes)| self.unwrap_with_file(name, binding, bytes)).collect();
        // During a move between servers, two keys can have one name. A secret is refused only if both refuse it.
        for vault in &self.vaults {
            if vault.name != name || results.iter().all(Result::is_ok) {
                continue;
            }
            let answers = vault.unwrap(wrapped).await;
            for (result, answer) in results.iter_mut().zip(answers) {
                if answer.is_ok() || result.as_ref().is_err_and(|error| !error.is_outage()) {
                    *result = answer.map_err(|failure| failure.named(name));
                }
            }
        }
        results
    }

    fn unwrap_with_file(&self, name: &str, binding: &KeyBinding, wrapped: &[u8]) -> Result<KeySecret, MasterKeyError> {
        if let Some(file) = self.files.iter().find(|file| file.name == name) {
            return file.unwrap(binding, wrapped).map_err(|failure| failure.named(name));
        }
        let files = self.files.iter().map(|file| format!("{} in {}", file.name, file.path.display()));
        let names: Vec<_> = files.chain(self.vaults.iter().map(|vault| vault.name.clone())).collect();
        let configured = if names.is_empty() { "none".to_owned() } else { names.join(" and ") };
        Err(MasterKeyError::Missing { needed: name.to_owned(), configured })
    }
}
