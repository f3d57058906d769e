//! Reads the secret key of a node or a user from a configuration file.

use std::path::{Path, PathBuf};

use client::{Credentials, KeyPair, PublicKey};
use serde::{Deserialize, Serialize};
use tls::key_file;

use crate::error::ConfigError;

/// The section `[credentials]`: the secret key itself, or the file that holds it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CredentialsSection {
    #[serde(skip_serializing)]
    pub key: Option<KeyPair>,
    pub key_file: Option<PathBuf>,
    /// The file of the previous cluster key, which the key in `key_file` replaces.
    pub old_key_file: Option<PathBuf>,
}

impl CredentialsSection {
    /// Resolves relative paths against `base`, the directory of the file.
    pub fn resolve_paths(&mut self, base: &Path) {
        for path in [&mut self.key_file, &mut self.old_key_file].into_iter().flatten() {
            *path = base.join(&*path);
        }
    }

    /// Reads the keys that the file at `path` contains or refers to. Returns `None` if the cluster uses no keys.
    pub fn read(&self, path: &Path, cluster_key: Option<PublicKey>) -> Result<Option<Credentials>, ConfigError> {
        let missing_key = |key, example| ConfigError::MissingSetting { path: path.to_owned(), key, example };
        let Self { key, key_file, .. } = self;
        let key_pair = match (key, key_file) {
            (None, None) if cluster_key.is_none() => return Ok(None),
            (None, None) => {
                return Err(missing_key("credentials.key_file", "the file of the secret key: key_file = \"node.key\""));
            }
            (Some(_), Some(_)) => return Err(ConfigError::ConflictingKeys { path: path.to_owned() }),
            (Some(key), None) => {
                let metadata = std::fs::metadata(path);
                let metadata = metadata.map_err(|reason| ConfigError::Unreadable { path: path.to_owned(), reason })?;
                key_file::check_private(path, &metadata)?;
                key.clone()
            }
            (None, Some(file)) => key_file::read(file)?,
        };
        let cluster_key = cluster_key.ok_or_else(|| {
            missing_key(
                "cluster_key",
                "the public key that other files of the cluster have: cluster_key = \"<52 characters>\"",
            )
        })?;
        Ok(Some(Credentials { cluster_key, key_pair }))
    }
}
