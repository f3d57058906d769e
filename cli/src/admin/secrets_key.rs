//! The options that select the key with which secrets are sealed for the gateways.

use std::path::{Path, PathBuf};

use access_keys::SealingKey;
use client::Client;

use crate::base::exit::CliError;

#[derive(Debug, clap::Args)]
pub(super) struct SecretsKeyArgs {
    /// File with the key that encrypts secrets [default: secrets.key next to the configuration file]
    #[arg(long, value_name = "FILE", env = "ASHLAR_SECRETS_KEY", hide_env_values = true)]
    secrets_key: Option<PathBuf>,
    /// Use the secrets key although it cannot decrypt the existing secrets, for example after replacing it
    #[arg(long)]
    new_secrets_key: bool,
}

impl SecretsKeyArgs {
    pub(super) async fn load(&self, client: &Client, config_file: Option<&Path>) -> Result<SealingKey, CliError> {
        let default_path = config_file.and_then(|file| file.parent().map(|dir| dir.join("secrets.key")));
        let path = self.secrets_key.clone().or(default_path).ok_or_else(|| {
            CliError::Usage("cannot find the key that encrypts secrets; pass it with --secrets-key".to_owned())
        })?;
        let sealing_key = SealingKey::load(&path).map_err(|error| CliError::Failed(error.to_string()))?;
        if !self.new_secrets_key {
            check_sealing_key(client, &sealing_key, &path).await?;
        }
        Ok(sealing_key)
    }
}

/// Fails if the cluster has secrets and `sealing_key` decrypts none of them: no gateway could decrypt a new one either.
async fn check_sealing_key(client: &Client, sealing_key: &SealingKey, path: &Path) -> Result<(), CliError> {
    let keys = client.objects().access_keys().await?;
    if keys.is_empty() || keys.iter().any(|key| sealing_key.open(&key.id, &key.sealed).is_ok()) {
        return Ok(());
    }
    Err(CliError::Failed(format!(
        "{} cannot decrypt any secret in this cluster; use the secrets.key of its gateways, or add \
         --new-secrets-key if you have replaced it",
        path.display()
    )))
}
