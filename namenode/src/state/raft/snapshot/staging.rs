//! Receives and verifies the files of a Raft snapshot.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use consensus::{Manifest, ManifestFile};

use super::export::checksum;
use crate::state::store::{self, StoreError};

pub(super) const NAME: &str = "state-incoming";

#[derive(Debug, thiserror::Error)]
pub(crate) enum StagingError {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{name} does not match the manifest: {length} bytes, checksum {crc:08x}")]
    Corrupt { name: String, length: u64, crc: u32 },
    #[error("its state: {0}")]
    Store(#[from] StoreError),
    #[error("its state is at {found:?}, but the manifest specifies {expected:?}")]
    Index { found: (u64, u64), expected: (u64, u64) },
}

/// The directory that a snapshot is pulled into.
#[derive(Debug)]
pub(crate) struct SnapshotStaging {
    dir: PathBuf,
}

/// One file that is being received.
#[derive(Debug)]
pub(crate) struct IncomingFile {
    file: File,
    path: PathBuf,
    expected: ManifestFile,
    hasher: crc32fast::Hasher,
    length: u64,
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> StagingError {
    move |source| StagingError::Io { path: path.to_owned(), source }
}

impl SnapshotStaging {
    /// Opens the staging directory. Files from an earlier pull are kept if `manifest` lists their names.
    pub(crate) fn open(member_dir: &Path, manifest: &Manifest) -> Result<Self, StagingError> {
        let dir = member_dir.join(NAME);
        fs::create_dir_all(&dir).map_err(io_error(&dir))?;
        for entry in fs::read_dir(&dir).map_err(io_error(&dir))? {
            let entry = entry.map_err(io_error(&dir))?;
            let is_listed = entry.file_name().to_str().and_then(|name| manifest.file(name)).is_some();
            if !is_listed {
                let path = entry.path();
                let result = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
                result.map_err(io_error(&path))?;
            }
        }
        Ok(Self { dir })
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Opens a file at the offset where an earlier pull stopped (invariant 2). Returns `None` if it is already
    /// complete.
    pub(crate) fn resume(&self, expected: &ManifestFile) -> Result<Option<IncomingFile>, StagingError> {
        let path = self.dir.join(&expected.name);
        let existing_length = match fs::metadata(&path) {
            Ok(metadata) => Some(metadata.len()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(StagingError::Io { path, source }),
        };
        match existing_length {
            Some(length) if length < expected.length => {
                let file = OpenOptions::new().append(true).open(&path).map_err(io_error(&path))?;
                let mut hasher = crc32fast::Hasher::new();
                io::copy(&mut File::open(&path).map_err(io_error(&path))?, &mut HashWriter(&mut hasher))
                    .map_err(io_error(&path))?;
                Ok(Some(IncomingFile { file, path, expected: expected.clone(), hasher, length }))
            }
            Some(_) if checksum(&path).map_err(io_error(&path))? == (expected.length, expected.crc) => {
                // It may have been written by a process that was killed before it synced it.
                File::open(&path).and_then(|file| file.sync_all()).map_err(io_error(&path))?;
                Ok(None)
            }
            // The file is missing, damaged, or from another snapshot.
            Some(_) | None => self.restart(expected).map(Some),
        }
    }

    /// Creates or truncates a file, to receive it from the start.
    pub(crate) fn restart(&self, expected: &ManifestFile) -> Result<IncomingFile, StagingError> {
        let path = self.dir.join(&expected.name);
        let file = File::create(&path).map_err(io_error(&path))?;
        Ok(IncomingFile { file, path, expected: expected.clone(), hasher: crc32fast::Hasher::new(), length: 0 })
    }

    /// Checks that the files hold the intact state of the manifest, and syncs their directory (invariant 1). An older
    /// source computes the checksums of the manifest without verifying its files.
    pub(crate) fn complete(&self, manifest: &Manifest, is_cancelled: &dyn Fn() -> bool) -> Result<(), StagingError> {
        for expected in &manifest.files {
            let path = self.dir.join(&expected.name);
            let length = fs::metadata(&path).map_err(io_error(&path))?.len();
            if length != expected.length {
                return Err(StagingError::Corrupt { name: expected.name.clone(), length, crc: 0 });
            }
        }
        store::verify(&self.dir, is_cancelled)?;
        let applied_state = store::peek(&self.dir)?;
        if (applied_state.index, applied_state.term) != manifest.at() {
            return Err(StagingError::Index {
                found: (applied_state.index, applied_state.term),
                expected: manifest.at(),
            });
        }
        File::open(&self.dir).and_then(|dir| dir.sync_all()).map_err(io_error(&self.dir))
    }
}

impl IncomingFile {
    /// Returns the offset of the next byte to receive.
    pub(crate) fn offset(&self) -> u64 {
        self.length
    }

    /// Returns the number of bytes still to receive.
    pub(crate) fn missing(&self) -> u64 {
        self.expected.length - self.length
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), StagingError> {
        let length = self.length + bytes.len() as u64;
        if length > self.expected.length {
            return Err(StagingError::Corrupt { name: self.expected.name.clone(), length, crc: 0 });
        }
        self.file.write_all(bytes).map_err(io_error(&self.path))?;
        self.hasher.update(bytes);
        self.length = length;
        Ok(())
    }

    /// Verifies the file against the manifest and syncs it. A file that differs is removed.
    pub(crate) fn finish(self) -> Result<(), StagingError> {
        let Self { file, path, expected, hasher, length } = self;
        let crc = hasher.finalize();
        if (length, crc) != (expected.length, expected.crc) {
            fs::remove_file(&path).map_err(io_error(&path))?;
            return Err(StagingError::Corrupt { name: expected.name, length, crc });
        }
        file.sync_all().map_err(io_error(&path))
    }
}

struct HashWriter<'a>(&'a mut crc32fast::Hasher);

impl Write for HashWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
