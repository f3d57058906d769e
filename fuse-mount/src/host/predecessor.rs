//! Ends the session of a mount that was killed, so that its locks do not block the programs on its successor until the session expires.
//!
//! A mount records its session in a file, and holds a lock on that file. The kernel releases the lock only when the process has ended:
//! a stopped mount, or a mount that is detached and still serves open files, keeps its session.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use client::Client;
use tracing::{debug, info, warn};
use types::SessionId;

/// The records of the mounts of one cluster at one mount point. A file is named `CLUSTER-SESSION` and contains the mount point.
#[derive(Debug)]
pub(crate) struct SessionRecords {
    client: Client,
    directory: PathBuf,
    prefix: String,
    point: PathBuf,
}

impl SessionRecords {
    /// Returns `None` for a user without a runtime directory.
    pub(crate) fn new(client: &Client, point: &Path) -> Option<Self> {
        let runtime = match rustix::process::geteuid().is_root() {
            true => PathBuf::from("/run"),
            false => std::env::var_os("XDG_RUNTIME_DIR")?.into(),
        };
        let directory = runtime.join("ashlar-mounts");
        let prefix = format!("{}-", client.cluster());
        Some(Self { client: client.clone(), directory, prefix, point: point.to_owned() })
    }

    /// Ends the sessions of mounts whose process is gone. After a failure, such a session expires as usual.
    pub(crate) async fn end_predecessors(&self) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let Some(session) = self.abandoned_session(&entry.path()) else { continue };
            match self.client.close_abandoned_session(session).await {
                Ok(()) => info!(%session, "ended the session of the previous mount"),
                Err(error) => warn!(%session, %error, "the previous mount keeps its locks until its session expires"),
            }
            remove(&entry.path());
        }
    }

    fn abandoned_session(&self, record: &Path) -> Option<SessionId> {
        let session = record.file_name()?.to_str()?.strip_prefix(&self.prefix)?.parse().ok()?;
        let file = File::open(record).ok()?;
        file.try_lock_shared().ok()?;
        let mut point = Vec::new();
        file.take(libc::PATH_MAX as u64).read_to_end(&mut point).ok()?;
        (point == self.point.as_os_str().as_bytes()).then(|| SessionId::new(session))
    }

    /// Records each session of the client while it lasts.
    pub(crate) async fn maintain(self) {
        while let Some(session) = self.client.session_opened().await {
            let record = self.create(session);
            if let Err(error) = &record {
                debug!(%error, directory = %self.directory.display(), "cannot record the session");
            }
            self.client.session_ended(session).await;
        }
    }

    fn create(&self, session: SessionId) -> io::Result<SessionRecordFile> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let path = self.directory.join(format!("{}{}", self.prefix, session.get()));
        let mut record = SessionRecordFile { file: File::create(&path)?, path };
        // Lock before writing: a successor ignores a record that has no mount point yet.
        record.file.lock()?;
        record.file.write_all(self.point.as_os_str().as_bytes())?;
        Ok(record)
    }
}

/// A locked record. Dropping it removes the file.
struct SessionRecordFile {
    path: PathBuf,
    file: File,
}

impl Drop for SessionRecordFile {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

fn remove(record: &Path) {
    if let Err(error) = fs::remove_file(record) {
        debug!(%error, record = %record.display(), "cannot remove the record of a session");
    }
}
