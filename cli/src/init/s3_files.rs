//! The configuration file of an S3 gateway, and the key that seals the secrets of access keys.

use std::fs;
use std::path::{Path, PathBuf};

use access_keys::SealingKey;

use crate::base::exit::CliError;

/// The first line of the file.
pub(crate) const FILE_HEADING: &str = "An S3 gateway. Run it: ashlar s3 -c node-s3.toml";

pub(crate) fn node_file(dir: &Path) -> PathBuf {
    dir.join("node-s3.toml")
}

pub(crate) fn secrets_file(dir: &Path) -> PathBuf {
    dir.join("secrets.key")
}

/// Generates the key that seals the secrets of access keys, unless it exists.
pub(crate) fn ensure_sealing_key(dir: &Path) -> Result<(), CliError> {
    let secrets = secrets_file(dir);
    if !secrets.exists() {
        SealingKey::create(&secrets).map_err(|error| CliError::Failed(error.to_string()))?;
    }
    Ok(())
}

/// Writes any missing files of the gateway. `preamble` is the text that all configuration files start with.
pub(crate) fn prepare(dir: &Path, preamble: &str) -> Result<(), CliError> {
    ensure_sealing_key(dir)?;
    let path = node_file(dir);
    if !path.exists() {
        let text = format!("{preamble}\n[s3]\nlisten = \"127.0.0.1:9000\"\nsecrets_key = \"secrets.key\"\n");
        fs::write(&path, text).map_err(|error| CliError::local(&path, &error))?;
    }
    Ok(())
}
