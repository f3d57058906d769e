//! Writes the client configuration file that holds a user's key pair.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use client::{KeyPair, PublicKey, User};

use crate::base::exit::CliError;
use crate::base::new_file::AtomicFile;
use crate::config;

/// Returns the public key of the cluster, if its configuration has one.
pub(in crate::admin) fn cluster_key(file: Option<&Path>) -> Result<Option<PublicKey>, CliError> {
    Ok(match file {
        Some(file) => config::load(file, &[])?.cluster_key,
        None => None,
    })
}

/// A fully written configuration file that stays unnamed until the cluster has registered its key.
pub(super) struct PendingClientFile {
    output: AtomicFile,
    path: PathBuf,
}

impl PendingClientFile {
    /// Writes a file that only its owner can read. The namenodes and the cluster key are copied from `admin_config`.
    pub(super) fn write(
        path: &Path,
        admin_config: Option<&Path>,
        pair: &KeyPair,
        access_key: &str,
        user: &User,
    ) -> Result<Self, CliError> {
        let local_error = |error: std::io::Error| CliError::local(path, &error);
        let no_cluster_key = || {
            let text = "--client-file is for clusters with keys, and the configuration of this one has no cluster_key; clients \
                        on the machine of a namenode need no file";
            CliError::Failed(text.to_owned())
        };
        let settings = admin_config.map(|file| config::load(file, &[])).transpose()?.ok_or_else(no_cluster_key)?;
        let cluster_key = settings.cluster_key.ok_or_else(no_cluster_key)?;
        if path.symlink_metadata().is_ok() {
            return Err(CliError::Failed(format!("{}: already exists, and is not replaced", path.display())));
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // A line break in the name would end the TOML comment.
        let name = if name.chars().any(char::is_control) { "FILE".to_owned() } else { types::shell_word(&name) };
        let User { uid, gid, groups } = user;
        let text = format!(
            "# Whoever has this file acts as uid {uid}: keep it secret. Its key ends with: ashlar admin key rm {access_key}\n\
             # Use it: ASHLAR_CONFIG={name} ashlar fs ls /\n\
             namenodes = {:?}\ncluster_key = \"{cluster_key}\"\n\n[credentials]\nkey = \"{}\"\n\n\
             [client.user]\nuid = {uid}\ngid = {gid}\ngroups = {groups:?}\n",
            settings.namenodes,
            *pair.to_base64(),
        );
        let output = AtomicFile::create(path, 0o600).map_err(local_error)?;
        output.file().write_all(text.as_bytes()).and_then(|()| output.file().sync_all()).map_err(local_error)?;
        Ok(Self { output, path: path.to_owned() })
    }

    /// Durably gives the file its name. Fails if the name already exists.
    pub(super) fn publish(self) -> Result<(), CliError> {
        let Self { output, path } = self;
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let result = output.publish(false).and_then(|()| File::open(directory)?.sync_all());
        result.map_err(|error| CliError::local(&path, &error))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn client_file_is_private_and_complete() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let admin_config = dir.path().join("client.toml");
        let path = dir.path().join("ann's.toml");
        let cluster = KeyPair::generate().public();
        let pair = KeyPair::generate();
        let user = User { uid: 1001, gid: 100, groups: vec![4, 27] };
        let write = || PendingClientFile::write(&path, Some(&admin_config), &pair, "AKIA", &user);
        std::fs::write(&admin_config, "namenodes = [\"10.0.0.1:8020\"]\n").expect("written");
        assert!(matches!(write(), Err(CliError::Failed(reason)) if reason.contains("no cluster_key")));

        std::fs::write(&admin_config, format!("namenodes = [\"10.0.0.1:8020\"]\ncluster_key = \"{cluster}\"\n"))
            .expect("written");
        let pending_file = write().expect("written");
        assert!(!path.exists(), "the file must not exist before it is published");
        pending_file.publish().expect("published");
        assert_eq!(path.metadata().expect("the file exists").permissions().mode() & 0o777, 0o600);
        let file = config::load_as_written(&path).expect("valid configuration");
        let credentials = file.credentials(&path).expect("readable").expect("the file has credentials");
        assert_eq!((credentials.cluster_key, credentials.key_pair), (cluster, pair.clone()));
        assert_eq!((file.namenodes, file.client.user), (vec!["10.0.0.1:8020".to_owned()], user.clone()));
        assert!(matches!(write(), Err(CliError::Failed(reason)) if reason.contains("not replaced")));
    }
}
