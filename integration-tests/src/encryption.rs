//! Encryption keys of a test cluster, and the search for plaintext in its files.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

use crate::cluster::TestCluster;

impl TestCluster {
    /// Creates a named key that every user may choose.
    pub fn create_encryption_key(&self, name: &str) -> Result<()> {
        self.ashlar_as_superuser(&["admin", "encryption", "create", name, "--allow-everyone"])
    }

    /// Creates a directory with its parents, and sets an existing key for its new files.
    pub fn create_encrypted_directory(&self, path: &str, key: &str) -> Result<()> {
        self.ashlar(&["fs", "mkdir", "-p", path])?;
        self.ashlar_as_superuser(&["admin", "policy", "set", "key", key, "--path", path])
    }

    fn ashlar_as_superuser(&self, arguments: &[&str]) -> Result<()> {
        let user = [("ASHLAR_CLIENT__USER__UID", "0"), ("ASHLAR_CLIENT__USER__GID", "0")];
        let output = self.command().envs(user).args(arguments).output()?;
        ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Returns the files of the nodes, and the log files, that contain these bytes.
    ///
    /// The bytes should be few and [incompressible](crate::random_marker), because the state store compresses and splits values.
    pub fn files_containing(&self, bytes: impl AsRef<[u8]>) -> Result<Vec<PathBuf>> {
        let root = self.root();
        let mut pending: Vec<PathBuf> = self.names().iter().map(|name| root.join(name)).collect();
        for entry in fs::read_dir(root.parent().context("the cluster has no parent directory")?)? {
            pending.extend(Some(entry?.path()).filter(|path| path.extension().is_some_and(|ending| ending == "log")));
        }
        let finder = memchr::memmem::Finder::new(bytes.as_ref());
        let mut found = Vec::new();
        while let Some(path) = pending.pop() {
            let result = if path.is_dir() {
                let add = |entry: std::io::Result<fs::DirEntry>| entry.map(|entry| pending.push(entry.path()));
                fs::read_dir(&path).and_then(|mut entries| entries.try_for_each(add))
            } else if path.is_file() {
                fs::read(&path).map(|content| found.extend(finder.find(&content).map(|_| path.clone())))
            } else {
                continue;
            };
            // Running nodes remove files.
            if !result.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                result.with_context(|| format!("searching {}", path.display()))?;
            }
        }
        found.sort();
        Ok(found)
    }
}
