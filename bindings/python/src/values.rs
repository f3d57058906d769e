//! Converts arguments and results between Rust and Python.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::time::Duration;

use client::{Attributes, InodeStatus, Kind, Snapshot};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use types::{ByteSize, Name, Path, Timestamp};

use crate::error::OperationError;

/// A path in the cluster. Bytes that are not UTF-8 are escaped as in `os.fsdecode`.
#[derive(Debug)]
pub(crate) struct PathArgument(pub(crate) Path);

impl FromPyObject<'_, '_> for PathArgument {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        let text: OsString = object.extract()?;
        let invalid = |error| OperationError::new(libc::EINVAL, format!("{text:?}: {error}"));
        Ok(Self(Path::parse(text.as_bytes()).map_err(invalid)?))
    }
}

pub(crate) fn name_to_text(name: &Name) -> OsString {
    OsString::from_vec(name.as_bytes().to_vec())
}

pub(crate) fn seconds(time: Timestamp) -> f64 {
    time.signed_nanos() as f64 / 1e9
}

/// Converts the seconds of the argument `name`.
pub(crate) fn duration(name: &str, seconds: f64) -> PyResult<Duration> {
    Duration::try_from_secs_f64(seconds)
        .map_err(|_| PyValueError::new_err(format!("{name}: {seconds} is not a number of seconds")))
}

/// Returns the `type` and the `size` of an entry in the terms of fsspec.
pub(crate) fn type_and_size(kind: Kind, length: ByteSize) -> (&'static str, u64) {
    match kind {
        Kind::File => ("file", length.get()),
        Kind::Directory => ("directory", 0),
        Kind::Symlink => ("link", 0),
        _ => ("other", 0),
    }
}

/// The attributes of a file, under the keys that fsspec uses for local files.
#[derive(Debug, IntoPyObject)]
pub(crate) struct FileInfo {
    #[pyo3(item("type"))]
    kind: &'static str,
    size: u64,
    mode: u32,
    uid: u32,
    gid: u32,
    mtime: f64,
    ino: u64,
    islink: bool,
    encryption_key: Option<String>,
}

impl FileInfo {
    /// Marks these as the attributes of the file that a symbolic link leads to.
    pub(crate) fn via_symlink(self) -> Self {
        Self { islink: true, ..self }
    }
}

impl From<InodeStatus> for FileInfo {
    fn from(InodeStatus { attributes, encryption_key, .. }: InodeStatus) -> Self {
        let (kind, size) = type_and_size(attributes.kind, attributes.length);
        let Attributes { mode, uid, gid, mtime, inode, .. } = attributes;
        let islink = attributes.kind == Kind::Symlink;
        Self { kind, size, mode, uid, gid, mtime: seconds(mtime), ino: inode.get(), islink, encryption_key }
    }
}

/// The identity and the length of a file that is open for reading.
#[derive(Debug, IntoPyObject)]
pub(crate) struct OpenFileInfo {
    size: u64,
    ino: u64,
}

impl From<&Attributes> for OpenFileInfo {
    fn from(attributes: &Attributes) -> Self {
        Self { size: attributes.length.get(), ino: attributes.inode.get() }
    }
}

/// The description of a snapshot.
#[derive(Debug, IntoPyObject)]
pub(crate) struct SnapshotInfo {
    name: String,
    created: f64,
}

impl From<Snapshot> for SnapshotInfo {
    fn from(snapshot: Snapshot) -> Self {
        Self { name: snapshot.name, created: seconds(snapshot.created) }
    }
}
