//! The state of the keyring, for findings and metrics.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use namespace::named_key::NamedKeyState;
use proto::v1;

use super::Keyring;

/// The problems that concern no single version.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyringProblems {
    pub(super) changed_files: Vec<String>,
    files_beside_state: Vec<String>,
    default_key: Option<String>,
    pub(super) token_expires_in: Option<Duration>,
}

impl Keyring {
    pub(crate) fn status(&self) -> v1::KeyringStatus {
        let KeyringProblems { changed_files, files_beside_state, default_key, token_expires_in } =
            self.problems.lock().clone();
        let secrets = self.secrets.read();
        let outage = secrets.failures().find(|error| error.is_outage()).map(ToString::to_string);
        let mut status = v1::KeyringStatus {
            disabled_keys: secrets.rows.names_in(NamedKeyState::Disabled),
            service_problem: outage.or(default_key).unwrap_or_default(),
            changed_files,
            files_beside_state,
            token_expires_in: token_expires_in.map(|remaining| remaining.as_secs()),
            ..Default::default()
        };
        for row in secrets.rows.keys.values().filter(|row| row.state == NamedKeyState::Enabled) {
            let Some(failure) = secrets.missing_versions(row.id).next() else { continue };
            if status.unavailable_keys.is_empty() {
                status.unavailable_reason =
                    failure.map_or_else(|| "the key service has not answered yet".to_owned(), ToString::to_string);
            }
            status.unavailable_keys.push(row.name.clone());
        }
        status
    }

    /// Returns the number of versions of enabled keys that have no secret. Each batch of Raft messages reports it.
    pub(crate) fn missing_versions(&self) -> u32 {
        let secrets = self.secrets.read();
        if secrets.is_complete() {
            return 0;
        }
        let enabled = secrets.rows.keys.values().filter(|row| row.state == NamedKeyState::Enabled);
        enabled.map(|row| secrets.missing_versions(row.id).count() as u32).sum()
    }

    /// Records the key files that a thief would get together with the state in `dir`.
    pub(crate) fn check_devices(&self, dir: &Path) {
        let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
        let master_keys = self.master_keys();
        let files = master_keys.file_paths().filter(|path| device(path) == device(dir));
        self.problems.lock().files_beside_state = files.map(|path| path.display().to_string()).collect();
    }

    /// Records why this member, as the leader, cannot create the key `s3`. Returns whether the reason has changed.
    pub(crate) fn set_default_key_problem(&self, problem: Option<&str>) -> bool {
        std::mem::replace(&mut self.problems.lock().default_key, problem.map(str::to_owned)).as_deref() != problem
    }
}
