//! The file in which the processes of a local user share the login to one cluster.
//!
//! Readers need no lock, because the file is replaced atomically. Only the holder of [`LockedLoginFile`] writes it.

use std::fmt;
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use client::{Authentication, Credentials, KeyPair, LoginError, LoginGrant, PublicKey, User};
use serde::{Deserialize, Serialize, Serializer};
use tls::{KeyFileError, key_file};
use types::text::io_reason;

use crate::error::ConfigError;

const FORMAT_VERSION: u32 = 1;
/// The maximum wait for another process, whose renewal has shorter timeouts.
const LOCK_TIMEOUT: Duration = Duration::from_secs(180);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The location of a person's login to one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginFile {
    path: PathBuf,
    cluster_key: PublicKey,
}

/// The content of a login file. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LoginRecord {
    version: u32,
    #[serde(serialize_with = "serialize_key")]
    pub(super) key: KeyPair,
    pub(super) name: String,
    user: User,
    pub(super) provider: String,
    /// The only issuer to which the refresh token may be sent.
    pub(super) issuer: String,
    pub(super) refresh_token: Option<String>,
    /// The reason why the refresh token was discarded.
    pub(super) end_reason: Option<String>,
    renew_at_ms: u64,
    expires_at_ms: u64,
}

fn serialize_key<S: Serializer>(key: &KeyPair, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&key.to_base64())
}

impl fmt::Debug for LoginRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginRecord").field("name", &self.name).finish_non_exhaustive()
    }
}

fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn now_ms() -> u64 {
    to_millis(UNIX_EPOCH.elapsed().unwrap_or_default())
}

fn to_time(millis: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(millis)
}

impl LoginRecord {
    /// Describes a login whose sign-in was sent at `sent_at_ms`. It is due at half its lifetime.
    pub(super) fn new(
        key: KeyPair,
        accepted: &Authentication,
        sent_at_ms: u64,
        issuer: String,
        refresh_token: Option<String>,
    ) -> Self {
        let lifetime_ms = to_millis(accepted.login_lifetime.unwrap_or_default());
        Self {
            version: FORMAT_VERSION,
            key,
            name: accepted.account.name.clone(),
            user: accepted.account.user.clone(),
            provider: accepted.subject.provider.clone(),
            issuer,
            refresh_token,
            end_reason: None,
            renew_at_ms: sent_at_ms.saturating_add(lifetime_ms / 2),
            expires_at_ms: sent_at_ms.saturating_add(lifetime_ms),
        }
    }

    pub(super) fn grant(&self, cluster_key: PublicKey) -> LoginGrant {
        LoginGrant {
            credentials: Credentials { cluster_key, key_pair: self.key.clone() },
            user: self.user.clone(),
            renew_at: to_time(self.renew_at_ms),
            expires_at: to_time(self.expires_at_ms),
        }
    }

    pub(super) fn postpone_renewal(&mut self, delay: Duration) {
        self.renew_at_ms = now_ms().saturating_add(to_millis(delay));
    }

    /// Returns the time since the login has expired, which is zero before.
    pub(super) fn time_since_expiry(&self) -> Duration {
        to_time(self.expires_at_ms).elapsed().unwrap_or_default()
    }
}

impl LoginFile {
    /// Returns the file in `$XDG_STATE_HOME/ashlar`, or else in `~/.local/state/ashlar`.
    pub fn of_user(cluster_key: PublicKey) -> Result<Self, ConfigError> {
        let directory = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let state = directory("XDG_STATE_HOME").or_else(|| Some(directory("HOME")?.join(".local/state")));
        Ok(Self::in_directory(&state.ok_or(ConfigError::NoStateDirectory)?.join("ashlar"), cluster_key))
    }

    fn in_directory(directory: &Path, cluster_key: PublicKey) -> Self {
        Self { path: directory.join(format!("login-{cluster_key}.json")), cluster_key }
    }

    /// Returns the public key of the namenodes.
    pub const fn cluster_key(&self) -> PublicKey {
        self.cluster_key
    }

    pub(crate) fn exists(&self) -> bool {
        self.path.exists()
    }

    pub(super) fn read(&self) -> Result<Option<LoginRecord>, LoginError> {
        let text = match key_file::read_text(&self.path) {
            Ok(text) => text,
            Err(KeyFileError::Read { reason, .. }) if reason.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(LoginError::Ended(format!("{error}; or run ashlar login"))),
        };
        // The parser's message could quote a secret.
        let record = serde_json::from_str(&text).ok().filter(|record: &LoginRecord| record.version == FORMAT_VERSION);
        let path = self.path.display();
        let invalid = || LoginError::Ended(format!("{path} is damaged, or from a newer version; run ashlar login"));
        record.map(Some).ok_or_else(invalid)
    }

    /// Waits until no other process changes the file.
    pub(super) async fn lock(&self) -> Result<LockedLoginFile<'_>, LoginError> {
        let path = self.path.with_extension("lock");
        let failed = |reason: String| LoginError::Failed(format!("cannot lock {}: {reason}", path.display()));
        let lock = open_lock_file(&path).map_err(|error| failed(io_reason(&error)))?;
        let started = Instant::now();
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(LockedLoginFile { file: self, lock }),
                Err(TryLockError::WouldBlock) if started.elapsed() < LOCK_TIMEOUT => {}
                Err(TryLockError::WouldBlock) => return Err(failed("another process holds it; is it stopped?".into())),
                Err(TryLockError::Error(error)) => return Err(failed(io_reason(&error))),
            }
            tokio::time::sleep(LOCK_POLL_INTERVAL).await;
        }
    }
}

fn open_lock_file(path: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(path.parent().expect("the file is in a directory"))?;
    File::options().create(true).append(true).mode(0o600).open(path)
}

/// The exclusive right to change a login file, and to use its refresh token.
#[derive(Debug)]
pub(super) struct LockedLoginFile<'a> {
    file: &'a LoginFile,
    lock: File,
}

impl LockedLoginFile<'_> {
    /// Replaces the file durably.
    pub(super) async fn write(&self, record: &LoginRecord) -> Result<(), LoginError> {
        let text = serde_json::to_string(record).expect("a record has only strings and integers");
        let path = self.file.path.clone();
        let task = tokio::task::spawn_blocking(move || key_file::replace_text(&path, &text).map_err(io::Error::other));
        let result = task.await.unwrap_or_else(|error| Err(error.into()));
        result.map_err(|error| LoginError::Failed(error.to_string()))
    }

    pub(super) fn remove(&self) -> Result<(), LoginError> {
        let path = &self.file.path;
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(LoginError::Failed(format!("cannot remove {}: {}", path.display(), io_reason(&error))))
            }
            _ => Ok(()),
        }
    }
}

impl Drop for LockedLoginFile<'_> {
    fn drop(&mut self) {
        // Closing is not enough, because a child that was forked in the meantime shares the lock.
        self.lock.unlock().ok();
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use futures::FutureExt as _;

    use super::*;

    const KEY: &str = "MC4CAQAwBQYDK2VwBCIEIAcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH";

    fn golden_text() -> String {
        format!(
            r#"{{"version":1,"key":"{KEY}","name":"alice","user":{{"uid":7,"gid":8,"groups":[9]}},"provider":"corp","#
        ) + r#""issuer":"https://sso.example","refresh_token":"s3cret","end_reason":null,"#
            + r#""renew_at_ms":1000,"expires_at_ms":18446744073709551615}"#
    }

    fn login_file(directory: &tempfile::TempDir) -> LoginFile {
        LoginFile::in_directory(&directory.path().join("state/ashlar"), KeyPair::generate().public())
    }

    #[tokio::test]
    async fn record_is_stored_privately_in_a_stable_format() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = login_file(&directory);
        assert_eq!(file.read().expect("a missing file is not an error"), None);
        let record: LoginRecord = serde_json::from_str(&golden_text()).expect("valid");
        file.lock().await.expect("locked").write(&record).await.expect("written");
        assert_eq!(std::fs::read_to_string(&file.path).expect("readable"), golden_text());
        assert_eq!(file.path.metadata().expect("the file exists").mode() & 0o777, 0o600);
        let grant = file.read().expect("readable").expect("present").grant(file.cluster_key);
        assert!(grant.is_due() && !grant.remaining().is_zero());
        let debug_output = format!("{record:?} {grant:?}");
        assert!(!debug_output.contains("s3cret") && !debug_output.contains(KEY), "{debug_output}");
    }

    #[tokio::test]
    async fn damaged_file_is_reported_without_its_content() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = login_file(&directory);
        drop(file.lock().await.expect("the directory is created"));
        let valid = golden_text();
        let newer = valid.replace("\"version\":1", "\"version\":2");
        for text in ["", "\0\0", "\"s3cret\"", &valid[..valid.len() - 9], &newer, &valid.replace("1000", "\"s3cret\"")]
        {
            key_file::replace_text(&file.path, text).expect("written");
            let message = file.read().expect_err(text).to_string();
            assert!(message.ends_with("run ashlar login") && !message.contains("s3cret"), "{message}");
        }
    }

    #[tokio::test]
    async fn lock_is_exclusive_and_ends_despite_an_inherited_descriptor() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = login_file(&directory);
        let holder = file.lock().await.expect("locked");
        let _inherited = holder.lock.try_clone().expect("duplicated");
        assert!(file.lock().now_or_never().is_none());
        drop(holder);
        assert!(file.lock().now_or_never().is_some_and(|result| result.is_ok()));
    }
}
