//! The keys of a cluster that requires them: its own, and that of the node or the user whose file this is.

use std::path::Path;

use client::{Credentials, KeyPair};
use tls::key_file;

use super::{ConfigError, File};

impl File {
    /// Reads the keys that the file at `path` has or names. None: the cluster uses no keys.
    pub(crate) fn credentials(&self, path: &Path) -> Result<Option<Credentials>, ConfigError> {
        self.credentials.read(path, self.cluster_key)
    }

    /// The same, and has every connection of this process to namenodes use them.
    pub(crate) fn use_credentials(&self, path: &Path) -> Result<Option<Credentials>, ConfigError> {
        let credentials = self.credentials(path)?;
        credentials.iter().for_each(client::use_credentials);
        self.old_key()?.into_iter().for_each(client::use_old_cluster_key);
        Ok(credentials)
    }

    /// Reads the key of the cluster that is being replaced, if the file names one.
    pub(crate) fn old_key(&self) -> Result<Option<KeyPair>, ConfigError> {
        Ok(self.credentials.old_key_file.as_deref().map(key_file::read).transpose()?)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::config::load_as_written;

    /// What a file with this text, of this mode, has in a directory with a `node.key`.
    fn credentials(pair: &KeyPair, text: &str, mode: u32) -> Result<Option<Credentials>, String> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("client.toml");
        key_file::write_new(&dir.path().join("node.key"), pair).expect("written");
        fs::write(&path, text).expect("written");
        fs::set_permissions(&path, Permissions::from_mode(mode)).expect("changed");
        let file = load_as_written(&path).map_err(|error| error.to_string())?;
        file.credentials(&path).map_err(|error| error.to_string())
    }

    #[test]
    fn a_key_is_in_the_file_or_beside_it() {
        let pair = KeyPair::generate();
        let cluster_key = KeyPair::generate().public();
        let found = Ok(Some(Credentials { cluster_key, key_pair: pair.clone() }));
        let cluster = format!("cluster_key = \"{cluster_key}\"\n");
        let inline = format!("{cluster}[credentials]\nkey = \"{}\"\n", *pair.to_base64());
        let beside = format!("{cluster}[credentials]\nkey_file = \"node.key\"\n");
        assert_eq!(credentials(&pair, &inline, 0o600), found);
        assert_eq!(credentials(&pair, &beside, 0o644), found);
        assert_eq!(credentials(&pair, "namenodes = [\"127.0.0.1:1\"]\n", 0o644), Ok(None));

        let refused = |text: &str, mode| credentials(&pair, text, mode).expect_err("refused");
        assert!(refused(&inline, 0o644).contains("chmod 600"));
        assert!(refused(&cluster, 0o600).contains("credentials.key_file"));
        assert!(refused(&beside.replace(&cluster, ""), 0o600).contains("cluster_key"));
        assert!(refused(&format!("{inline}key_file = \"node.key\"\n"), 0o600).contains("one of them"));
        let damaged = refused(&inline.replace("MC4C", "MC4"), 0o600);
        assert!(damaged.contains("client.toml:3:7: credentials.key"), "{damaged}");
        assert!(!damaged.contains(&pair.to_base64()[8..24]), "a secret is not repeated: {damaged}");
    }
}
