//! The master key files of the cluster under test.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use integration_tests::create_master_key;
use tempfile::TempDir;

const HEADING: &str = "\n[namenode.encryption]\n";

pub(crate) struct MasterKeyFiles {
    directory: TempDir,
    /// The key that wraps all named keys.
    pub(crate) current: PathBuf,
    created: u64,
}

impl MasterKeyFiles {
    pub(crate) fn new() -> Result<Self> {
        // On the device of the state, a key would be a permanent finding.
        let mut files = Self { directory: tempfile::tempdir_in("/dev/shm")?, current: PathBuf::new(), created: 0 };
        files.current = files.create()?;
        Ok(files)
    }

    pub(crate) fn create(&mut self) -> Result<PathBuf> {
        self.created += 1;
        let path = self.directory.path().join(self.created.to_string());
        create_master_key(&path)?;
        Ok(path)
    }
}

/// Returns the last section of a namenode's configuration. The last key wraps, and the others only unwrap.
pub(crate) fn section(keys: &[PathBuf]) -> String {
    let setting = |key: &PathBuf| format!("master_key_file = \"{}\"", key.display());
    let (current, previous) = keys.split_last().expect("a namenode gets at least one key");
    let previous: Vec<String> = previous.iter().map(|key| format!("{{ {} }}", setting(key))).collect();
    format!("{HEADING}{}\nprevious = [{}]\n", setting(current), previous.join(", "))
}

/// Replaces that section in a configuration file.
pub(crate) fn configure(config: &Path, keys: &[PathBuf]) -> Result<()> {
    let text = fs::read_to_string(config)?;
    Ok(fs::write(config, format!("{}{}", text.split(HEADING).next().unwrap_or_default(), section(keys)))?)
}
