//! Installs a complete Raft snapshot crash-safely: writes a marker, swaps the directories, resets the log and removes
//! the marker.
//!
//! ```text
//!                         state/     state-incoming/   state-replaced/   log          state-install
//! 0 pulled                old        new               -                 old          -
//! 1 marked                old        new               -                 old          manifest
//! 2 set aside             -          new               old               old          manifest
//! 3 swapped               new        -                 old               old          manifest
//! 4 log reset             new        -                 old               reset        manifest
//! 5 done                  new        -                 -                 reset        -
//! ```
//!
//! From step 1 on, [`finish`] only rolls forward, and each step is idempotent. Before step 1, the pulled files merely
//! save the next pull some work.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use consensus::{LogError, LogStore, Manifest};

use super::staging;

const MARKER: &str = "state-install";
const REPLACED: &str = "state-replaced";

#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path} cannot be read: {reason}")]
    Marker { path: PathBuf, reason: String },
    #[error("neither state nor state-incoming is in {home}, but an installation is in progress")]
    Lost { home: PathBuf },
    #[error(transparent)]
    Log(#[from] LogError),
}

/// The paths in a member's directory, and the installation steps that change them.
#[derive(Debug, Clone)]
pub(crate) struct MemberDirectory(PathBuf);

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> InstallError {
    move |source| InstallError::Io { path: path.to_owned(), source }
}

impl MemberDirectory {
    pub(crate) fn new(dir: &Path) -> Self {
        Self(dir.to_owned())
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.0
    }

    pub(crate) fn state(&self) -> PathBuf {
        self.0.join("state")
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.0.join("log")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    fn sync(&self) -> Result<(), InstallError> {
        File::open(&self.0).and_then(|dir| dir.sync_all()).map_err(io_error(&self.0))
    }

    /// Step 1: writes the marker. From here on the installation always completes, at the latest on the next start.
    pub(super) fn mark(&self, manifest: &Manifest) -> Result<(), InstallError> {
        let path = self.path(MARKER);
        let temp_path = self.path("state-install.new");
        let write = || {
            let mut file = File::create(&temp_path)?;
            file.write_all(&manifest.encode())?;
            file.sync_all()?;
            fs::rename(&temp_path, &path)
        };
        write().map_err(io_error(&path))?;
        self.sync()
    }

    fn read_marker(&self) -> Result<Option<Manifest>, InstallError> {
        let path = self.path(MARKER);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(InstallError::Io { path, source }),
        };
        match Manifest::decode(&bytes) {
            Ok(manifest) => Ok(Some(manifest)),
            Err(reason) => Err(InstallError::Marker { path, reason }),
        }
    }

    /// Step 2: renames the old state to `state-replaced`.
    pub(super) fn set_aside(&self) -> Result<(), InstallError> {
        let state = self.state();
        let replaced_dir = self.path(REPLACED);
        if self.path(staging::NAME).exists() && state.exists() {
            // An earlier installation may have failed to remove this directory.
            remove(&replaced_dir)?;
            fs::rename(&state, &replaced_dir).map_err(io_error(&state))?;
            self.sync()?;
        }
        Ok(())
    }

    /// Step 3: renames the pulled state to `state`.
    pub(super) fn swap(&self) -> Result<(), InstallError> {
        let state = self.state();
        let staging_dir = self.path(staging::NAME);
        if staging_dir.exists() {
            fs::rename(&staging_dir, &state).map_err(io_error(&state))?;
            self.sync()?;
        }
        if state.exists() { Ok(()) } else { Err(InstallError::Lost { home: self.0.clone() }) }
    }

    /// Step 5: removes the old state and the marker.
    pub(super) fn clean_up(&self) -> Result<(), InstallError> {
        remove(&self.path(REPLACED))?;
        let marker = self.path(MARKER);
        match fs::remove_file(&marker) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(io_error(&marker)(error)),
            _ => {}
        }
        self.sync()
    }
}

fn remove(dir: &Path) -> Result<(), InstallError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io_error(dir)(error)),
        _ => Ok(()),
    }
}

/// Installs the pulled snapshot. The store must be closed, and no other thread may write the log.
pub(crate) fn install(
    member_dir: &MemberDirectory,
    manifest: &Manifest,
    log: &dyn LogStore,
) -> Result<(), InstallError> {
    member_dir.mark(manifest)?;
    roll_forward(member_dir, manifest, log)
}

/// Completes an interrupted installation (invariant 3 of the module). Must run before the store and the log are opened.
pub(crate) fn finish<L: LogStore>(
    member_dir: &MemberDirectory,
    open: impl FnOnce(&Path) -> Result<L, LogError>,
) -> Result<(), InstallError> {
    match member_dir.read_marker()? {
        Some(manifest) => {
            tracing::info!(index = manifest.index, "snapshot installation finished");
            roll_forward(member_dir, &manifest, &open(&member_dir.log())?)
        }
        None => Ok(()),
    }
}

fn roll_forward(member_dir: &MemberDirectory, manifest: &Manifest, log: &dyn LogStore) -> Result<(), InstallError> {
    member_dir.set_aside()?;
    member_dir.swap()?;
    log.reset(manifest.index, manifest.term)?;
    member_dir.clean_up()
}
